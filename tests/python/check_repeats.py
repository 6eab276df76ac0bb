# SPDX-License-Identifier: BSD-3-Clause
"""Wrappers that repeat a dataset in a DataLoader's workers. The oracle is the same wrapper without
workers. SEED and DRAWS choose the draws."""
from __future__ import annotations

import contextlib
import copy
import gc
import itertools
import os
import random
import time
from typing import Any, Iterator, NamedTuple

import torch
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch
from check_epochs import pack
from check_resuming import Model, Unsized, identify, lightning


class Repeating(Unsized):
    """`count` passes, or without end. With `first`, it gives the passes their epochs."""

    def __init__(self, data: Any, count: int | None = None, first: int | None = None):
        super().__init__(data)
        self.count, self.first, self.done = count, first, 0

    def __iter__(self) -> Iterator[Any]:
        while self.done != self.count:
            if self.first is not None:
                self.data.set_epoch(self.first + self.done)
            yield from self.data
            self.done += 1
        self.done = 0

    def state_dict(self) -> dict[str, Any]:
        return {**super().state_dict(), "done": self.done}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        super().load_state_dict(state)
        self.done = state["done"]


class Draw(NamedTuple):
    is_mixture: bool
    batch: int  # of 23 samples
    workers: int
    epochs: int
    first: int | None
    sets: bool  # the program calls set_epoch(0)


def make(job: Draw, count: int | None = None) -> Repeating:
    options: dict[str, Any] = {"transform": identify, "batch": job.batch, "tail": "drop",
                               "epochs": job.epochs}
    data = capstan.torch.Mixture({"again": 2, "other": 1}, samples=23, **options) \
        if job.is_mixture else capstan.torch.IterableDataset("again", **options)
    if job.sets:
        data.set_epoch(0)
    return Repeating(data, count, job.first)


def take(batches: Any, count: int | None = None) -> list[list[int]]:
    return [batch.tolist() for batch in itertools.islice(batches, count)]


def load(job: Draw, late: int, state: Any = None) -> StatefulDataLoader:
    gc.collect()  # else workers that are forked would collect DataLoaders
    loader: Any = StatefulDataLoader(make(job), None, num_workers=job.workers, timeout=300,
                                     worker_init_fn=lambda own: time.sleep(0.1 * (own == late)))
    if state:
        loader.load_state_dict(state)
    return loader


@contextlib.contextmanager
def datasets() -> Iterator[None]:
    pack("again", 23)
    pack("other", 6)
    yield


@datasets()
def test_repeats_resume_in_order() -> None:
    first = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time())
    for seed in range(first, first + int(os.environ.get("DRAWS", 4))):
        rng = random.Random(seed)
        epochs = rng.choice([1, 1, 2])
        job = Draw(rng.random() < 0.4, rng.choice([3, 4, 5, 11, 20]), rng.randint(2, 3), epochs,
                   rng.choice([None, None, 0, 1, 5]) if epochs == 1 else None, rng.random() < 0.3)
        print(f"SEED={seed} DRAWS=1: {job}", flush=True)
        steps = 23 // job.batch * epochs
        stops = sorted({max(rng.randint(0, 3) * steps + rng.randint(0, 2), 1) for _ in range(2)})
        seen: list[list[int]] = []
        state = None
        for stop in *stops, 5 * steps + 3:
            loader = load(job, rng.randrange(job.workers), state)
            seen += take(loader, stop - len(seen))
            state = copy.deepcopy(loader.state_dict())
            del loader
        assert seen == take(make(job), len(seen)), stops


@datasets()
def test_the_next_iteration_follows_the_repeats() -> None:
    job = Draw(False, 4, 2, 1, None, False)
    for kind, persists in (DataLoader, False), (StatefulDataLoader, True):
        loader = kind(make(job, 2), None, num_workers=2, persistent_workers=persists)
        assert take(loader) + take(loader) == take(make(job, 4)), kind


@datasets()
def test_repeats_resume_under_lightning() -> None:
    """Lightning reads a batch ahead, which the workers' states give back."""
    job, seen, saved = Draw(False, 4, 2, 1, None, False), [], None  # type: ignore
    for late, stop in enumerate((4, 5, 10, 18)):
        trainer = lightning.Trainer(
            accelerator="cpu", devices=1, max_steps=stop, logger=False, enable_progress_bar=False,
            enable_model_summary=False, callbacks=[lightning.pytorch.callbacks.ModelCheckpoint(
                f"repeats-{stop}", "last", every_n_train_steps=stop)])
        trainer.fit(Model(seen), load(job, late % 2), ckpt_path=saved)
        saved = f"repeats-{stop}/last.ckpt"
    assert [samples for _, samples in seen] == take(make(job), 18)


@datasets()
def test_repeats_of_release_0_5_go_on() -> None:
    """Its workers began each pass at the step of their number, and so drifted apart."""
    job = Draw(False, 4, 2, 1, None, False)
    steps, loader = take(make(job), 40), load(job, 0)
    take(loader, 12)
    state = loader.state_dict()
    for worker, (epoch, step) in enumerate(((1, 6), (2, 5))):
        own = state["_snapshot"]["_worker_snapshots"][f"worker_{worker}"]["dataset_state"]
        own["inner"].update(epoch=epoch, step=step, end=epoch + 1)
    for late in 0, 1:
        got = list(map(steps.index, take(load(job, late, copy.deepcopy(state)), 10)))
        assert got == [10, 16, 12, 18, 14, 21, 15, 23, 17, 26], got


class Alternating(torch.utils.data.IterableDataset):
    """An item of the first dataset, and then all of the second."""

    def __init__(self) -> None:
        self.parts = [make(Draw(False, 4, 2, 1, None, False), 1) for _ in range(2)]
        self.has_begun = False

    def __iter__(self) -> Iterator[Any]:
        if not self.has_begun:
            self.has_begun = True
            yield next(iter(self.parts[0]))
        yield from self.parts[1]

    def state_dict(self) -> dict[str, Any]:
        return {"second": self.parts[1].state_dict(), "has_begun": self.has_begun}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        self.parts[1].load_state_dict(state["second"])
        self.has_begun = state["has_begun"]


@datasets()
def test_a_dataset_that_no_worker_has_begun_resumes() -> None:
    whole, stopped, resumed = (StatefulDataLoader(Alternating(), None, num_workers=2)
                               for _ in range(3))
    first = take(stopped, 1)
    resumed.load_state_dict(stopped.state_dict())
    assert first + take(resumed) == take(whole)
