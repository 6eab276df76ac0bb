# SPDX-License-Identifier: BSD-3-Clause
"""Random jobs are stopped and resumed, and must see what a job sees that is not stopped.

A draw is a class, a wrapper, a framework, workers, ranks, a tail, and the steps after which the
job stops. doc/pytorch.md, "What is refused", is the oracle: refusals_of() has its rows, and every
other draw must be exact. None may warn. SEED and DRAWS choose the draws.
"""
from __future__ import annotations

import collections
import contextlib
import copy
import gc
import logging
import os
import pathlib
import random
import sys
import time
import traceback
from typing import Any, Iterator, NamedTuple
from unittest import mock

import accelerate
import lightning
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from torch.utils.data import ChainDataset, DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch
from check_epochs import pack
from checks import gathered, on_ranks

EPOCHS = 3
SIZES = {"first": 25, "second": 14, "third": 9}
FRAMEWORKS = ("none", "dcp", "dcp template", "stateful", "dcp stateful", "accelerate",
              "accelerate stateful", "lightning")
logging.disable(logging.WARNING)


class Draw(NamedTuple):
    seed: int
    kind: str
    wrapper: str
    framework: str
    workers: str
    count: int  # of them
    ranks: int
    tail: str | None
    batch_size: int
    epochs: int | None  # of an iteration
    first: int  # epoch
    counts: bool  # the program saves its own epoch
    sets: bool  # and calls set_epoch()
    limit: int | None  # Lightning's limit_train_batches
    max_steps: bool  # Lightning's Trainer has it

    @property
    def has_stateful(self) -> bool:
        return "stateful" in self.framework or self.framework == "lightning"


def draw(seed: int, ranks: int) -> Draw:
    rng = random.Random(seed)
    framework, epochs = rng.choice(FRAMEWORKS), rng.choice([1, 1, 1, 2, None])
    is_lightning, is_prepared = framework == "lightning", "accelerate" in framework
    wrapper = rng.choice(["none", "none", "subclass", "wrapped", "unsized", "chain"])
    is_chain = wrapper == "chain"
    counts = not is_lightning and (is_chain or rng.random() < 0.6 or "stateful" in framework)
    sets = counts and (is_chain or rng.random() < 0.6) and not (is_prepared and is_chain)
    return Draw(seed, rng.choice(["iterable", "mixture"]), wrapper, framework,
                rng.choice(["none", "none", "own", "loader", "loader", "persistent"]),
                rng.randint(1, 3), ranks, rng.choice(["drop", "pad", None]), rng.randint(2, 3),
                1 if is_chain else epochs, rng.choice([0, 0, 2]), counts, sets,
                rng.choice([None, None, 2]) if is_lightning else None, rng.random() < 0.5)


def refusals_of(job: Draw, is_at_end: bool) -> list[str]:
    """Parts of the errors that a stop may give, instead of being exact."""
    is_chain, has_workers = job.wrapper == "chain", job.workers in ("loader", "persistent")
    return [text for text, may in {
        "has no state of this dataset": is_chain and job.has_stateful,
        "does not see how far": has_workers and not job.has_stateful,
        "reads on behind this dataset": is_chain and job.framework == "accelerate",
        "takes no empty iteration": "accelerate" in job.framework and job.sets and is_at_end,
        "give the Trainer max_steps":
            job.framework == "lightning" and not job.max_steps and is_at_end}.items() if may]


@contextlib.contextmanager
def noting(path: str) -> Iterator[None]:
    """Append Capstan's warnings to a file, also those of workers."""
    def warn(message: Any, *_: Any, **__: Any) -> None:
        if sys._getframe(1).f_globals["__name__"].startswith("capstan"):
            with open(path, "a") as file:
                print(message, file=file)

    with mock.patch("warnings.warn", warn):
        yield


def identify(sample: capstan.Sample) -> int:
    return 1000 * sample.is_padding + 100 * sample.source + sample.number


class Unsized(torch.utils.data.IterableDataset):
    """A wrapper as programs write them: it asks the dataset only when it is asked itself."""

    def __init__(self, data: Any):
        self.data = data

    def __iter__(self) -> Iterator[Any]:
        yield from self.data

    def state_dict(self) -> dict[str, Any]:
        return {"inner": self.data.state_dict()}

    def load_state_dict(self, state: dict[str, Any]) -> None:
        self.data.load_state_dict(state["inner"])

    def set_epoch(self, epoch: int) -> None:
        self.data.set_epoch(epoch)


