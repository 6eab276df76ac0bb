# SPDX-License-Identifier: BSD-3-Clause
"""Readers for test_tier_pieces.sh: FUNCTION PATH ORIGINAL [ARGUMENT]. Each compares its bytes."""
import os
import random
import sys
from pathlib import Path

SAMPLE = 100_000


def shuffled(size: int) -> list[int]:
    return random.Random(size).sample(range(0, size, SAMPLE), len(range(0, size, SAMPLE)))


def posix(path: str, wanted: bytes) -> None:
    """An epoch, which leaves nothing in the page cache."""
    fd = os.open(path, os.O_RDONLY)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
    for at in shuffled(len(wanted)):
        assert os.pread(fd, SAMPLE, at) == wanted[at:at + SAMPLE], at
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def package(path: str, wanted: bytes) -> None:
    from capstan import _client

    with _client.File(path) as file:
        for at in shuffled(len(wanted)):
            file.seek(at)
            assert file.read(SAMPLE) == wanted[at:at + SAMPLE], at


def collective(path: str, wanted: bytes, block: str) -> None:
    """The ranks' blocks are interleaved; with a block of 0, each rank reads all."""
    from mpi4py import MPI

    world, length = MPI.COMM_WORLD, int(block)
    file = MPI.File.Open(world, path)
    if length > 0:
        stride = length * world.size
        count = len(wanted) // stride
        view = MPI.BYTE.Create_vector(count, length, stride).Commit()
        file.Set_view(world.rank * length, MPI.BYTE, view)
        wanted = b"".join(wanted[at:at + length]
                          for at in range(world.rank * length, count * stride, stride))
    got = bytearray(len(wanted))
    file.Read_all(got)
    file.Close()
    assert got == wanted


def make_hdf5(path: str, wanted: bytes) -> None:
    import h5py
    import numpy

    with h5py.File(path, "w") as file:
        file["bytes"] = numpy.frombuffer(wanted, numpy.uint8)


def hdf5(path: str, wanted: bytes) -> None:
    import h5py
    from mpi4py import MPI

    world = MPI.COMM_WORLD
    with h5py.File(path, "r", driver="mpio", comm=world) as file:
        for at in shuffled(len(wanted))[world.rank::world.size]:
            assert file["bytes"][at:at + SAMPLE].tobytes() == wanted[at:at + SAMPLE], at


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2], Path(sys.argv[3]).read_bytes(), *sys.argv[4:])
