# SPDX-License-Identifier: BSD-3-Clause
"""A tree with everything that a backup has to keep.

    backup_tree.py make DIR       20 names that are no directories
    backup_tree.py picture DIR    prints all that is known of each name
"""
import hashlib
import os
import stat
import sys

MIB = 1 << 20


def write(path: bytes, *pieces: tuple[int, bytes], size: int = 0) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
    os.ftruncate(fd, size)
    for offset, data in pieces:
        os.pwrite(fd, data, offset)
    os.close(fd)


def make(top: bytes) -> None:
    for name in b"", b"/void", b"/a b\n", b"/a b\n/deep", b"/many":
        os.mkdir(top + name)
    small = [b"small", b"caf\xe9\t%41\nx", b"n" * 255, b"a b\n/deep/file", b"setuid"]
    for name in small + [b"many/%d" % number for number in range(6)]:
        write(top + b"/" + name, (0, name * 3))
    write(top + b"/empty")
    write(top + b"/big", (0, os.urandom(9 * MIB + 1)))
    write(top + b"/sparse", (5, b"first"), (41 * MIB, b"second"), size=64 * MIB)
    write(top + b"/small holes", (70000, b"x"), size=200000)
    os.link(top + b"/big", top + b"/a b\n/big")
    os.link(top + b"/small", top + b"/many/small")
    os.symlink(b"a b\n/\xff", top + b"/link")
    os.symlink(b"/", top + b"/many/root")
    os.mkfifo(top + b"/fifo")
    for name in b"/small", b"/big", b"/void":
        os.setxattr(top + name, "user.a\tb", bytes(range(256)))
        os.setxattr(top + name, "user.empty", b"")
    for number, name in enumerate([b"/setuid", b"/link", b"/a b\n", b"/many/1", b"/big"]):
        if os.geteuid() == 0:
            os.chown(top + name, 1000 + number, 2000 + number, follow_symlinks=False)
        os.utime(top + name, ns=(number, -10**18 + number), follow_symlinks=False)
    for name, mode in (b"/setuid", 0o6751), (b"/a b\n", 0o3750), (b"/many/2", 0o400):
        os.chmod(top + name, mode)


def picture(top: bytes, name: bytes, firsts: dict[int, bytes]) -> None:
    path = top + name
    st = os.lstat(path)
    row: list[object] = [name, oct(st.st_mode), st.st_uid, st.st_gid, st.st_size, st.st_nlink,
                         st.st_atime_ns, st.st_mtime_ns, firsts.setdefault(st.st_ino, name)]
    if stat.S_ISLNK(st.st_mode):
        row.append(os.readlink(path))
    else:
        row += [(key, os.getxattr(path, key).hex()) for key in sorted(os.listxattr(path))]
    if stat.S_ISREG(st.st_mode):
        with open(path, "rb") as file:
            row.append(hashlib.sha1(file.read()).hexdigest())
    print(ascii(row))
    for child in sorted(os.listdir(path)) if stat.S_ISDIR(st.st_mode) else []:
        picture(top, name + b"/" + child, firsts)


if sys.argv[1] == "make":
    make(os.fsencode(sys.argv[2]))
else:
    picture(os.fsencode(sys.argv[2]), b"", {})