class StatefulChain(ChainDataset):
    def state_dict(self) -> dict[int, Any]:
        return dict(enumerate(data.state_dict() for data in self.datasets))  # type: ignore

    def load_state_dict(self, state: dict[int, Any]) -> None:
        for i, data in enumerate(self.datasets):
            data.load_state_dict(state[i])  # type: ignore


class Wrapped(Unsized):
    def __len__(self) -> int:
        return len(self.data)


def make_dataset(job: Draw, seed: int) -> Any:
    base: Any = capstan.torch.Mixture if job.kind == "mixture" else capstan.torch.IterableDataset

    class Subclass(base):
        def __iter__(self) -> Iterator[Any]:
            for item in super().__iter__():
                yield item.clone()

    options = {"transform": identify, "batch_size": job.batch_size, "tail": job.tail, "seed": seed,
               "epochs": job.epochs, "epoch": job.first,
               "workers": job.count if job.workers == "own" else 0}
    kind = Subclass if job.wrapper == "subclass" else base
    if job.kind == "mixture":
        return kind({"first": 0.5, "second": 0.3, "third": 0.2}, samples=23, **options)
    return kind("first", **options)


class Program:
    """A job between its start and its stop. `parts` are what it saves."""

    def __init__(self, job: Draw):
        self.job = job
        self.sets = [make_dataset(job, 5 + i) for i in range(1 + (job.wrapper == "chain"))]
        data = ChainDataset(self.sets) if job.wrapper == "chain" else \
            {"wrapped": Wrapped, "unsized": Unsized}.get(job.wrapper, lambda it: it)(self.sets[0])
        has_workers = job.workers in ("loader", "persistent")
        self.loader = (StatefulDataLoader if job.has_stateful else DataLoader)(
            data, batch_size=None, num_workers=job.count * has_workers,
            persistent_workers=job.workers == "persistent")
        if "accelerate" in job.framework:
            self.loader = accelerate.data_loader.prepare_data_loader(
                self.loader, torch.device("cpu"), put_on_device=True,
                use_stateful_dataloader=job.has_stateful)
        self.parts = {"loader": self.loader} if job.has_stateful else \
            {f"set{i}": one for i, one in enumerate(self.sets)}

    def save(self, path: str) -> Any:
        if self.job.framework in ("dcp", "dcp stateful"):
            return dcp.save(self.parts, storage_writer=capstan.torch.StorageWriter(path))
        state: Any = None
        try:
            if "accelerate" not in self.job.framework or dist.get_rank() == 0:
                state = copy.deepcopy({name: one.state_dict() for name, one in self.parts.items()})
        except capstan.Error as error:
            state = error
        for refusal in gathered(state if isinstance(state, capstan.Error) else None):
            if refusal:
                raise refusal
        if self.job.framework == "dcp template":
            return dcp.save(state, storage_writer=capstan.torch.StorageWriter(path))
        return gathered(state)[0]

    def load(self, path: str, state: Any) -> None:
        if self.job.framework in ("dcp", "dcp stateful"):
            dcp.load(dict(self.parts), storage_reader=capstan.torch.StorageReader(path))
            return
        if self.job.framework == "dcp template":
            state = {name: part.state_dict() for name, part in self.parts.items()}
            dcp.load(state, storage_reader=capstan.torch.StorageReader(path))
        for name, part in self.parts.items():
            part.load_state_dict(state[name])


Seen = list[tuple[int, list[int]]]  # the program's epoch and the samples, of each step


def run_loop(job: Draw, seen: Seen, stop: int, saved: Any, saves: bool) -> Any:
    """Train until `seen` has `stop` steps. Returns what the next run needs."""
    program, path, length = Program(job), f"resume-{job.seed}", job.epochs or 1
    epoch = job.first
    if saved:
        program.load(path, saved["state"])
        epoch = saved["epoch"] if job.counts or not job.epochs else \
            job.first + (program.sets[0].state_dict()["epoch"] - job.first) // length * length
    while True:
        for data in program.sets if job.sets else ():
            data.set_epoch(epoch)
        for batch in program.loader:
            seen.append((epoch, batch.tolist()))
            if len(seen) == stop:
                # Accelerate's own state says whether the step was the epoch's last.
                is_over = job.framework == "accelerate stateful" and not job.sets and \
                    program.loader.end_of_dataloader
                is_over |= not job.has_stateful and not job.sets and job.counts and \
                    stop % steps_of(job) == 0 and bool(job.epochs)
                return {"epoch": epoch + length * is_over, "state": saves and program.save(path)}
        epoch += length
        assert epoch < 100, "iterations are empty"


