# SPDX-License-Identifier: BSD-3-Clause
# An example: copy it to /etc/capstan/cluster.yaml on all hosts.
# capstan-cluster(5) has every field. Keep ports below 32768: Linux gives higher
# ones to outgoing connections. Add the line that `capstan secret --key` prints.
cluster: 7d3c1a55            # any number but 0, hexadecimal; never changed
auth: munge                  # how users prove who they are
secret: /etc/capstan/secret  # on servers only; `capstan secret` makes it
servers:
  - name: nvme01             # as the host is called
    node: nvme01             # name or address that clients reach
    targets:                 # what moves to new servers; ids take turns
      - {id: 1, service: 24001, directory: /srv/capstan/1}
      - {id: 3, service: 24002, directory: /srv/capstan/2}
      - {id: 5, service: 24003, directory: /srv/capstan/3}
      - {id: 7, service: 24004, directory: /srv/capstan/4}
      - {id: 9, service: 24005, directory: /srv/capstan/5}
      - {id: 11, service: 24006, directory: /srv/capstan/6}
  - name: nvme02
    node: nvme02
    targets:
      - {id: 2, service: 24001, directory: /srv/capstan/1}
      - {id: 4, service: 24002, directory: /srv/capstan/2}
      - {id: 6, service: 24003, directory: /srv/capstan/3}
      - {id: 8, service: 24004, directory: /srv/capstan/4}
      - {id: 10, service: 24005, directory: /srv/capstan/5}
      - {id: 12, service: 24006, directory: /srv/capstan/6}
