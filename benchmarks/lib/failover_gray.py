# SPDX-License-Identifier: BSD-3-Clause
"""Half-broken disks and links for benchmarks/failover.

They need nftables, libfuse3 and a compiler.

Failure: RuntimeError, if a command fails.
"""
import os
import pathlib
import re

from lib.hosts import NET, Host, Hosts

SOURCE = pathlib.Path(__file__).resolve().parents[2] / "tests/lib/paced_disk.c"
DELAYS_MS = {"hang": 10**8, "slow": 100}
# What `capstan status` or a server's log says of each fault.
SIGNS = {"hang": "disk.* hangs|left: ", "slow": "disk.* is slow", "deaf": "left: ",
         "card": "card .* is not reached", "frames": "left: ",
         "etcd": "etcd .*: no connection in time"}
DEVICE = """$("${1%/tests/lib/*}/src/build/find-cc") -O2 -o "$2.program" "$1" \
    $(pkg-config --cflags --libs fuse3) &&
image=$(mktemp -p /dev/shm) && truncate -s 16G "$image" && touch "$2" &&
mkfs.ext4 -q -J size=16 -E lazy_journal_init "$image" &&
"$2.program" "$image" "$2.delay" "$2" && losetup -f --show --direct-io=on "$2"
"""
MOUNT = 'mkdir "$2" && mount -o noinit_itable "$1" "$2" && rmdir "$2/lost+found"'
UNCACHE = ("-path", "*/objects/*", "-size", "+64k",
           "-exec", "dd", "if={}", "iflag=nocache", "count=0", ";")


def insert_paced(hosts: Hosts, host: Host, where: pathlib.Path) -> None:
    loop = hosts.switch.run("sh", "-c", DEVICE, "sh", SOURCE,
                            hosts.work / f"{host.name}.disk").strip()
    try:
        host.run("sh", "-c", MOUNT, "sh", loop, where)
    finally:
        host.run("losetup", "-d", loop)  # it goes with its mount


def add_cards(hosts: Hosts) -> None:
    """Give each host an eth1, in a second network."""
    hosts.switch.run("ip", "link", "add", "eth1", "up", "type", "bridge")
    for host in hosts.all[1:]:
        hosts.add_link(host, f"{host.name}-1", "eth1")
        host.run("ip", "link", "set", "eth1", "up")
    for host in hosts.all:
        host.run("ip", "addr", "add", host.address.replace(NET, "10.231.9") + "/24", "dev", "eth1")


def apply(hosts: Hosts, host: Host, fault: str, root: pathlib.Path, is_on: bool) -> None:
    if fault in DELAYS_MS:
        os.truncate(hosts.work / f"{host.name}.disk.delay", DELAYS_MS[fault] * is_on)
    elif fault == "card":
        hosts.cable(host, not is_on)
    elif fault == "frames":
        for each in hosts.all:  # else packets pass the switch before they are cut into frames
            each.run("ip", "link", "set", "eth0", "gso_max_segs", 1 if is_on else 65535)
        hosts.switch.run("ip", "link", "set", host.name, "mtu", 1400 if is_on else 1500)
    elif not is_on:
        host.run("nft", "delete table ip fault")
    else:
        port = re.findall(r"\.\d+:(\d+)", (root / "cluster.yaml").read_text())[0]  # etcd's
        lost = "iifname != lo" if fault == "deaf" else f"tcp sport {port}"
        host.run("nft", "add table ip fault; "
                 "add chain ip fault in { type filter hook input priority 0; }; "
                 f"add rule ip fault in {lost} drop")