class Stopped(Exception):
    pass


class Model(lightning.LightningModule):
    def __init__(self, seen: Seen):
        super().__init__()
        self.weight, self.seen = torch.nn.Parameter(torch.ones(1)), seen

    def configure_optimizers(self) -> Any:
        return torch.optim.SGD(self.parameters(), lr=0.1)

    def training_step(self, batch: Any) -> Any:  # type: ignore
        self.seen.append((0, batch.tolist()))  # its own epoch may be off after a resume
        return self.weight.sum()

    def validation_step(self, _: Any) -> None:  # type: ignore
        pass


def run_lightning(job: Draw, seen: Seen, stop: int, saved: Any, _: bool) -> Any:
    """Each rank has a trainer of its own, whose dataset finds the process group. It saves after
    the step, after validation, or at the end of the epoch, which max_steps may cut short."""
    def save(trainer: Any, *_: Any) -> None:
        if len(seen) >= stop:
            trainer.save_checkpoint(path)
            raise Stopped

    def set_epoch(*_: Any) -> None:
        for data in program.sets if job.sets else ():
            data.set_epoch(job.first + len(seen) // steps_of(job))

    path = f"resume-{job.seed}-{dist.get_rank()}.ckpt"
    validates, is_at_end = job.seed % 4 < 2, stop % steps_of(job) == 0 and bool(job.epochs)
    hook = random.Random(job.seed + stop).choice([
        "on_train_batch_end", *["on_train_epoch_end"] * (job.max_steps or is_at_end),
        *["on_validation_end"] * (validates and is_at_end and not saved)])
    program = Program(job)
    set_epoch()
    trainer = lightning.Trainer(
        accelerator="cpu", devices=1, max_epochs=99, max_steps=stop if job.max_steps else -1,
        callbacks=[lightning.pytorch.callbacks.LambdaCallback(**{hook: save}),
                   lightning.pytorch.callbacks.LambdaCallback(on_train_epoch_start=set_epoch)],
        limit_train_batches=job.limit, logger=False, enable_checkpointing=False,
        num_sanity_val_steps=0, enable_progress_bar=False, enable_model_summary=False)
    with contextlib.suppress(Stopped):
        trainer.fit(Model(seen), program.loader,
                    DataLoader([0]) if validates else None, ckpt_path=saved)  # type: ignore
    return path


def steps_of(job: Draw) -> int:
    """Of an iteration."""
    samples, batch = 23 if job.kind == "mixture" else SIZES["first"], job.batch_size * job.ranks
    steps = samples // batch if job.tail == "drop" else -(-samples // batch)
    return job.limit or steps * (job.epochs or 1) * (1 + (job.wrapper == "chain"))


def check_whole(job: Draw, seen: Seen) -> None:
    """The job that is not stopped: each sample once, before one comes again."""
    if job.limit or job.wrapper == "chain":
        return
    steps = [sum(step, []) for step in zip(*gathered([samples for _, samples in seen]))]
    real = [[number for number in step if number < 1000] for step in steps]
    if job.kind == "mixture":
        counts: collections.Counter[int] = collections.Counter()
        for step in real if job.first == 0 else ():
            counts.update(step)
            for source, size in enumerate(SIZES.values()):
                own = [counts[100 * source + i] for i in range(size)]
                assert max(own) - min(own) <= 1, own
        return
    length, batch = steps_of(job) // (job.epochs or 1), job.batch_size * job.ranks
    epochs = [tuple(sum(real[i:i + length], [])) for i in range(0, len(real), length)]
    size = SIZES["first"] - (SIZES["first"] % batch if job.tail == "drop" else 0)
    assert all(len(set(epoch)) == len(epoch) == size for epoch in epochs), epochs
    assert len(set(epochs)) == len(epochs)


def draw_stops(job: Draw) -> list[int]:
    rng, steps = random.Random(-job.seed - 1), steps_of(job)
    stops = list({rng.choice([1, steps + 1, 2 * steps + 1]), rng.choice([steps, 2 * steps]),
                  rng.choice([steps - 1, steps + 2, rng.randint(1, EPOCHS * steps - 1)])} - {0})
    return sorted(rng.sample(stops, rng.randint(1, len(stops))))


def check_draw(job: Draw, stops: list[int]) -> str:
    steps = steps_of(job)
    run, total = run_lightning if job.framework == "lightning" else run_loop, EPOCHS * steps
    whole: Seen = []
    seen: Seen = []
    saved, log = None, pathlib.Path(f"warnings-{job.seed}")
    log.touch()
    outcome = "exact"
    if "accelerate" in job.framework and job.ranks > 1:
        # Only the first rank would refuse these resumes, and the others would wait for its batch.
        stops = [stop for stop in stops if not (job.sets and stop % steps == 0) and
                 not (job.wrapper == "chain" and job.has_stateful)]
    allowed = refusals_of(job, any(stop % steps == 0 for stop in stops))
    with noting(str(log)):
        run(job, whole, total, None, False)
        check_whole(job, whole)
        for stop in *stops, total:
            gc.collect()  # else workers that are forked would collect DataLoaders
            try:
                saved = run(job, seen, stop, saved, stop < total)
            except RuntimeError as error:  # workers and Lightning raise their own behind ours
                said = "".join(traceback.format_exception(error))
                if not any(text in said.rpartition("_lib.Error: ")[2] for text in allowed):
                    raise
                assert seen == whole[:len(seen)], (stops, "samples came before the refusal")
                if "begin epoch" in said:  # the remedy holds for the same checkpoint
                    job, outcome = job._replace(max_steps=True), "remedied"
                elif "before each epoch" in said and not job.max_steps:
                    job, outcome = job._replace(sets=True), "remedied"
                else:
                    return "refused"
                saved = run(job, seen, stop, saved, stop < total)
            dist.barrier()
            assert len(seen) == stop, (stops, len(seen))
        assert not any(gathered(log.read_text())), log.read_text()
    differing = [(i, one, other) for i, (one, other) in enumerate(zip(seen, whole)) if one != other]
    assert not any(gathered(differing)), (stops, steps, differing[:3])
    return outcome


def run_draws(seeds: list[int]) -> None:
    accelerate.PartialState(cpu=True)
    gc.freeze()
    outcomes: collections.Counter[str] = collections.Counter()
    for seed in seeds:
        job = draw(seed, dist.get_world_size())
        try:
            outcomes[check_draw(job, draw_stops(job))] += 1
        except BaseException:
            print(f"SEED={seed} DRAWS=1: {job}", flush=True)
            raise
        gc.collect()  # else workers that are forked would collect DataLoaders
    if dist.get_rank() == 0:
        print(f"ok: {job.ranks} ranks, from seed {seeds[0]}: {dict(outcomes)}", flush=True)


def test_random_jobs_resume_exactly() -> None:
    first = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time())
    count = int(os.environ.get("DRAWS", 12))
    for name, size in SIZES.items():
        pack(name, size)
    for size, remainders in (1, (0, 1, 2)), (2, (3, 4)), (3, (5,)):
        seeds = [seed for seed in range(first, first + count) if seed % 6 in remainders]
        if seeds:
            on_ranks(size, lambda _: run_draws(seeds))


