# SPDX-License-Identifier: BSD-3-Clause
"""What a mount and its kernel keep must obey ACLs, and ACLs must not cost requests.

Usage: kept_acls.py CAPSTAN MOUNT OTHER_MOUNT, as root
"""
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

CAPSTAN, MOUNT, OTHER = sys.argv[1:4]
GUEST = 52000
QUIET_SEC = 2.2  # after another client's change, until a grant is given again
FILES = 100
TARGETS = 2


def setfacl(entries: str, *paths: str) -> None:
    subprocess.run(["setfacl", "-m", entries, *paths], check=True)


def guest_reads(path: str) -> bool:
    os.seteuid(GUEST)
    try:
        os.close(os.open(path, os.O_RDONLY))
        return True
    except PermissionError:
        return False
    finally:
        os.seteuid(0)


def requests() -> int:
    values: list[int] = []

    def see(pairs: dict[str, Any]) -> None:
        if isinstance(pairs.get("requests"), int):
            values.append(pairs["requests"])

    json.loads(subprocess.check_output([CAPSTAN, "status", "--json"]), object_hook=see)
    return sum(values)


def counted(job: Callable[[], object]) -> int:
    """Return a job's requests, without those that renew leases each second."""
    first, before, began = requests(), requests(), time.monotonic()
    job()
    seconds = int(time.monotonic() - began)
    return requests() - before - (before - first) - 2 * TARGETS * seconds


def fill(directory: str) -> list[str]:
    paths = [f"{directory}/{i}" for i in range(FILES)]
    for path in paths:
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o666))
    return paths


def elsewhere(path: str) -> str:
    return OTHER + path[len(MOUNT):]


def cached_files_obey_changes_at_once(top: str) -> None:
    """So many lookups make the mount fetch the rest by a listing, which has no ACLs."""
    paths = fill(top)
    setfacl(f"u:{GUEST}:r,o::-", *paths[::2])
    setfacl(f"u:{GUEST}:-", *paths[1::2])
    wanted = [i % 2 == 0 for i in range(FILES)]
    assert [guest_reads(path) for path in paths] == wanted
    assert counted(lambda: [guest_reads(path) for path in paths]) < FILES // 4
    setfacl(f"u:{GUEST}:-", elsewhere(paths[0]))
    setfacl(f"u:{GUEST}:r", elsewhere(paths[1]))
    assert not guest_reads(paths[0]) and guest_reads(paths[1])
    assert b"\2\0\4\0" in os.getxattr(paths[1], "system.posix_acl_access")
    os.chmod(elsewhere(paths[2]), 0o610)
    assert not guest_reads(paths[2])


def the_kernel_keeps_no_name_below_a_closed_directory(top: str) -> None:
    """The mode of `closed` stays 0755, and root's walk comes just before the guest's."""
    os.makedirs(f"{top}/closed/open")
    path = fill(f"{top}/closed/open")[0]
    for _ in range(2):
        assert guest_reads(path)
    os.setxattr(f"{top}/closed", "system.posix_acl_access", bytes.fromhex(
        "02000000 01000700ffffffff 0200000020cb0000 04000500ffffffff"
        "10000500ffffffff 20000500ffffffff"))
    assert os.stat(f"{top}/closed").st_mode & 0o777 == 0o755
    if MOUNT.endswith("cached"):
        time.sleep(1)  # as after a chmod, for which its kernel keeps names that long
    for _ in range(20):
        assert not guest_reads(path)
        os.stat(path)


def a_granted_directory_obeys_changes_at_once(top: str) -> None:
    """Names are made through a descriptor, so no lookup brings the directory anew."""
    def create(name: str) -> int:
        os.close(os.open(name, os.O_WRONLY | os.O_CREAT, 0o666, dir_fd=fd))
        return os.stat(name, dir_fd=fd).st_mode & 0o777

    fd = os.open(top, os.O_RDONLY)
    assert [create(f"before.{i}") for i in range(20)] == [0o644] * 20
    os.setxattr(elsewhere(top), "system.posix_acl_default", bytes.fromhex(
        "02000000 01000700ffffffff 04000700ffffffff 20000000ffffffff"))
    assert create("after") == 0o660
    os.close(fd)


def a_default_acl_costs_no_request(top: str) -> None:
    os.mkdir(f"{top}/plain")
    os.mkdir(f"{top}/shared")
    setfacl(f"d:u:{GUEST}:rw", f"{top}/shared")
    plain = counted(lambda: fill(f"{top}/plain"))
    shared = counted(lambda: fill(f"{top}/shared"))
    print(f"{FILES} creates: {plain} requests, and {shared} below a default ACL")
    assert max(plain, shared) < FILES + FILES // 4


def asking_for_missing_acls_costs_no_request(top: str) -> None:
    def look(path: str) -> None:
        try:
            os.getxattr(path, "system.posix_acl_access")
        except OSError as error:
            assert error.strerror == "No data available", error

    paths = fill(top)
    stats = counted(lambda: [os.stat(path) for path in paths])
    looks = counted(lambda: [look(path) for path in paths])
    print(f"{FILES} files: {stats} requests for stat, then {looks} for their ACLs")
    assert looks < FILES // 4


os.umask(0o022)
os.setgroups([])
os.setegid(GUEST + 1)
for test in (cached_files_obey_changes_at_once, the_kernel_keeps_no_name_below_a_closed_directory,
             a_granted_directory_obeys_changes_at_once, a_default_acl_costs_no_request,
             asking_for_missing_acls_costs_no_request):
    directory = tempfile.mkdtemp(dir=MOUNT)
    os.chmod(directory, 0o755)
    if test is not the_kernel_keeps_no_name_below_a_closed_directory:
        time.sleep(QUIET_SEC)
    test(directory)
