# SPDX-License-Identifier: BSD-3-Clause
"""A program that writes and reads files and compares every byte, for
benchmarks/failover.

usage: failover_load.py DIR FILES PIECES BYTES STATE STOP

In DIR are FILES files of PIECES pieces with BYTES bytes each. A file with one piece
is replaced by a new one under its name; a piece of a larger file is written in
place, and synced. STATE holds which version of each piece was written last: all are
read when the program begins, so it may go on from another host. Then it says "ready",
and works until there is a file STOP.

A piece whose write failed may have either version, so it is not compared until it
has been written again. At the end one line of JSON tells what failed, how many bytes
were wrong, and the longest call that ended in each second of CLOCK_MONOTONIC.
"""
import json
import os
import pathlib
import random
import sys
import time
from typing import Callable, TypeVar

T = TypeVar("T")
REST_S = 0.01  # between two pieces: the servers have more to do than these programs
AFTER_ERROR_S = 0.2
ERRORS_TOLD = 20


class Program:
    def __init__(self, top: pathlib.Path, files: int, pieces: int, size: int,
                 state: pathlib.Path) -> None:
        self.top, self.pieces, self.size, self.state = top, pieces, size, state
        self.versions = [0] * (files * pieces)
        if state.exists():
            self.versions = json.loads(state.read_text())
        self.slowest: dict[int, float] = {}
        self.errors: list[str] = []
        self.nerrors = self.wrong = self.done = 0

    def call(self, function: Callable[..., T], *args: object) -> T:
        """Each call is timed, those that fail too."""
        began = time.monotonic()
        try:
            return function(*args)
        finally:
            now = time.monotonic()
            self.slowest[int(now)] = max(self.slowest.get(int(now), 0), now - began)

    def data(self, piece: int, version: int) -> bytes:
        return random.Random(f"{self.top.name} {piece} {version}").randbytes(self.size)

    def write(self, piece: int) -> None:
        version = abs(self.versions[piece]) + 1
        self.versions[piece] = -version  # until all of it has succeeded
        self.put(piece, self.data(piece, version))
        self.versions[piece] = version

    def put(self, piece: int, data: bytes) -> None:
        path = self.top / str(piece // self.pieces)
        is_whole = self.pieces == 1
        name = path.with_suffix(".new") if is_whole else path
        fd = self.call(os.open, name, os.O_CREAT | os.O_WRONLY)
        try:
            done = self.call(os.pwrite, fd, data, piece % self.pieces * self.size)
            if done != len(data):
                raise OSError(0, f"{done} bytes were written")
            self.call(os.fsync, fd)
        finally:
            self.call(os.close, fd)
        if is_whole:
            self.call(os.rename, name, path)

    def get(self, piece: int) -> bytes:
        fd = self.call(os.open, self.top / str(piece // self.pieces), os.O_RDONLY)
        try:
            return self.call(os.pread, fd, self.size, piece % self.pieces * self.size)
        finally:
            self.call(os.close, fd)

    def read(self, piece: int) -> None:
        data, wanted = self.get(piece), self.data(piece, self.versions[piece])
        if data != wanted:
            self.wrong += self.size - sum(a == b for a, b in zip(data, wanted))

    def attempt(self, work: Callable[[int], None], piece: int) -> None:
        try:
            work(piece)
            self.done += 1
        except OSError as error:
            self.nerrors += 1
            if len(self.errors) < ERRORS_TOLD:
                self.errors.append(f"{time.monotonic():.1f}: {work.__name__}: {error}")
            time.sleep(AFTER_ERROR_S)

    def begin(self) -> None:
        for piece, version in enumerate(self.versions):
            self.attempt(self.read if version > 0 else self.write, piece)

    def step(self) -> None:
        piece = random.randrange(len(self.versions))
        is_read = self.versions[piece] > 0 and random.random() < 0.5
        self.attempt(self.read if is_read else self.write, piece)

    def end(self) -> str:
        """@return the line of JSON."""
        self.state.write_text(json.dumps(self.versions))
        return json.dumps({"errors": self.nerrors, "first_errors": self.errors,
                           "wrong_bytes": self.wrong, "pieces": self.done,
                           "slowest": self.slowest})


def main() -> None:
    top, files, pieces, size, state, stop = sys.argv[1:]
    program = Program(pathlib.Path(top), int(files), int(pieces), int(size),
                      pathlib.Path(state))
    os.makedirs(top, 0o755, True)
    program.begin()
    print("ready", flush=True)
    while not pathlib.Path(stop).exists():
        program.step()
        time.sleep(REST_S)
    print(program.end())


if __name__ == "__main__":
    main()
