# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch.IterableDataset: an iteration in a rank and its workers. _position.py says which
steps it has.

The first worker to begin an iteration takes its span from the cursor, and the others take
the same, however late they come. Whoever makes its last item moves the cursor on before it
gives the item away: a caller that knows the length asks for no more.

A wrapper may repeat the dataset within one iteration of the loader. Workers reach the repeats at
different times, so each extends its own span, and keeps its stride.

An iteration may begin while another is under way, as next(iter(loader)) does. The older one
goes on afterwards, and is the one that state_dict() tells of.
"""
from __future__ import annotations

import contextlib
import errno
import functools
import hashlib
import itertools
import math
import multiprocessing.context
import os
import random
import warnings
import weakref
from typing import Any, Callable, Iterator, Mapping, NamedTuple

import numpy
import torch.utils.data

from capstan import _alone, _dealt, _frameworks, _lib, _mpi, _ranks, _states, _versions, dataset
from capstan._lib import Error
from capstan._position import Cursor, Job, Span
from capstan._shared_state import SharedState, rank_pid
from capstan.dataset import Batch, Sample


class _Iteration:
    """How far an iteration in the rank's own process is."""

    def __init__(self, span: Span, job: Job, loader: Any):
        self.span, self.made, self.is_exhausted = span, 0, False
        self._job, self._loader = job, None if loader is None else weakref.ref(loader)

    def is_peek(self) -> bool:
        held = self._job.ahead if self._loader is None else self._job.items
        return not self.is_exhausted and self.made <= self._job.items + held

    def given(self) -> int:
        """The items that the program has got. Accelerate's loader holds a step back."""
        items = self._job.items
        if self._loader is None:
            return self.made if self.is_exhausted else max(self.made - self._job.ahead, 0)
        if self.is_exhausted and (self._loader() is None or
                                  _frameworks.has_given_last(self._loader())):
            return self.made
        if _frameworks.is_accelerate_iterating():  # it asks before it reads ahead
            return self.made - self.made % items
        if self.is_exhausted:
            raise Error(-errno.EINVAL, (
                "Accelerate reads on behind this dataset, as in a ChainDataset, so its state "
                "would be wrong: leave the DataLoader out of prepare()"))
        return max((self.made - 1) // items, 0) * items


class _Turn(NamedTuple):
    """A worker's part in an iteration of its loader."""
    fetcher: Any  # stands for that iteration
    job: Job
    moves: int  # of the cursor, when that iteration began
    span: Span  # of the worker's latest pass through the dataset
    has_given: bool  # items, before the state that it resumes from


class _Steps(torch.utils.data.IterableDataset):
    """A span, for the dataset's own workers. Their random numbers follow from the step and the
    program's seed, so a transform draws the same ones after a resume."""

    def __init__(self, data: IterableDataset, job: Job, span: Span):
        self._data, self._job, self._span, self._seed = data, job, span, torch.initial_seed()

    def __iter__(self) -> Iterator[Any]:
        worker: Any = torch.utils.data.get_worker_info()
        span = self._span._replace(step=self._span.step + worker.id)
        share = self._job.rank // (self._data._options.get("group") or 1)
        for batch in self._data._batches(self._job, span, worker.num_workers):
            said = f"{self._seed} {span.seed} {batch.epoch} {batch.step} {share}"
            words = numpy.frombuffer(hashlib.sha256(said.encode()).digest(), "<u4")
            torch.default_generator.manual_seed(int(words[0]))
            numpy.random.seed(words[1:3])
            random.seed(words[3:].tobytes())
            yield self._data._item(self._job, span, batch)


class IterableDataset(torch.utils.data.IterableDataset):
    """Steps of a capstan.Dataset, whose options it takes: for a DataLoader with
    batch_size=None. An item is, of a step's samples on this rank,

    transform   collate_fn([transform(sample), ...]), by default as the DataLoader's
    decode      or decode(batch) of the whole capstan.Batch
    neither     a list with a uint8 tensor for each sample

    workers     processes that read and decode

    The other options, such as batch_size, shuffle, seed and tail: `pydoc capstan.Dataset`.

    Ranks are looked for when an iteration begins. Each iteration takes the next `epochs`
    epochs. One that is left before its last item, by all ranks, does not count; its
    loader is closed when the next one begins, by close(), or at the program's end. Under
    Lightning's Trainer the epochs follow the trainer's. state_dict() says where the
    job is, for any number of ranks. next(iter(loader)) within an iteration leaves that alone.

    A DataLoader may have the workers instead, by num_workers. They work ahead, so call
    set_epoch() if you leave an iteration near its end, and ask torchdata's
    StatefulDataLoader for the state: within an iteration, the dataset refuses.

    All ranks have the same number of steps, and a sample in each, as
    DistributedDataParallel needs it: tail="short" is "each" here. Samples that come
    once more for that have `is_padding`. Unless all ranks read, give comm="self"."""

    def __init__(self, path: str | os.PathLike,
                 decode: Callable[[Batch], Any] | None = None, *,
                 transform: Callable[[Sample], Any] | None = None,
                 collate_fn: Callable[[list[Any]], Any] | None = None,
                 workers: int = 0, **options: Any):
        super().__init__()
        if decode is not None and (transform or collate_fn):
            raise ValueError("decode takes a whole batch, transform a sample: give one "
                             "of them")
        if options.get("batch") and options.get("batch_size"):
            raise ValueError(dataset.BATCH_TWICE)
        if options.get("tail") == "short":
            options["tail"] = "each"
        self._path, self._options, self._workers = path, options, workers
        self._decode, self._transform, self._collate_fn = decode, transform, collate_fn
        comm = options.get("comm")
        self._given = None if comm is None else _ranks.find(comm)
        self._team = _ranks.team(comm)
        self._address: list[tuple[str, int]] = []  # of the job's store, for a spawned worker
        self._epochs = options.pop("epochs", 1)
        if self._epochs == 0:
            raise ValueError(dataset.NO_EPOCHS)
        epoch, step, seed = (dataset.count(options.pop(name, 0), name)
                             for name in ("epoch", "step", "seed"))
        self._shared = SharedState(Cursor.new_record(epoch, step, seed))
        self._known: dataset.Identity | None = None  # when the last iteration began
        self._data: dataset.Dataset | None = None
        self._latest: _Iteration | None = None  # that has made an item
        self._running: list[_Iteration] = []
        self._idle: Any = None  # a weak reference to the loader that another rank reads for
        # Of a worker: its rank's pid and job, if spawned; a state to go on from; its next step.
        self._handed: tuple[int, Job | Error] | None = None
        self._resumed: Span | None = None
        self._position: Span | None = None
        self._ahead = self._iterations = 0
        # The loader's start at which it last joined; the items, if state_dict() did that.
        self._start: Any = None
        self._joined: Iterator[Any] | None = None
        self._turn: _Turn | None = None
        self._asked: int | None = None  # by a wrapper's set_epoch(), for the worker's next pass
        _versions.announce(self._source_paths(), comm)

    def _source_paths(self) -> list[str]:
        return [os.fsdecode(self._path)]

    @property
    def _tail(self) -> str:
        return self._options.get("tail") or dataset.TAIL

    def __getstate__(self) -> dict[str, Any]:
        state: dict[str, Any] = {**self.__dict__, "_data": None, "_latest": None, "_running": [],
                                 "_idle": None, "_turn": None}
        if multiprocessing.context.get_spawning_popen() is not None:
            _mpi.keep_from_children()
            state["_options"] = {**self._options, "comm": None, "info": None}
            state["_address"] = _versions.address()
            try:
                state["_handed"] = os.getpid(), self._job()
            except Error as error:  # none, if the child is to be a rank
                state["_handed"] = os.getpid(), error
        return state

    @staticmethod
    def tensors(batch: Batch) -> list[torch.Tensor]:
        """The default item: the bytes of each sample as a uint8 tensor, without a copy."""
        return [torch.from_numpy(sample.array) for sample in batch]

    def _collate(self, batch: Batch) -> Any:
        if self._transform is None and self._collate_fn is None:
            return self.tensors(batch)
        items = [sample if self._transform is None else self._transform(sample)
                 for sample in batch]
        return (self._collate_fn or torch.utils.data.default_collate)(items)

    def _order(self, job: Job, span: Span, epoch: int) -> _lib.Options:
        """The options that divide an epoch. What Accelerate deals out is read as by one group."""
        order = dataset.order_options(self._options, span.seed)
        order.batch, order.epoch, order.tail = job.batch, epoch, dataset._TAILS[self._tail]
        order.group = job.dealt or self._options.get("group") or 1
        return order

    def _unseen(self, job: Job, span: Span, batch: Batch) -> Batch:
        """The batch, without the samples that a loaded state has had."""
        epoch, seen = span.seen or (None, 0)
        step, item = divmod(batch.step, job.items)
        if (batch.epoch, step) != (epoch, seen // job.batch):
            return batch
        order = self._order(job, span, batch.epoch)
        order.index = os.fsencode(self._options["index"]) if self._options.get("index") else None
        order.is_unchecked = not self._options.get("check", True)
        share = (item, job.items) if job.dealt else \
            (job.rank // order.group, job.ranks // order.group)
        return Batch(batch.epoch, batch.step, batch.steps,
                     dataset.rest_of_step(self._path, order, span, seen, share, job.dealt or 1))

    def _item(self, job: Job, span: Span, batch: Batch) -> Any:
        batch = self._unseen(job, span, batch)
        try:
            return self._collate(batch) if self._decode is None else self._decode(batch)
        except Exception as error:
            if len(batch) > 0:
                raise
            raise ValueError(f"batch={self._options.get('batch')} leaves this rank "
                             "without a sample: it must be at least the number of "
                             "ranks") from error

    def _job(self) -> Job:
        if self._handed is not None and self._handed[0] == rank_pid():
            if isinstance(self._handed[1], Error):
                raise self._handed[1]
            _versions.handed = self._address
            return self._handed[1]
        rank, ranks, _ = self._given or _ranks.find()
        batch = dataset.batch_of(self._options.get("batch"), self._options.get("batch_size"),
                                 ranks, self._options.get("group"))
        if not _frameworks.is_distributed_by_caller():
            trainer = _frameworks.trainer(self)
            return Job(rank, ranks, batch, ahead=trainer.ahead if trainer else 0, trainer=trainer,
                       restoring=_frameworks.restoring())
        if batch % ranks != 0:
            raise ValueError(f"batch={batch}: Accelerate needs a multiple of its {ranks} ranks")
        loader, is_first_alone = _frameworks.prepared_loader()
        items = 1 if getattr(loader, "split_batches", False) else ranks
        # It asks for the state before it reads the last item of the next step.
        return Job(0, 1, batch // ranks * items, ranks, items, (items - 1) * is_first_alone,
                   restoring=_frameworks.restoring())

    @property
    def batch(self) -> int:
        """Samples a step, of all ranks."""
        if self._options.get("batch") and not _frameworks.is_distributed_by_caller():
            return self._options["batch"]  # also before ranks are known
        return self._job().batch

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
        """The label of each class, by its name."""
        return _alone.Samples(self._path, self._options.get("index")).type.class_to_idx

    @functools.cached_property
    def classes(self) -> list[str]:
        """Names of the classes: sample.label is a place in it."""
        return list(self.class_to_idx)

    def _read_identity(self) -> dataset.Identity:
        return dataset.identify(self._path, self._options)

    def _identity(self, anew: bool = False) -> dataset.Identity:
        if self._known is None or anew:
            self._known = self._read_identity()
        return self._known

    def _steps(self, batch: int, items: int = 1, samples: int | None = None) -> int:
        return items * dataset.steps_of(samples or self._identity().samples, batch,
                                        self._tail == "drop")

    @property
    def steps(self) -> int:
        """Steps of an epoch."""
        items = self._job().items if _frameworks.is_distributed_by_caller() else 1
        return self._steps(self.batch, items)

    def __len__(self) -> int:
        """Steps of an iteration."""
        if self._epochs is None:
            raise TypeError("epochs=None: it has no end")
        return self.steps * self._epochs

    @contextlib.contextmanager
    def _cursor(self) -> Iterator[Cursor]:
        with self._shared.locked() as record:
            yield Cursor(record, self._epochs)

    def set_epoch(self, epoch: int) -> None:
        """Where the next iteration begins. A state that was loaded counts if it is of that
        iteration; after its last step, the iteration is empty."""
        epoch = dataset.count(epoch, "epoch")
        if self._own_turn() or (self._resumed and self._resumed.end == epoch + (self._epochs or 0)):
            self._asked = epoch
            return
        with self._cursor() as cursor:
            if _frameworks.is_accelerate_iterating():
                loader, is_first_alone = _frameworks.prepared_loader()
                is_idle = is_first_alone and (self._given or _ranks.find())[0] > 0
                self._idle = weakref.ref(loader) if is_idle else None
                if is_idle:
                    cursor.follow_accelerate(epoch)
                return
            before = cursor.record["begin"][0]
            cursor.set_epoch(epoch)
            if cursor.record["begin"][0] != before:
                self._latest, self._running = None, []
            if torch.utils.data.get_worker_info() is None:
                cursor.record.update(workers=None, moves=cursor.record["moves"] + 1)

    def _state(self, span: Span, *without: str) -> dict[str, Any]:
        return _states.fit(span.state(*without))

    def _worker_state(self, worker: Any) -> dict[str, Any] | None:
        start = _frameworks.worker_start()
        if start is not None and start is not self._start:  # a wrapper has not called iter() yet
            self._joined = self._join(worker)
        if self._position is None:
            return None
        span = self._position._replace(step=self._position.step - self._ahead)
        state = self._state(span)
        return state if self._tail == "drop" else _states.with_steps(state, span.steps)

    def _check_workers(self, workers: dict[str, Any]) -> None:
        count = math.inf if workers["is_held_back"] else Span(*workers["span"]).left
        if not workers["is_done"] or _frameworks.has_items_left(workers["key"][0], self, count):
            raise Error(-errno.EINVAL, (
                f"{self._path}: the dataset does not see how far a DataLoader's workers are, so "
                "it has no state until their iteration ends or set_epoch() is called: give the "
                "dataset workers=N instead, or take the state of torchdata's StatefulDataLoader"))

    def state_dict(self) -> dict[str, Any]:
        """Where the job is: behind the last item that was given, on all ranks. In a
        DataLoader's worker: where that worker is."""
        worker = torch.utils.data.get_worker_info()
        if worker is not None and (state := self._worker_state(worker)) is not None:
            return state
        is_template = _frameworks.stored_keys() is not None  # a load wants only its keys
        if self._idle and not is_template and not _frameworks.is_accelerate_iterating():
            raise Error(-errno.EINVAL, (
                f"{self._path}: Accelerate reads on the first rank alone: ask only that rank for "
                "the state, or leave the DataLoader out of prepare()"))
        with self._shared.locked() as record:
            pass
        if record["workers"] and not is_template:
            self._check_workers(record["workers"])
        elif self._latest is not None:
            return self._state(self._latest.span.after(self._latest.given()).position(), "end")
        epoch, step, batch = record["begin"]
        batch = batch or self.batch
        return self._state(Span(epoch, step, None, batch, record["seed"], *self._identity(),
                                self._steps(batch), record["sources"]), "end")

    def _accept(self, state: Mapping[str, Any], is_within: bool) -> str | None:
        """Refuse a state within an epoch of other data. Returns the state's Span.sources."""
        if is_within:
            dataset.check_same(self._path, state, self._identity(anew=True))
        return None

    def _go_on(self, span: Span, begin: tuple[int, int, int], sources: str | None) -> str | None:
        """Span.sources for a span that follows a position: (epoch, step, batch) and sources."""
        return None

    def _turn_of(self, worker: Any, job: Job, is_resumed: bool) -> int:
        """How many workers give an item before this one."""
        first = job.restoring.first_worker if is_resumed and job.restoring else 0
        return (worker.id - first) % worker.num_workers

    def _resume_worker(self, state: Mapping[str, Any]) -> Span:
        now, job = self._identity(anew=True), self._job()
        batch, samples = state["batch"] * job.items, state.get("samples") or now.samples
        steps = self._steps(batch, job.items, samples)
        unnoted = steps if self._options.get("tail") else samples // batch * job.items
        turn = self._turn_of(torch.utils.data.get_worker_info(), job, True)
        fields: dict[str, Any] = {**now._asdict(), **_states.in_steps(state, steps, unnoted, turn),
                                  "steps": steps, "sources": None}
        span = Span(**fields)
        is_over = span.left <= 0 or bool(job.restoring and job.restoring.is_finished)
        return span._replace(sources=self._accept(state, span.step > 0 and not is_over))

    def load_state_dict(self, state: Mapping[str, Any]) -> None:
        """The next iteration goes on from there, to where it would have ended. Where
        a step has another number of samples now, the first may be incomplete, and follows
        `tail`. A state within an epoch is refused if the index or the shuffle has changed."""
        if "epoch" not in state:
            raise KeyError("no 'epoch': this is not a dataset's state; load a StatefulDataLoader's "
                           "state into a StatefulDataLoader")
        if "end" in state and torch.utils.data.get_worker_info() is None:
            raise ValueError("this is the state of one worker: load it into a "
                             "StatefulDataLoader with as many workers as it had")
        if "end" in state:
            self._resumed = self._resume_worker(state)
            return
        position: dict[str, Any] = {name: dataset.count(state[name], name)
                                    for name in ("epoch", "step", "batch", "seed")}
        position["sources"] = self._accept(state, position["step"] > 0)
        # Among several datasets, one between two epochs may have ended or not yet begun.
        restoring, others = _frameworks.restoring(), _frameworks.restored_with(self)
        for other in others:
            with other._shared.locked() as record:
                record["is_empty"] &= record["asked"] is not None
        with self._cursor() as cursor:
            cursor.load(position, restoring and restoring._replace(is_of_one=not others))
            cursor.record["workers"] = None
        self._latest, self._running = None, []

    def close(self) -> None:
        """End an iteration that was left early. Collective."""
        data, self._data = self._data, None
        if data is not None:
            data.close()

    def _first_step(self, job: Job, epoch: int, step: int, batch: int) -> tuple[int, int, int]:
        """The cursor's position in this job's steps, as of dataset.resume()."""
        steps = self._steps(job.batch)
        if batch:
            return dataset.resume({"epoch": epoch, "step": step, "batch": batch}, job.batch,
                                  self._identity().samples, self._tail == "drop")
        if step >= max(steps, 1):
            raise Error(-errno.EINVAL, f"step {step}: an epoch has {steps}")
        return epoch, step, 0

    def _load_for_trainer(self, trainer: _frameworks.Trainer, cursor: Cursor) -> None:
        """Take the position from a state that Lightning has not loaded."""
        state, record = trainer.unloaded, cursor.record
        if state is None or record["is_loaded"] or record["is_set"] or record["lead"] is not None:
            return
        if not state:
            raise Error(-errno.EINVAL, (
                f"{self._path}: the StatefulDataLoader has no state of this dataset alone, and "
                "Lightning may resume it at another epoch: let the wrapper pass state_dict() and "
                "load_state_dict() on, and give the Trainer max_steps; or call set_epoch() on the "
                "dataset before each epoch"))
        if trainer.is_in_step:
            raise Error(-errno.EINVAL, (
                f"{self._path}: Lightning would begin epoch {trainer.epoch} anew, and repeat its "
                "samples: give the Trainer max_steps"))
        steps = self._steps(state["batch"], samples=state.get("samples"))
        more, step = divmod(state["step"], max(steps, 1))
        epoch = state["epoch"] + more
        cursor.load({"epoch": epoch, "step": step, "batch": state["batch"], "seed": record["seed"],
                     "sources": self._accept(state, False)}, None)
        record["is_restored"] = True

    def _next_span(self, job: Job, cursor: Cursor) -> Span:
        if job.trainer is not None:
            self._load_for_trainer(job.trainer, cursor)
        if self._idle and self._idle() is not None and _frameworks.has_given_last(self._idle()):
            cursor.catch_up()
        record, identity = cursor.record, self._identity(anew=True)
        was_epoch, was_step, batch = record["begin"]
        epoch, step, seen = self._first_step(job, *record["begin"])
        span = Span(epoch, step * job.items, None, job.batch // job.items, record["seed"],
                    *identity, self._steps(job.batch, job.items), None)
        sources = self._go_on(span, (was_epoch, was_step, batch or job.batch), record["sources"])
        if sources is not None:  # they count in this job's steps
            record.update(begin=(epoch, step, job.batch * (step > 0)), sources=sources)
        is_prepared = _frameworks.prepared_loader()[0] is not None
        if job.trainer is not None:
            epoch, step = cursor.follow(job.trainer, epoch, step, span.steps)
            seen *= epoch == was_epoch
            if (step > 0 or seen > 0) and batch not in (0, job.batch):
                raise Error(-errno.EINVAL, (
                    f"{self._path}: steps had {batch} samples and have {job.batch} now, but "
                    f"Lightning counts on by steps: give batch={batch} instead of batch_size"))
        elif epoch > was_epoch and epoch == cursor.end_of(was_epoch) and \
                (record["asked"] is not None or not is_prepared):
            record.update(begin=(epoch, 0, 0), is_empty=True)  # only a dropped tail was left
        if record["is_empty"] and is_prepared:
            raise Error(-errno.EINVAL, (
                f"{self._path}: the state is behind the last step of epoch {epoch - 1}, and "
                f"Accelerate takes no empty iteration: count on from epoch {epoch}"))
        end = epoch if record["is_empty"] else cursor.end_of(epoch)
        record.update(is_loaded=False, is_empty=False, asked=None)
        return span._replace(epoch=epoch, step=step * job.items, end=end, sources=sources,
                             seen=(epoch, seen) if seen and sources is None else None)

    def _open(self, span: Span, **options: Any) -> dataset.Dataset:
        options = {**self._options, "batch": span.batch, "batch_size": 0, "seed": span.seed,
                   "epoch": span.epoch, "step": span.step, "_team": self._team,
                   "epochs": span.end and span.end - span.epoch, **options}
        data = dataset.Dataset(self._path, **options)
        is_replaced = data._identity != (span.samples, span.order)
        if data._is_collective:
            is_replaced = _ranks.communicator(data._comm).allreduce(int(is_replaced)) > 0
        if is_replaced:
            data.close()
            raise dataset.replaced(self._path)
        return data

    def _walk(self, reader: Any, job: Job, span: Span, stride: int) -> Iterator[Batch]:
        depth = 0 if stride else self._options.get("depth") or 2
        steps = _alone.walk(reader, span.epoch, span.step, span.end and span.end - span.epoch,
                            depth, stride=stride or 1)
        reading = _versions.Reading(self._team, job.rank, job.dealt or job.ranks,
                                    range(span.step, span.steps, stride or 1),
                                    self._order(job, span, span.epoch))
        for epoch, step, samples in _versions.guard(steps, reader.opened, reading):
            yield Batch(epoch, step, span.steps, samples)

    def _batches(self, job: Job, span: Span, stride: int = 0) -> Iterator[Batch]:
        """This rank's steps, or a worker's every `stride`-th, read by this process alone."""
        if span.left <= 0 < span.steps:
            return
        if job.dealt > 1:
            reader = _dealt.Reader(self._path, span, job, self._options)
            yield from self._walk(reader, job, span, stride)
            return
        with self._open(span, step=0, _part=(*job[:2], span.step, stride)) as data:
            yield from data

    def _restore_workers(self, job: Job, resumed: Span, cursor: Cursor) -> bool:
        """Load the workers' common position, whose next step `resumed` begins with. Returns
        whether the next iteration is the rest of theirs."""
        at = resumed.after(0) if resumed.left > 0 else \
            resumed._replace(epoch=resumed.end or 0, step=0)
        cursor.load(at._asdict(), job.restoring and job.restoring._replace(has_given=False))
        if resumed.left <= 0 and cursor.record["asked"] is None:
            cursor.record["is_empty"] = True
        return cursor.record["is_loaded"]

    def _is_within_repeats(self, job: Job, resumed: Span, cursor: Cursor) -> bool:
        """Is a worker's state of a repeat, and the program still in that loader's iteration?"""
        end, asked = resumed.end or 0, cursor.record["asked"]
        asked = resumed.epoch if asked is None else asked
        return asked < end and end - min(asked, resumed.epoch) > (self._epochs or 0) and \
            (job.trainer is None or job.trainer.is_within)

    def _begin_workers(self, job: Job, resumed: Span | None, cursor: Cursor) -> dict[str, Any]:
        """The record of the workers' iteration, by the first of them."""
        is_loaded = resumed is not None and self._restore_workers(job, resumed, cursor)
        begin = cursor.record["begin"]
        is_repeat = resumed is not None and self._is_within_repeats(job, resumed, cursor)
        span = self._next_span(job, cursor)
        is_rest = is_loaded and resumed is not None and (is_repeat or span.end == resumed.end) and \
            (span.epoch, span.step // job.items) == (begin[0], begin[1] // job.items)
        return {"joined": [], "epochs": [], "is_done": False, "moves": cursor.record["moves"],
                "span": span, "is_rest": is_rest, "is_held_back": job.ahead > 0 or job.dealt > 0}

    def _join(self, worker: Any) -> Iterator[Any]:
        """A worker's items of the iteration that the loader is beginning."""
        job, resumed, self._resumed = self._job(), self._resumed, None
        if self._position is not None:  # one that persists sees the callers of its first iteration
            job = job._replace(restoring=None)
        if self._iterations > 0:
            job = job._replace(trainer=job.trainer and job.trainer._replace(
                epoch=job.trainer.epoch + self._iterations, is_within=False, is_spent=False))
        self._start, self._ahead = _frameworks.worker_start(), job.ahead
        turn = self._turn_of(worker, job, resumed is not None)
        if resumed is not None and job.restoring and job.restoring.is_finished:
            with self._cursor() as cursor:  # the loader drops these workers' items
                cursor.load(resumed._replace(epoch=resumed.end or 0, step=0)._asdict(),
                            job.restoring)
                cursor.record["workers"] = None
            self._position = resumed
            return iter(())
        if resumed is None and worker.id == 0:
            self._check_stateless(job)
        if resumed is not None and resumed.left > 0 and resumed.batch * job.items != job.batch:
            raise ValueError(f"steps had {resumed.batch * job.items} samples and have {job.batch} "
                             "now: a DataLoader's workers go on only with "
                             f"batch={resumed.batch * job.items}")
        has_given = resumed is not None and resumed.step > worker.id
        key = [worker.seed - worker.id, worker.num_workers, self._iterations]
        with self._cursor() as cursor:
            own = cursor.record["workers"]
            if not own or own["key"] != key or worker.id in own["joined"]:
                common = resumed and resumed._replace(step=max(resumed.step - turn, 0))
                own = cursor.record["workers"] = {"key": key,
                                                  **self._begin_workers(job, common, cursor)}
            own["joined"].append(worker.id)
            own["epochs"] += [resumed.epoch] if resumed and has_given and own["is_rest"] else []
        self._iterations += 1
        span = Span(*own["span"])
        # Each goes on from its own step, for a wrapper may take unevenly from them.
        if own["is_rest"] and resumed is not None and resumed.step >= (turn if job.ahead else 0):
            span = resumed._replace(sources=span.sources) if resumed.left <= 0 else \
                span._replace(epoch=resumed.epoch, step=resumed.step, end=resumed.end)
        else:
            span = span._replace(step=span.step + turn)
        if Span(*own["span"]).left <= 0 and span.left <= 0:
            self._finish(span, own["moves"])
        return self._pass(worker, _Turn(_frameworks.fetcher(), job, own["moves"], span, has_given))

    def _own_turn(self) -> _Turn | None:
        """That of this worker, if it has joined the loader's present iteration."""
        turn = self._turn
        is_own = turn and turn.fetcher is not None and turn.fetcher is _frameworks.fetcher()
        return turn if is_own and self._resumed is None else None

    def _repeat(self, worker: Any, turn: _Turn, asked: int | None, is_first: bool) -> Span:
        """A worker's next pass in the same iteration of its loader; or its first, if that is
        not of the epoch at which it has joined."""
        last: Any = self._position
        if asked is None and last.left > 0:  # a pass that was left early does not count
            return turn.span
        record = Cursor.new_record(last.end if asked is None else asked, 0, last.seed)
        span = self._next_span(turn.job._replace(trainer=None),
                               Cursor({**record, "sources": last.sources}, self._epochs))
        with self._shared.locked() as shared:
            # Workers that count from different epochs have no stride in common.
            is_apart = shared["workers"] and len(set(shared["workers"]["epochs"])) > 1
        if is_first or is_apart or last.left > 0 or span.epoch != last.end or \
                (span.batch, span.samples, span.order) != (last.batch, last.samples, last.order):
            return span._replace(step=worker.id)
        return last._replace(end=span.end)

    def _pass(self, worker: Any, turn: _Turn) -> Iterator[Any]:
        self._turn, self._position, self._asked = turn, turn.span, None
        return self._iterate_worker(worker.num_workers, turn.job, turn.moves, turn.span)

    def _finish(self, span: Span, moves: int | None = None) -> None:
        """The next iteration begins behind this one, unless the rank has moved on."""
        with self._cursor() as cursor:
            workers = cursor.record["workers"]
            is_further = workers and workers["moves"] == moves and \
                cursor.record["begin"][0] < (span.end or 0)
            if moves not in (None, cursor.record["moves"]) and not is_further:
                return
            if workers:
                workers["is_done"] = True
            cursor.move(span.end or 0)

    def _iterate_worker(self, stride: int, job: Job, moves: int, span: Span) -> Iterator[Any]:
        for item in map(functools.partial(self._item, job, span), self._batches(job, span, stride)):
            self._position = span = span._replace(step=span.step + stride)
            if span.left <= 0:
                self._finish(span, moves)
            yield item

    def _peek(self, job: Job, span: Span) -> list[Batch]:
        """The first batch, if this rank can read it without the others."""
        try:
            return [] if self._options.get("weight") is not None else \
                list(itertools.islice(self._batches(job, span, 1), 1))
        except Error:  # only MPI can; a real fault comes again there
            return []

    def _rank_batches(self, job: Job, span: Span) -> Iterator[Batch]:
        """One loader is open at a time, because all ranks must close it together. A peek
        leaves it open; an iteration whose loader was closed opens another."""
        if job.dealt > 1:
            yield from self._batches(job, span)
            return
        if self._data is not None and self._data._is_collective:
            for batch in self._peek(job, span):
                span = span.after(1)
                yield batch
        has_lost_comm = self._given is not None and self._options["comm"] is None
        data = None
        # A span without steps is opened too: that says why it has none.
        while span.left > 0 or span.steps == 0:
            if data is None or data is not self._data:
                self.close()
                # Not by `with`: a rank that leaves alone must not wait for the others.
                self._data = data = self._open(
                    span, _part=job[:2] if job.dealt or has_lost_comm else None)
            span = span.after(1)
            yield next(data)
        if data is self._data:
            self.close()

    def _items(self, job: Job, span: Span) -> Iterator[Any]:
        if self._workers:  # without a generator, the DataLoader would draw from the program's
            return iter(torch.utils.data.DataLoader(
                _Steps(self, job, span), batch_size=None, num_workers=self._workers,
                generator=torch.Generator()))
        return map(functools.partial(self._item, job, span), self._rank_batches(job, span))

    def _check_stateless(self, job: Job) -> None:
        """A StatefulDataLoader without a state of the dataset skips as many items as it has
        counted. It knows no epoch, and after one such resume it may count too many."""
        if job.restoring and job.restoring.has_given:
            raise Error(-errno.EINVAL, (
                f"{self._path}: the StatefulDataLoader has no state of this dataset, and would "
                "resume at another step or epoch: let the wrapper pass state_dict() and "
                "load_state_dict() on, or save the dataset's own state. To go on from this "
                "checkpoint, leave the loader's state out, and name the epoch by set_epoch()"))

    def _iterate(self) -> Iterator[Any]:
        job, (loader, _) = self._job(), _frameworks.prepared_loader()
        with self._cursor() as cursor:
            if not cursor.record["is_loaded"]:
                self._check_stateless(job)
            cursor.record["workers"] = None
            span = self._next_span(job, cursor)
        self._latest = own = _Iteration(span, job, loader)
        self._idle = None
        del loader  # it holds this generator
        self._running.append(own)
        try:
            for item in self._items(job, span):
                own.made += 1
                self._latest = own
                if own.made == span.left:
                    self._finish(span)
                yield item
            own.is_exhausted = True
        finally:
            self._running = [other for other in self._running if other is not own]
            if self._running and self._latest is own and own.is_peek():
                self._latest = self._running[-1]

    def __iter__(self) -> Iterator[Any]:
        worker = torch.utils.data.get_worker_info()
        if (worker is None or worker.id == 0) and _frameworks.is_batched_by_caller():
            warnings.warn(f"{self._path}: the dataset makes batches, and the DataLoader stacks "
                          "them in one more dimension: give the DataLoader batch_size=None, and "
                          "the dataset the batch_size")
        if worker is None:
            return self._iterate()
        joined, self._joined, asked, self._asked = self._joined, None, self._asked, None
        turn = self._own_turn()
        if joined is not None and _frameworks.worker_start() is None and \
                (turn is None or turn.has_given or asked in (None, turn.span.epoch)):
            return joined
        if turn is None:
            return self._join(worker)
        span = self._repeat(worker, turn, asked, joined is not None)
        return self._pass(worker, turn._replace(span=span))
