# SPDX-License-Identifier: BSD-3-Clause
"""Of ranks without MPI and their workers, one process compares an index with its files. All ranks
refuse a stale index."""
from __future__ import annotations

import os
import subprocess
from typing import Any

import torch.distributed as dist
import torch.multiprocessing

import capstan.torch
from capstan import _stale

RANKS = 3


def append(name: str, text: str) -> None:
    with open(f"listed/{name}", "a", encoding="ascii") as file:
        file.write(text)


def as_rank(rank: int) -> None:
    def counted(*arguments: Any, compare: Any = _stale._compare) -> None:
        append(".listings", "x")
        compare(*arguments)

    def expect(listings: int) -> None:
        dist.barrier()
        assert os.path.getsize("listed/.listings") == listings
        dist.barrier()
    dist.init_process_group("gloo", "tcp://127.0.0.1:29501", rank=rank, world_size=RANKS)
    _stale._compare = counted
    assert len(capstan.torch.Dataset("listed")) == 12
    expect(1)
    data = capstan.torch.IterableDataset("listed", batch=RANKS, workers=2, transform=len)
    assert len(list(data)) == 4
    expect(2)
    if rank == 0:
        append("a.jsonl", "{}\n")
    dist.barrier()
    try:
        capstan.torch.Dataset("listed")
    except capstan.Error as error:
        assert "a.jsonl was changed" in str(error), error
    else:
        raise AssertionError(f"rank {rank} has opened a stale index")
    dist.barrier()


if __name__ == "__main__":
    os.mkdir("listed")
    append("a.jsonl", "{}\n" * 12)
    subprocess.run([os.environ["top_builddir"] + "/src/tools/capstan", "index", "listed"],
                   check=True, stdout=subprocess.DEVNULL)
    torch.multiprocessing.start_processes(as_rank, nprocs=RANKS, start_method="fork")
