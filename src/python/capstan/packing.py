# SPDX-License-Identifier: BSD-3-Clause
"""`capstan pack` with functions of Python that judge and change samples."""
from __future__ import annotations

import errno
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import sys
import traceback
from typing import Any, Callable

from capstan._lib import Error

_KEPT, _LEFT_OUT, _CHANGED, _FAILED = range(4)
_SIZE_MAX = 0x7fffffff


def _receive(connection, length):
    data = bytearray(length)
    view = memoryview(data)
    while view:
        got = connection.recv_into(view)
        if got == 0:
            raise EOFError
        view = view[got:]
    return bytes(data)


def _numbers(connection, count):
    return struct.unpack(f"={count}Q", _receive(connection, 8 * count))


def _key(name):
    """As WebDataset: up to the first dot of the last component."""
    directory, slash, base = name.rpartition("/")
    return directory + slash + base.partition(".")[0]


def _apply(files, is_tar, keep, change):
    """@return a verdict, and the files if they are changed."""
    if is_tar:
        sample = {name[len(_key(name)) + 1:]: data for name, data in files}
    else:
        sample = files[0][1]
    if keep is not None and not keep(sample):
        return _LEFT_OUT, []
    if change is None:
        return _KEPT, []
    sample = change(sample)
    if sample is None:
        return _LEFT_OUT, []
    if not is_tar:
        return _CHANGED, [(files[0][0], bytes(sample))]
    return _CHANGED, [(f"{_key(files[0][0])}.{extension}", bytes(data))
                      for extension, data in sample.items()]


def _serve(connection, is_tar, keep, change):
    """Until the other end is closed."""
    while True:
        files = []
        for _ in range(*_numbers(connection, 1)):
            lengths = _numbers(connection, 2)
            name, data = (_receive(connection, length) for length in lengths)
            files.append((os.fsdecode(name), data))
        try:
            verdict, files = _apply(files, is_tar, keep, change)
            if verdict == _CHANGED and (not files or
                                        any(len(d) > _SIZE_MAX for _, d in files)):
                raise ValueError(f"a sample of {len(files)} files, or beyond 2 GiB")
        except BaseException:
            print(f"capstan.pack: {files[0][0]}:", file=sys.stderr)
            traceback.print_exc()
            verdict = _FAILED
        connection.sendall(struct.pack("=Q", verdict))
        if verdict != _CHANGED:
            continue
        connection.sendall(struct.pack("=Q", len(files)))
        for name, data in files:
            name = os.fsencode(name)
            connection.sendall(struct.pack("=2Q", len(name), len(data)))
            connection.sendall(name)
            connection.sendall(data)


def _start(is_tar, keep, change, others):
    """A process that judges, which is a copy of this one: so functions need not be
    pickled. @return our end, and its number."""
    ours, its = socket.socketpair()
    sys.stdout.flush()
    sys.stderr.flush()
    child = os.fork()
    if child != 0:
        its.close()
        return ours, child
    try:
        ours.close()
        for other in others:
            other.close()
        _serve(its, is_tar, keep, change)
    except (EOFError, BrokenPipeError, ConnectionResetError):
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(0)  # nothing of what the program does at its end


def _program():
    """The one that was installed with this module, else that of $PATH."""
    here = pathlib.Path(__file__).resolve()
    # PREFIX/lib/.../capstan/python/capstan/packing.py
    for directory in here.parents:
        if (directory / "bin" / "capstan").is_file():
            return str(directory / "bin" / "capstan")
    found = shutil.which("capstan")
    if found is None:
        raise FileNotFoundError(errno.ENOENT, "no such program on $PATH", "capstan")
    return found


def pack(source: str | os.PathLike, target: str | os.PathLike,
         keep: Callable[[Any], Any] | None = None,
         map: Callable[[Any], Any] | None = None, *, format: str = "tar",
         jobs: int | None = None, program: str | os.PathLike | None = None,
         **options: Any) -> None:
    """Make shards with an index of ordinary files, as `capstan pack` does, without
    the samples for which keep(sample) is false, and with map(sample) in the place of
    the others; None leaves one out, too. Not collective: one rank calls it.

        capstan.pack("photos", "capstan:/photos", keep=lambda s: len(s["jpg"]) > 5000)

    A sample is {extension: bytes} with format="tar", else bytes. `jobs` processes
    (as many as processors) run the functions, each a copy of this one: what they
    change in the program is lost. `options` are those of the command: shards=100,
    shard_size="1G", key="last"."""
    command = [os.fspath(program) if program is not None else _program(), "pack",
               "--format", format]
    for name, value in options.items():
        command += ["--" + name.replace("_", "-"), os.fspath(value) if
                    isinstance(value, os.PathLike) else str(value)]
    connections: list[socket.socket] = []
    children = []
    try:
        if keep is not None or map is not None:
            for _ in range(jobs or len(os.sched_getaffinity(0))):
                connection, child = _start(format == "tar", keep, map, connections)
                connections.append(connection)
                children.append(child)
            numbers = [connection.fileno() for connection in connections]
            command += ["--filters", ",".join(str(number) for number in numbers)]
        run = subprocess.run([*command, "--", source, target],
                             pass_fds=[c.fileno() for c in connections])
    finally:
        for connection in connections:
            connection.close()
        for child in children:
            os.waitpid(child, 0)
    if run.returncode != 0:
        raise Error(-errno.EIO, f"capstan pack: status {run.returncode}; it has said "
                                "why")
