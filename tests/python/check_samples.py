# SPDX-License-Identifier: BSD-3-Clause
"""An epoch has each sample once, or a call raises. In the random jobs, PyTorch's DataLoader over
the epoch's order says what each step holds. SEED and DRAWS choose the draws."""
from __future__ import annotations

import copy
import gc
import itertools
import operator
import os
import random
import time
from typing import Any, NamedTuple

import torch.distributed as dist
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch
from check_epochs import IMAGES, flat, make, order, pack
from checks import gathered, on_ranks, raises, variables

RANKS, EPOCHS = 3, 2
SIZES = 2, 12, 19, 37
describe = operator.attrgetter("number", "is_padding")


class Run(NamedTuple):
    """A job between its start and its stop."""
    ranks: int
    batch_size: int
    steps: int | None  # until the stop


class Draw(NamedTuple):
    samples: int
    reader: str  # capstan.Dataset, or whose workers an IterableDataset has
    workers: int
    options: dict[str, Any]
    runs: list[Run]


def draw(seed: int) -> Draw:
    rng = random.Random(seed)
    reader = rng.choice(["plain", "plain", "none", "none", "none", "own", "loader", "stateful"])
    tail = rng.choice([None, None, None, "each", "short", "pad", "drop"])
    runs = [Run(rng.randint(1, RANKS), rng.randint(1, 4), steps)
            for steps in (*rng.choices(range(1, 6), k=rng.randint(0, 2)), None)]
    if reader == "stateful":  # it resumes only with the same batch
        size = rng.choice([6, 12])
        runs = [run._replace(batch_size=size // run.ranks) for run in runs]
    return Draw(rng.choice(SIZES[tail == "drop":]), reader, rng.randint(1, 3), {
        "seed": seed, "shuffle": rng.choice(["full", "none"]), **({"tail": tail} if tail else {})},
        runs)


def expect(job: Draw) -> list[list[list[int]]]:
    """The samples of each step of each run."""
    orders = [[sample.number for sample in next(capstan.Dataset(
        f"set{job.samples}", batch=job.samples, epoch=epoch, comm="self", **job.options))]
        for epoch in range(EPOCHS)]
    assert all(sorted(one) == list(range(job.samples)) for one in orders)
    is_dropped, place, found = job.options.get("tail") == "drop", 0, []
    for run in job.runs:
        batch, places = run.ranks * run.batch_size, range(EPOCHS * job.samples)
        steps = [[at for at in step if at >= place] for epoch in range(EPOCHS) for step in
                 DataLoader(places[epoch * job.samples:][:job.samples],  # type: ignore
                            batch, collate_fn=list, drop_last=is_dropped)]
        steps = [step for step in steps if len(step) >= (batch if is_dropped else 1)][:run.steps]
        found.append([[orders[at // job.samples][at % job.samples] for at in step]
                      for step in steps])
        place = steps[-1][-1] + 1 if steps else place
        if steps and is_dropped and -place % job.samples < batch:  # that epoch has ended
            place += -place % job.samples
    return found


def read(job: Draw, run: Run, comm: Any, state: Any, count: int) -> tuple[list[Any], Any]:
    """This rank's steps, and the state after them. The last run reads on to the end."""
    path, limit = f"set{job.samples}", None if run.steps is None else count
    options = {"comm": comm, "batch_size": run.batch_size, "epochs": EPOCHS, **job.options}
    if job.reader == "plain":
        data: Any = capstan.Dataset(path, **options)
        batches: Any = (list(map(describe, batch)) for batch in data)
    else:
        batches = data = capstan.torch.IterableDataset(
            path, transform=describe, collate_fn=list, workers=job.workers * (job.reader == "own"),
            **options)
    if job.reader == "stateful":
        batches = data = StatefulDataLoader(data, None, num_workers=job.workers)
    elif job.reader == "loader" and run.steps is None:  # the dataset would refuse its state
        batches = DataLoader(data, None, num_workers=job.workers)
    if state:
        data.load_state_dict(state)
    steps = list(itertools.islice(batches, limit))
    return steps, limit and copy.deepcopy(data.state_dict())


def check_step(job: Draw, run: Run, shares: Any, wanted: list[int]) -> None:
    samples, tail = sum(shares, []), job.options.get("tail")
    assert [number for number, is_padding in samples if not is_padding] == wanted, (shares, wanted)
    is_short = tail == "short" and job.reader == "plain"
    least = run.ranks * run.batch_size if tail == "pad" else 0 if is_short else run.ranks
    assert len(samples) == max(len(wanted), least), shares
    assert max(map(len, shares)) - min(map(len, shares)) <= 1, shares


def check_draw(job: Draw, groups: list[Any]) -> None:
    state, expected = None, expect(job)
    for i, (run, wanted) in enumerate(zip(job.runs, expected)):
        if not any(expected[i:]):
            break  # a further iteration would have further epochs
        gc.collect()  # else workers that are forked would collect DataLoaders
        own = read(job, run, groups[run.ranks - 1], state, len(wanted)) \
            if dist.get_rank() < run.ranks else None
        found = gathered(own)[:run.ranks]
        state = found[0][1] or state
        assert [len(steps) for steps, _ in found] == [len(wanted)] * run.ranks, (found, wanted)
        for shares, step in zip(zip(*(steps for steps, _ in found)), wanted):
            check_step(job, run, shares, step)


def test_random_jobs_have_the_samples_of_a_data_loader() -> None:
    def run(_: int) -> None:
        groups = [dist.new_group(list(range(size))) for size in range(1, RANKS)] + [None]
        for seed in range(first, first + int(os.environ.get("DRAWS", 40))):
            try:
                check_draw(draw(seed), groups)
            except BaseException:
                print(f"SEED={seed} DRAWS=1: {draw(seed)}", flush=True)
                raise

    first = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time()) % (1 << 31)
    for size in SIZES:
        pack(f"set{size}", size)
    on_ranks(RANKS, run)


def read_some(rank: int) -> None:
    def readers(**options: Any) -> list[Any]:
        return [make(**options), capstan.Dataset(IMAGES, batch=12, **options),
                DataLoader(make(batch_size=4, **options), None, num_workers=2),
                capstan.torch.Mixture({IMAGES: 1}, len, batch=6, **options)]

    for batches in readers():  # that all have read this epoch once excuses nothing later
        list(batches)
    dist.barrier()
    with variables(CAPSTAN_JOIN_SECONDS=0):
        for seed, ranks in (0, [0]), (1, [2]), (2, [0, 1]):
            for batches in readers(seed=seed) if rank in ranks else ():
                with raises('comm="self"'):
                    list(batches)
        with raises("the same index, seed"):
            flat(make(seed=10 + rank))
        assert rank > 0 or len(flat(make(comm="self"))) == 96


def read_in_groups(rank: int) -> None:
    """One rank of each group may read for it."""
    assert rank % 2 or len(flat(make(group=2))) == 48


def test_an_epoch_that_only_some_ranks_read_is_an_error() -> None:
    on_ranks(3, read_some)
    on_ranks(4, read_in_groups)


def test_a_state_keeps_its_place_within_a_step() -> None:
    state = {"epoch": 0, "step": 1, "batch": 5, "seed": 0}
    first, second = (capstan.Dataset(IMAGES, batch=batch) for batch in (8, 3))
    first.load_state_dict(state)
    second.load_state_dict(first.state_dict())
    assert [sample.number for batch in second for sample in batch] == order(0)[5:]
    data = make(batch_size=50, tail="drop")
    data.load_state_dict(state)
    data.set_epoch(0)
    assert flat(data) == [] and flat(data) == order(1)[:50]


def test_workers_go_on_from_states_that_dropped_the_tail() -> None:
    """Such states do not say how long their epochs were."""
    def load(**options: Any) -> Any:
        gc.collect()  # else workers that are forked would collect DataLoaders
        return StatefulDataLoader(make(batch_size=40, epochs=None, **options), None, num_workers=2)

    for steps, rest in (3, order(1)[40:] + order(2)), (4, order(2) + order(3)):
        old = load(tail="drop")
        flat(old, steps)
        new = load()
        new.load_state_dict(old.state_dict())
        assert flat(new, 5) == rest[:96 + 56 + 24 * (steps == 4)], steps


def test_an_epoch_before_a_loader_s_state_is_refused() -> None:
    first, second = (StatefulDataLoader(make(epoch=epoch), None) for epoch in (2, 0))
    flat(first, 1)
    second.load_state_dict(first.state_dict())
    second.dataset.set_epoch(0)  # type: ignore
    assert flat(second) == order(2)[8:]
    with raises("count on from that epoch"):
        second.dataset.set_epoch(1)  # type: ignore
    second.dataset.set_epoch(3)  # type: ignore
    assert flat(second) == order(3)