def resume_known(_: int) -> None:
    plain = Draw(0, "iterable", "none", "stateful", "none", 2, 1, "drop", 5, 1, 0, True, True, None,
                 True)
    for seed, (job, stops) in enumerate((
            (plain, [5]), (plain._replace(sets=False), [5, 6]),
            (plain._replace(framework="dcp"), [10]),
            (plain._replace(framework="lightning", epochs=None), [3]),
            (plain._replace(framework="lightning", epochs=None, workers="loader"), [3, 6]))):
        assert check_draw(job._replace(seed=-1 - seed), stops) == "exact"
    job = plain._replace(framework="lightning", counts=False, sets=False, max_steps=False)
    assert "remedied" in (check_draw(job._replace(seed=seed), [5, 7]) for seed in range(-40, -30))


def test_last_steps_and_endless_epochs_resume_exactly() -> None:
    pack("first", SIZES["first"])
    on_ranks(1, resume_known)


def resume_chains(_: int) -> None:
    """The datasets begin at epoch 2, which Lightning's count cannot tell. These seeds save in
    on_train_epoch_end()."""
    chain = Draw(-13, "iterable", "chain", "lightning", "none", 2, 1, "drop", 5, 1, 2, False, False,
                 None, False)
    for job, stop in (chain, 20), (chain._replace(seed=-29, workers="loader", limit=2), 4):
        for kind in ChainDataset, StatefulChain:
            with mock.patch(f"{__name__}.ChainDataset", kind):
                assert check_draw(job, [stop]) == "remedied"
        with mock.patch(f"{__name__}.ChainDataset", StatefulChain):
            assert check_draw(job._replace(max_steps=True), [stop]) == "exact"


def test_chains_under_lightning_are_refused_and_the_remedy_is_exact() -> None:
    pack("first", SIZES["first"])
    on_ranks(1, resume_chains)
