# SPDX-License-Identifier: BSD-3-Clause
"""A disk that can fail, for benchmarks/failover: ext4 on a loop device whose file is
in the memory of a host of benchmarks/lib/hosts.py. It goes with its host.

Failure: Missing, if this machine has no loop device to give.
"""
import pathlib
import sys

from lib.gluster import Missing
from lib.hosts import Host

MAKE = """image=$(mktemp -p /dev/shm) && truncate -s 16G "$image" &&
mkfs.ext4 -q -J size=16 -E lazy_journal_init "$image" && mkdir -p "$1" &&
mount -o loop,discard,noinit_itable "$image" "$1" && rm "$image" &&
rmdir "$1/lost+found"
"""
# EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
FAIL = """import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack("I", 2))"""


def insert(host: Host, where: pathlib.Path) -> None:
    """Mount an empty one."""
    try:
        host.run("sh", "-c", MAKE, "sh", where)
    except RuntimeError as error:
        raise Missing(f"no disk on a loop device: {error}") from error


def fail(host: Host, where: pathlib.Path) -> None:
    """Every read and write fails with EIO from now on."""
    host.run(sys.executable, "-c", FAIL, where)


def replace(host: Host, where: pathlib.Path) -> None:
    host.run("umount", "-l", where)
    insert(host, where)
