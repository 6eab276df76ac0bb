# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch.IterableDataset: which steps an iteration has, in a rank and its workers.

A rank and the workers of its DataLoader share a state:

    begin      (epoch, step, batch) of the next iteration; batch 0: whatever it is then
    first      the epoch from which iterations of `epochs` epochs are counted
    seed
    is_set     the program calls set_epoch(): Lightning's epoch does not count
    lead       epochs that the dataset was ahead of Lightning's when they first met
    counted    Accelerate's own count of its latest iteration, and the epoch behind that
    is_loaded  `begin` is of a state, and no iteration has begun there
    moves      how often `begin` was moved
    workers    the workers' latest iteration: its key, who has joined, its span, is_done

The first worker to begin an iteration takes its span from `begin`, and the others take
the same, however late they come. Whoever makes its last item moves `begin` on before it
gives the item away: a caller that knows the length asks for no more.

An iteration may begin while another is under way, as next(iter(loader)) does. The older one
goes on afterwards, and is the one that state_dict() tells of.
"""
from __future__ import annotations

import errno
import functools
import itertools
import multiprocessing.context
import os
import warnings
import weakref
from typing import Any, Callable, Iterator, Mapping, NamedTuple

import torch.utils.data

from capstan import _alone, _frameworks, _mpi, _ranks, dataset
from capstan._lib import Error
from capstan._shared_state import SharedState, rank_pid
from capstan.dataset import Batch, Sample


class _Job(NamedTuple):
    """What a rank knows when an iteration begins, and a spawned worker does not."""
    rank: int
    ranks: int
    batch: int
    is_whole: bool  # the caller deals batches out to the ranks
    trainer_epoch: int | None


class _Span(NamedTuple):
    """The steps of an iteration."""
    epoch: int
    step: int  # from that epoch's beginning; a worker's may lie beyond its end
    end: int | None  # the first epoch that is not in it
    batch: int
    seed: int
    samples: int  # and order: dataset.Identity
    order: int


class _Iteration:
    """How far an iteration in the rank's own process is."""

    def __init__(self, span: _Span, ahead: int, loader: Any):
        self.span, self.made = span, 0
        self._ahead = ahead  # items of one step of Accelerate's loader, which holds one back
        self._loader = weakref.ref(loader) if ahead else None
        self.is_exhausted = False

    def given(self) -> int:
        """The items that the program has got."""
        if self._loader is None:
            return self.made
        if self.is_exhausted and (self._loader() is None or
                                  _frameworks.has_given_last(self._loader())):
            return self.made
        if _frameworks.is_accelerate_iterating():  # it asks before it reads ahead
            return self.made - self.made % self._ahead
        return max((self.made - 1) // self._ahead, 0) * self._ahead


class _Steps(torch.utils.data.IterableDataset):
    """A span, for the dataset's own workers."""

    def __init__(self, data: IterableDataset, job: _Job, span: _Span):
        self._data, self._job, self._span = data, job, span

    def __iter__(self) -> Iterator[Any]:
        worker: Any = torch.utils.data.get_worker_info()
        span = self._span._replace(step=self._span.step + worker.id)
        return self._data._every(worker.num_workers, self._job, span)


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
    StatefulDataLoader for the state, not the dataset.

    All ranks have the same number of steps, and a sample in each, as
    DistributedDataParallel needs it: tail="short" is "each" here. Samples that come
    once more for that have `is_padding`."""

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
        self._epochs = options.pop("epochs", 1)
        if self._epochs == 0:
            raise ValueError(dataset.NO_EPOCHS)
        epoch, step, seed = (dataset.count(options.pop(name, 0), name)
                             for name in ("epoch", "step", "seed"))
        self._shared = SharedState({"begin": (epoch, step, 0), "first": epoch, "seed": seed,
                                    "is_set": False, "lead": None, "counted": None,
                                    "is_loaded": False, "moves": 0, "workers": None})
        self._known: dataset.Identity | None = None  # when the last iteration began
        self._data: dataset.Dataset | None = None
        self._latest: _Iteration | None = None  # that has made an item
        self._running: list[_Iteration] = []
        self._idle: Any = None  # a weak reference to the loader that another rank reads for
        self._position: _Span | None = None  # of a worker: behind its last item
        # Of a worker: its rank's pid and job, if spawned; a state to go on from.
        self._handed: tuple[int, _Job | Error] | None = None
        self._resumed: _Span | None = None
        self._iterations = 0

    def __getstate__(self) -> dict[str, Any]:
        state: dict[str, Any] = {**self.__dict__, "_data": None, "_latest": None, "_running": [],
                                 "_idle": None}
        if multiprocessing.context.get_spawning_popen() is not None:
            _mpi.keep_from_children()
            state["_options"] = {**self._options, "comm": None, "info": None}
            try:
                state["_handed"] = os.getpid(), self._job()
            except Error as error:  # none, if the child is to be a rank
                state["_handed"] = os.getpid(), error
        return state

    @staticmethod
    def tensors(batch: Batch) -> list[torch.Tensor]:
        return [torch.from_numpy(sample.array) for sample in batch]

    def _collate(self, batch: Batch) -> Any:
        if self._transform is None and self._collate_fn is None:
            return self.tensors(batch)
        items = [sample if self._transform is None else self._transform(sample)
                 for sample in batch]
        return (self._collate_fn or torch.utils.data.default_collate)(items)

    def _item(self, batch: Batch) -> Any:
        try:
            return self._collate(batch) if self._decode is None else self._decode(batch)
        except Exception as error:
            if len(batch) > 0:
                raise
            raise ValueError(f"batch={self._options.get('batch')} leaves this rank "
                             "without a sample: it must be at least the number of "
                             "ranks") from error

    def _job(self) -> _Job:
        if self._handed is not None and self._handed[0] == rank_pid():
            if isinstance(self._handed[1], Error):
                raise self._handed[1]
            return self._handed[1]
        rank, ranks, _ = self._given or _ranks.find()
        batch = dataset.batch_of(self._options.get("batch"), self._options.get("batch_size"),
                                 ranks, self._options.get("group"))
        if not _frameworks.is_distributed_by_caller():
            return _Job(rank, ranks, batch, False, _frameworks.training_epoch())
        if batch % ranks != 0:
            raise ValueError(f"batch={batch}: Accelerate needs a multiple of its {ranks} ranks")
        # An epoch's order is the same for any batch: these are the ranks' shares in turn.
        return _Job(0, 1, batch // ranks, True, None)

    @property
    def batch(self) -> int:
        """Samples a step, of all ranks."""
        if self._options.get("batch") and not _frameworks.is_distributed_by_caller():
            return self._options["batch"]  # also before ranks are known
        return self._job().batch

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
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

    def _steps(self, batch: int, samples: int | None = None) -> int:
        return dataset.steps_of(self._identity().samples if samples is None else samples, batch,
                                (self._options.get("tail") or "drop") == "drop")

    @property
    def steps(self) -> int:
        """Steps of an epoch."""
        return self._steps(self.batch)

    def __len__(self) -> int:
        """Steps of an iteration."""
        if self._epochs is None:
            raise TypeError("epochs=None: it has no end")
        return self.steps * self._epochs

    def _move(self, shared: dict[str, Any], begin: tuple[int, ...]) -> None:
        shared.update(begin=begin, moves=shared["moves"] + 1)

    def _end_of(self, epoch: int, shared: dict[str, Any]) -> int | None:
        return self._epochs and epoch + self._epochs - (epoch - shared["first"]) % self._epochs

    def _follow_accelerate(self, count: int, shared: dict[str, Any]) -> None:
        """Accelerate counts the iterations of one DataLoader from 0, whatever state was
        loaded. Its count says only that one has ended, which ranks that do not read miss."""
        last, _ = shared["counted"] or (None, None)
        if count - 1 == last:
            self._catch_up(shared)
        if count != last:
            shared["counted"] = count, self._end_of(shared["begin"][0], shared)
        loader, is_first_alone = _frameworks.prepared_loader()
        is_idle = is_first_alone and (self._given or _ranks.find())[0] > 0
        self._idle = weakref.ref(loader) if is_idle else None

    def _catch_up(self, shared: dict[str, Any]) -> None:
        """Accelerate's latest iteration has ended."""
        _, end = shared["counted"] or (None, None)
        if end is not None and shared["begin"][0] < end:
            self._move(shared, (end, 0, 0))

    def set_epoch(self, epoch: int) -> None:
        """Where the next iteration begins."""
        epoch = dataset.count(epoch, "epoch")
        with self._shared.locked() as shared:
            if _frameworks.is_accelerate_iterating():
                self._follow_accelerate(epoch, shared)
                return
            begin = shared["begin"]
            if shared["is_loaded"] and epoch < begin[0]:
                warnings.warn(f"set_epoch({epoch}) discards the state that was loaded, at epoch "
                              f"{begin[0]}, step {begin[1]}: count on from that epoch",
                              stacklevel=2)
            if epoch != begin[0]:  # else it may have a step, too
                begin, self._latest, self._running = (epoch, 0, 0), None, []
            shared.update(begin=begin, first=epoch, is_set=True, counted=None, is_loaded=False)
            if torch.utils.data.get_worker_info() is None:
                shared.update(workers=None, moves=shared["moves"] + 1)

    def state_dict(self) -> dict[str, Any]:
        """Where the job is: behind the last item that was given, on all ranks. In a
        DataLoader's worker: where that worker is."""
        if torch.utils.data.get_worker_info() is not None and self._position is not None:
            return dataset.fit_state(self._position._asdict())
        if self._idle and not _frameworks.is_accelerate_iterating():
            warnings.warn("Accelerate reads on the first rank alone: save that rank's state, or "
                          "leave the DataLoader out of prepare()", RuntimeWarning, stacklevel=2)
        with self._shared.locked() as shared:
            if shared["workers"] and not shared["workers"]["is_done"]:
                warnings.warn(
                    "the dataset does not see how far a DataLoader's workers are, so this "
                    "state repeats the iteration: give the dataset workers=N instead, or "
                    "take the state of torchdata's StatefulDataLoader",
                    RuntimeWarning, stacklevel=2)
            (epoch, step, batch), identity = shared["begin"], self._identity()
            if self._latest is not None and not shared["workers"]:
                span = self._after(self._latest.span, self._latest.given())
                epoch, step, batch = span.epoch, span.step, span.batch
                identity = dataset.Identity(span.samples, span.order)
            return dataset.fit_state({"epoch": epoch, "step": step, "batch": batch or self.batch,
                                      "seed": shared["seed"], **identity._asdict()})

    def _resume_worker(self, state: Mapping[str, Any]) -> _Span:
        now = self._identity(anew=True)
        span = _Span(**{**now._asdict(), **state})
        if self._left(span) > 0 and span.step > 0:
            dataset.check_same(self._path, state, now)
        return span if self._left(span) <= 0 else span._replace(**now._asdict())

    def load_state_dict(self, state: Mapping[str, Any]) -> None:
        """The next iteration goes on from there, to where it would have ended. Where
        a step has another number of samples now, the first may have some that were
        seen. A state within an epoch is refused if the index or the shuffle has changed."""
        if "epoch" not in state:
            raise KeyError("no 'epoch': this is not a dataset's state; load a StatefulDataLoader's "
                           "state into a StatefulDataLoader")
        epoch, step, batch, seed = (dataset.count(state[name], name)
                                    for name in ("epoch", "step", "batch", "seed"))
        if "end" in state and torch.utils.data.get_worker_info() is None:
            raise ValueError("this is the state of one worker: load it into a "
                             "StatefulDataLoader with as many workers as it had")
        if "end" in state:
            self._resumed = self._resume_worker(state)
        elif step > 0:
            dataset.check_same(self._path, state, self._identity(anew=True))
        with self._shared.locked() as shared:
            shared["seed"] = seed
            if "end" not in state:
                self._move(shared, (epoch, step, batch))
                shared.update(lead=None, counted=None, is_loaded=True, workers=None)
                self._latest, self._running = None, []

    def close(self) -> None:
        """End an iteration that was left early. Collective."""
        data, self._data = self._data, None
        if data is not None:
            data.close()

    def _trainer_epoch(self, job: _Job, shared: dict[str, Any]) -> int | None:
        """Lightning may leave epochs early, begin one twice, resume without a state, or
        make the dataset anew. Workers that persist have seen only its first epoch."""
        if job.trainer_epoch is None or shared["is_set"]:
            return None
        return (job.trainer_epoch + self._iterations) * (self._epochs or 1)

    def _next_span(self, job: _Job, shared: dict[str, Any]) -> _Span:
        if self._idle and self._idle() is not None and _frameworks.has_given_last(self._idle()):
            self._catch_up(shared)
        (epoch, step, batch), identity = shared["begin"], self._identity(anew=True)
        shared["is_loaded"] = False
        if self._options.get("tail") is None and job.rank == 0:
            dataset.warn_of_tail(self._path, identity.samples, job.batch)
        if batch:
            epoch, step = dataset.resume({"epoch": epoch, "step": step, "batch": batch},
                                         job.batch, self._steps(job.batch))
        elif step >= max(self._steps(job.batch), 1):
            raise Error(-errno.EINVAL, f"step {step}: an epoch has {self._steps(job.batch)}")
        wanted = self._trainer_epoch(job, shared)
        if wanted is not None:
            lead: int = max(epoch - wanted, 0) if shared["lead"] is None else shared["lead"]
            shared["lead"] = lead
            if epoch != wanted + lead:
                epoch, step = wanted + lead, 0
        if job.trainer_epoch is not None and step > 0 and batch not in (0, job.batch):
            warnings.warn(f"steps had {batch} samples and have {job.batch} now: Lightning "
                          "counts on by steps, and may end this epoch before all samples "
                          f"were seen. Give batch={batch} instead of batch_size")
        return _Span(epoch, step, self._end_of(epoch, shared), job.batch, shared["seed"],
                     *identity)

    def _left(self, span: _Span) -> float:
        """How many steps a span has."""
        if span.end is None:
            return float("inf")
        return (span.end - span.epoch) * self._steps(span.batch, span.samples) - span.step

    def _after(self, span: _Span, steps: int) -> _Span:
        more, step = divmod(span.step + steps, max(self._steps(span.batch, span.samples), 1))
        return span._replace(epoch=span.epoch + more, step=step)

    def _open(self, span: _Span, **options: Any) -> dataset.Dataset:
        options = {**self._options, "batch": span.batch, "batch_size": 0, "seed": span.seed,
                   "epoch": span.epoch, "step": span.step,
                   "tail": self._options.get("tail") or "drop",
                   "epochs": span.end and span.end - span.epoch, **options}
        return dataset.Dataset(self._path, **options)

    def _batches(self, span: _Span, part: tuple[int, ...], stride: int = 0) -> Iterator[Batch]:
        """Every `stride`-th step of (rank, ranks), read by this process alone."""
        with self._open(span, step=0, _part=(*part, span.step, stride)) as data:
            yield from data

    def _every(self, stride: int, job: _Job, span: _Span) -> Iterator[Any]:
        """A worker's items."""
        return map(self._item, self._batches(span, job[:2], stride))

    def _join(self, worker: Any, job: _Job) -> tuple[int, _Span]:
        """The count of moves when the workers' iteration began, and this one's span in it."""
        key = [worker.seed - worker.id, worker.num_workers, self._iterations]
        resumed, self._resumed = self._resumed, None
        with self._shared.locked() as shared:
            if resumed is not None and resumed.epoch < (self._trainer_epoch(job, shared) or 0):
                resumed = None
            own = shared["workers"]
            if not own or own["key"] != key or worker.id in own["joined"]:
                if resumed is not None:
                    shared["begin"] = resumed.epoch, 0, 0
                own = shared["workers"] = {"key": key, "joined": [], "is_done": False,
                                           "moves": shared["moves"],
                                           "span": self._next_span(job, shared)}
            own["joined"].append(worker.id)
        self._iterations += 1
        if resumed is None:
            span = _Span(*own["span"])
            return own["moves"], span._replace(step=span.step + worker.id)
        if self._left(resumed) <= 0:
            self._finish(resumed, own["moves"])
        elif resumed.batch != job.batch:
            raise ValueError(f"steps had {resumed.batch} samples and have {job.batch} now: a "
                             f"DataLoader's workers go on only with batch={resumed.batch}")
        return own["moves"], resumed

    def _finish(self, span: _Span, moves: int | None = None) -> None:
        """The next iteration begins behind this one, unless the rank has moved on."""
        with self._shared.locked() as shared:
            if moves not in (None, shared["moves"]):
                return
            if shared["workers"]:
                shared["workers"]["is_done"] = True
            self._move(shared, (span.end or 0, 0, 0))

    def _iterate_worker(self, stride: int, job: _Job, moves: int, span: _Span) -> Iterator[Any]:
        for item in self._every(stride, job, span):
            self._position = span = span._replace(step=span.step + stride)
            if self._left(span) <= 0:
                self._finish(span, moves)
            yield item

    def _peek(self, job: _Job, span: _Span) -> list[Batch]:
        """The first batch, if this rank can read it without the others."""
        try:
            return [] if self._options.get("weight") is not None else \
                list(itertools.islice(self._batches(span, job[:2], 1), 1))
        except Error:  # only MPI can; a real fault comes again there
            return []

    def _rank_batches(self, job: _Job, span: _Span) -> Iterator[Batch]:
        """One loader is open at a time, because all ranks must close it together. A peek
        leaves it open; an iteration whose loader was closed opens another."""
        if self._data is not None and self._data._is_collective:
            for batch in self._peek(job, span):
                span = self._after(span, 1)
                yield batch
        has_lost_comm = self._given is not None and self._options["comm"] is None
        data = None
        # A span without steps is opened too: that says why it has none.
        while self._left(span) > 0 or self._steps(span.batch, span.samples) == 0:
            if data is None or data is not self._data:
                self.close()
                # Not by `with`: a rank that leaves alone must not wait for the others.
                self._data = data = self._open(
                    span, _part=job[:2] if job.is_whole or has_lost_comm else None)
            span = self._after(span, 1)
            yield next(data)
        if data is self._data:
            self.close()

    def _items(self, job: _Job, span: _Span) -> Iterator[Any]:
        if self._workers:
            return iter(torch.utils.data.DataLoader(_Steps(self, job, span), batch_size=None,
                                                    num_workers=self._workers))
        return map(self._item, self._rank_batches(job, span))

    def _iterate(self) -> Iterator[Any]:
        job, (loader, _) = self._job(), _frameworks.prepared_loader()
        with self._shared.locked() as shared:
            shared["workers"] = None
            span = self._next_span(job, shared)
        ahead = 0 if loader is None else (self._given or _ranks.find())[1] if job.is_whole else 1
        self._latest = own = _Iteration(span, ahead, loader)
        self._idle = None
        del loader  # it holds this generator
        self._running.append(own)
        try:
            for item in self._items(job, span):
                own.made += 1
                self._latest = own
                if own.made == self._left(span):
                    self._finish(span)
                yield item
            own.is_exhausted = True
        finally:
            self._running = [other for other in self._running if other is not own]
            if self._running and self._latest is own and not own.is_exhausted and \
                    own.made <= max(2 * ahead, 1):  # a peek
                self._latest = self._running[-1]

    def __iter__(self) -> Iterator[Any]:
        worker = torch.utils.data.get_worker_info()
        if (worker is None or worker.id == 0) and _frameworks.is_batched_by_caller():
            warnings.warn(f"{self._path}: the dataset makes batches, and the DataLoader stacks "
                          "them in one more dimension: give the DataLoader batch_size=None, and "
                          "the dataset the batch_size")
        if worker is None:
            return self._iterate()
        job = self._job()
        moves, self._position = self._join(worker, job)
        return self._iterate_worker(worker.num_workers, job, moves, self._position)
