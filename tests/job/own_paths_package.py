# SPDX-License-Identifier: BSD-3-Clause
"""In a job with --import set --import farm --out linked, the package goes past the mount."""
import errno
import os

import numpy

import capstan


def read(dataset: str) -> None:
    batch = next(iter(capstan.Dataset(dataset, batch=2)))
    assert sorted(bytes(sample.array) for sample in batch) == [b"4\n", b"5\n"]


if "OMPI_COMM_WORLD_RANK" in os.environ:
    # The loader of MPI searches the mount table for each batch, and not for each file.
    def count_reads() -> int:
        with open("/proc/thread-self/io", encoding="ascii") as file:
            return int(file.read().split("syscr:")[1].split()[0])

    many = capstan.Dataset("set/many", batch=100)
    before = count_reads()
    assert sum(map(len, many)) == 400
    assert count_reads() - before < 400, count_reads() - before

read("farm")  # its links leave the cluster
del os.preadv, os.pwritev  # by which the package reaches files of the host
read("set/few")
read("linked")
os.makedirs("linked/.saves", exist_ok=True)
for step in 1, 2:
    capstan.save_checkpoint("linked/.saves/state", {"weights": numpy.full(9, step)})
    assert os.listdir("linked/.saves") == ["state"]
    assert capstan.load_checkpoint("linked/.saves/state")[0]["weights"].sum() == 9 * step
try:
    capstan.save_checkpoint("set/state", {"weights": numpy.zeros(9)})
    raise AssertionError("the import is writable")
except capstan.Error as error:
    assert os.strerror(errno.EROFS) in str(error), error
