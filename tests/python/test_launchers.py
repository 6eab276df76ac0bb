# SPDX-License-Identifier: BSD-3-Clause
"""README's lines in PyTorch 2, by any launcher: test_launchers.py LINES RANKS [spawn]

capstan:/images has 96 pictures, whose first value is their class. With `spawn` the last
rank also has a worker that is spawned, and imports mpi4py as it imports this file.
"""
import operator
import sys
import warnings

import numpy
import torch

if "spawn" in sys.argv:
    from mpi4py import MPI  # noqa: F401
import capstan.torch

model = torch.nn.Linear(64, 10)
samples = torch.zeros(1)


def transform(picture):
    return torch.from_numpy(numpy.array(picture)[:, :, 0].flatten())


def train(images, labels):
    assert torch.equal(images[:, 0].long(), labels)
    samples.add_(len(labels))


if __name__ == "__main__":
    warnings.filterwarnings("ignore", message="This DataLoader will create")
    with open(sys.argv[1]) as lines:
        exec(lines.read())
    rank, ranks = torch.distributed.get_rank(), torch.distributed.get_world_size()
    assert ranks == int(sys.argv[2])
    assert torch.equal(model.weight.flatten(), torch.arange(640.0))
    torch.distributed.all_reduce(samples)
    assert samples.item() == 10 * 96, samples

    data = capstan.torch.IterableDataset("capstan:/images", batch_size=4,
                                         transform=operator.attrgetter("number"))
    how = "spawn" if "spawn" in sys.argv and rank == ranks - 1 else "fork"
    for options in {}, {"num_workers": 1, "multiprocessing_context": how}:
        seen = torch.cat(list(torch.utils.data.DataLoader(data, batch_size=None, **options)))
        counts = torch.bincount(seen, minlength=96)
        torch.distributed.all_reduce(counts)
        assert counts.tolist() == [1] * 96
    with open("/proc/self/maps") as maps:
        assert len({line.split()[-1] for line in maps if "/libmpi.so" in line}) <= 1
