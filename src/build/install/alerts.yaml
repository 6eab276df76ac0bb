# SPDX-License-Identifier: BSD-3-Clause
# Alerts of Prometheus for a job `capstan'. A rule file: capstan-server(8), METRICS.
groups:
  - name: capstan
    rules:
      - {alert: Down, for: 1m, expr: 'up{job="capstan"} == 0 or capstan_target_up == 0'}
      - {alert: Unserved, for: 15s, expr: 'max by (target) (capstan_serves) == 0'}
      - {alert: Degraded, for: 1m, expr: 'capstan_copies_in_sync < capstan_copies'}
      - {alert: Full, expr: 'capstan_space_free_bytes / capstan_space_total_bytes < 0.05'}
      - {alert: Damaged, expr: 'capstan_damaged + capstan_lost_objects > 0'}
      - {alert: Slices, for: 1m, expr: 'capstan_coded_degraded + capstan_coded_lost > 0'}
      - {alert: Disk, expr: 'capstan_disk_failed > 0'}
      - {alert: Sick, for: 1m, expr: 'capstan_disk_hung > 0 or capstan_hung_copies + capstan_slow_copies > 0'}
      - {alert: Card, for: 1m, expr: 'capstan_cards_down > 0'}
      - record: card:loss:ratio
        expr: >-
          sum by (instance, card) (rate(capstan_card_resent_packets_total[5m])) /
          (sum by (instance, card) (rate(capstan_card_packets_total[5m])) > 10)
      - {alert: Lossy, for: 5m, expr: 'card:loss:ratio > 0.005 > 8 * scalar(quantile(0.5, card:loss:ratio))'}
      - {alert: Etcd, for: 1m, expr: 'capstan_etcd_silent + capstan_etcd_full > 0'}
      - {alert: Paused, for: 1d, expr: 'capstan_upkeep_paused > 0'}
      - {alert: Backup, expr: 'time() - (max(capstan_backup_begun) > 0) > 2 * 86400'}
      - alert: Slow
        expr: histogram_quantile(0.99, rate(capstan_read_duration_seconds_bucket[5m])) > 1
