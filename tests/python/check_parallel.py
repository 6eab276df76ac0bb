# SPDX-License-Identifier: BSD-3-Clause
"""Models that are spread over ranks are trained, saved and loaded into fresh ones. Each rank must
then have its own state bit for bit. SEED and DRAWS choose the draws."""
from __future__ import annotations

import os
import random
import time
from typing import Any, NamedTuple

import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.distributed.fsdp import fully_shard
from torch.distributed.optim import ZeroRedundancyOptimizer
from torch.distributed.tensor import DTensor
from torch.distributed.tensor.parallel import ColwiseParallel, RowwiseParallel, parallelize_module
from torch.nn.parallel import DistributedDataParallel
from torch.utils._pytree import tree_map

import capstan.torch
from check_states import check_same
from checks import gathered, on_ranks, raises

KINDS = "ddp", "zero", "fsdp", "tensor"


class Draw(NamedTuple):
    kind: str
    by_dcp: bool  # else by save_checkpoint(), of each rank's local tensors
    width: int
    dtype: torch.dtype
    steps: int
    waits: bool
    path: str


def draw(seed: int) -> Draw:
    """Eight seeds in a row have each kind in each way."""
    rng = random.Random(seed)
    return Draw(KINDS[seed % 4], seed % 8 < 4, rng.randint(1, 7),
                rng.choice([torch.float32, torch.float64, torch.bfloat16]), rng.randint(1, 3),
                rng.random() < 0.5, rng.choice(["capstan:///", "capstan:/", "./"]) + "parallel")


def local(state: Any) -> Any:
    """Views of this rank's memory."""
    return tree_map(lambda leaf: leaf.to_local() if isinstance(leaf, DTensor) else leaf, state)


class Job:
    def __init__(self, job: Draw, seed: int):
        size, nn = dist.get_world_size(), torch.nn
        hidden = job.width * (size if job.kind == "tensor" else 1)
        torch.manual_seed(seed)
        middle = nn.BatchNorm1d(hidden) if job.kind in ("ddp", "zero") else nn.Tanh()
        self.job = job
        self.module = nn.Sequential(nn.Linear(5, hidden), middle, nn.Linear(hidden, 3))
        model: Any = self.module.to(job.dtype)
        if job.kind == "fsdp":
            fully_shard(model, mesh=dist.init_device_mesh("cpu", (size,)))
        elif job.kind == "tensor":
            parallelize_module(model, dist.init_device_mesh("cpu", (size,)),
                               {"0": ColwiseParallel(), "2": RowwiseParallel()})
        else:
            model = DistributedDataParallel(model)
        trainer: Any = ZeroRedundancyOptimizer(model.parameters(), torch.optim.Adam) \
            if job.kind == "zero" else torch.optim.Adam(model.parameters())
        self.optimizer = getattr(trainer, "optim", trainer)  # ZeRO's has this rank's share
        torch.manual_seed(seed + 1 + dist.get_rank() * (job.kind != "tensor"))
        for _ in range(job.steps):
            model(torch.randn(4, 5, dtype=job.dtype)).square().sum().backward()
            trainer.step()
            trainer.zero_grad()

    def state(self) -> dict[str, Any]:
        with torch.no_grad():
            return local({"model": self.module.state_dict(),
                          "optimizer": self.optimizer.state_dict()})

    def sharded(self) -> dict[str, Any]:
        return dict(zip(("model", "optimizer"), get_state_dict(self.module, self.optimizer)))


def through_dcp(job: Draw, saved: Job, fresh: Job) -> None:
    """PyTorch's planner keeps one rank's value of a plain tensor, unless it has no collectives.
    It names the state of an optimizer by parameters, which ZeRO's ranks do not share."""
    is_sharded = job.kind in ("fsdp", "tensor")
    given, wanted = (one.sharded() if is_sharded else {
        "model": one.module.state_dict(),
        f"optimizer{dist.get_rank() * (job.kind == 'zero')}": one.optimizer.state_dict()["state"]}
        for one in (saved, fresh))
    dcp.save(given, storage_writer=capstan.torch.StorageWriter(job.path),
             use_collectives=is_sharded)
    dcp.load(wanted, storage_reader=capstan.torch.StorageReader(job.path))
    if is_sharded:
        set_state_dict(fresh.module, fresh.optimizer, model_state_dict=wanted["model"],
                       optim_state_dict=wanted["optimizer"])
    check_same(saved.state(), fresh.state())


def check_draw(seed: int) -> None:
    job = draw(seed)
    saved = Job(job, seed)
    if job.by_dcp:
        through_dcp(job, saved, Job(job, seed + 99))
        return
    state = {**saved.state(), "random": torch.get_rng_state()}
    saving = capstan.save_checkpoint(job.path, state, wait=job.waits)
    if not job.waits:
        saving.wait()
    check_same(state, capstan.torch.load_checkpoint(job.path)[0])
    # One rank alone is another number of ranks.
    first = gathered(state)[0]
    names = {"ddp": ["model", "optimizer"], "zero": ["model"]}.get(job.kind, [])
    check_same({name: first[name] for name in names},
               capstan.torch.load_checkpoint(job.path, "self", names)[0])
    with raises("rank=0"):
        capstan.torch.load_checkpoint(job.path, "self", ["random" if job.kind == "ddp" else
                                                         "optimizer"])
    check_same(first, capstan.torch.load_checkpoint(job.path, "self", rank=0)[0])


def test_parallel_models_come_back_bit_for_bit() -> None:
    def run(_: int) -> None:
        for seed in range(first + size * count, first + (size + 1) * count):
            try:
                check_draw(seed)
            except BaseException:
                print(f"SEED={first} DRAWS={count}: {size} ranks, {draw(seed)}", flush=True)
                raise
            dist.barrier()

    first = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time()) % (1 << 31)
    count = int(os.environ.get("DRAWS", 8))
    for size in 2, 3:
        on_ranks(size, run)
