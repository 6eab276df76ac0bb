# SPDX-License-Identifier: BSD-3-Clause
"""One user's process for acls.py. It serves pickled calls on standard input and output.

    acls_actor.py posix|mpi

A request is (call, root, umask, arguments), and an answer (errno's name or "", value).
"""
import errno
import os
import pickle
import stat
import sys
from typing import Any

ACL_NAMES = ("system.posix_acl_access", "system.posix_acl_default")


class Posix:
    """Calls on a mount, under the preload library, or in the local directory."""

    root = ""

    def open(self, path: str, flags: int, mode: int = 0) -> None:
        os.close(os.open(self.root + path, flags, mode))

    def mkdir(self, path: str, mode: int) -> None:
        os.mkdir(self.root + path, mode)

    def mkfifo(self, path: str, mode: int) -> None:
        os.mkfifo(self.root + path, mode)

    def access(self, path: str, rights: int) -> None:
        if not os.access(self.root + path, rights):
            raise OSError(errno.EACCES, "")

    def truncate(self, path: str) -> None:
        os.truncate(self.root + path, 1)

    def touch(self, path: str) -> None:
        os.utime(self.root + path)

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(self.root + path))

    def unlink(self, path: str) -> None:
        os.unlink(self.root + path)

    def rmdir(self, path: str) -> None:
        os.rmdir(self.root + path)

    def rename(self, path: str, to: str) -> None:
        os.rename(self.root + path, self.root + to)

    def link(self, path: str, to: str) -> None:
        os.link(self.root + path, self.root + to)

    def chmod(self, path: str, mode: int) -> None:
        os.chmod(self.root + path, mode)

    def chown(self, path: str, uid: int, gid: int) -> None:
        os.chown(self.root + path, uid, gid)

    def getxattr(self, path: str, name: str) -> bytes:
        return os.getxattr(self.root + path, name)

    def setxattr(self, path: str, name: str, value: bytes) -> None:
        os.setxattr(self.root + path, name, value)

    def removexattr(self, path: str, name: str) -> None:
        os.removexattr(self.root + path, name)

    def describe(self, path: str) -> tuple[str, int, int, dict[str, bytes]]:
        info = os.lstat(self.root + path)
        listed = os.listxattr(self.root + path)
        return (stat.filemode(info.st_mode), info.st_uid, info.st_gid,
                {name: self.getxattr(path, name) for name in ACL_NAMES if name in listed})


class Mpi:
    """The calls that MPI-IO has too. Its classes of errors stand for these codes."""

    root = ""

    def __init__(self) -> None:
        from mpi4py import MPI
        self.mpi = MPI
        self.codes = {MPI.ERR_ACCESS: errno.EACCES, MPI.ERR_NO_SUCH_FILE: errno.ENOENT,
                      MPI.ERR_FILE_EXISTS: errno.EEXIST}

    def attempt(self, call: Any, *arguments: Any) -> Any:
        try:
            return call(*arguments)
        except self.mpi.Exception as error:
            raise OSError(self.codes.get(error.Get_error_class(), errno.EIO), str(error))

    def open(self, path: str, flags: int, mode: int = 0) -> None:
        mpi = self.mpi
        amode = (mpi.MODE_RDONLY, mpi.MODE_WRONLY, mpi.MODE_RDWR)[flags & os.O_ACCMODE]
        amode |= mpi.MODE_CREATE if flags & os.O_CREAT else 0
        amode |= mpi.MODE_EXCL if flags & os.O_EXCL else 0
        self.attempt(mpi.File.Open, mpi.COMM_SELF, self.root + path, amode).Close()

    def unlink(self, path: str) -> None:
        self.attempt(self.mpi.File.Delete, self.root + path)


def serve(calls: Any) -> None:
    while sys.stdin.buffer.peek(1):
        call, calls.root, umask, arguments = pickle.load(sys.stdin.buffer)
        os.umask(umask)
        try:
            answer = "", getattr(calls, call)(*arguments)
        except OSError as error:
            answer = errno.errorcode[error.errno or errno.EIO], None
        pickle.dump(answer, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    serve(Mpi() if sys.argv[1] == "mpi" else Posix())
