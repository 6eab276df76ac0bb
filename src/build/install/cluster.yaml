# SPDX-License-Identifier: BSD-3-Clause
# An example: copy it to /etc/capstan/cluster.yaml, the same on all hosts.
# capstan-cluster(5) has every field.
cluster: 7d3c1a55            # any number but 0, hexadecimal; never changed
servers:
  - name: nvme01             # as the host is called
    node: nvme01             # name or address that clients reach
    targets:                 # what moves to new servers; ids take turns
      - {id: 1, service: 40001, directory: /srv/capstan/1}
      - {id: 3, service: 40002, directory: /srv/capstan/2}
      - {id: 5, service: 40003, directory: /srv/capstan/3}
      - {id: 7, service: 40004, directory: /srv/capstan/4}
      - {id: 9, service: 40005, directory: /srv/capstan/5}
      - {id: 11, service: 40006, directory: /srv/capstan/6}
  - name: nvme02
    node: nvme02
    targets:
      - {id: 2, service: 40001, directory: /srv/capstan/1}
      - {id: 4, service: 40002, directory: /srv/capstan/2}
      - {id: 6, service: 40003, directory: /srv/capstan/3}
      - {id: 8, service: 40004, directory: /srv/capstan/4}
      - {id: 10, service: 40005, directory: /srv/capstan/5}
      - {id: 12, service: 40006, directory: /srv/capstan/6}
