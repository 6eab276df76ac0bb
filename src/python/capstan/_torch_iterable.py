# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch.IterableDataset: which steps an iteration has, in a rank and its workers.

A rank and the workers of its DataLoader share a state:

    begin      (epoch, step, batch) of the next iteration; batch 0: whatever it is then
    first      the epoch from which iterations of `epochs` epochs are counted
    seed
    is_set     the program calls set_epoch(): Lightning's epoch does not count
    lead       epochs that the dataset was ahead of Lightning's when they first met
    workers    the workers' latest iteration: its key, who has joined, its span, is_done

The first worker to begin an iteration takes its span from `begin`, and the others take
the same, however late they come. Whoever makes its last item moves `begin` on before it
gives the item away: a caller that knows the length asks for no more.
"""
from __future__ import annotations

import errno
import multiprocessing.context
import os
import warnings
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

    Ranks are looked for when an iteration begins. Each iteration takes the next `epochs`
    epochs. One that is left before its last item, by all ranks, does not count; its
    loader is closed when the next one begins, by close(), or at the program's end. Under
    Lightning's Trainer the epochs follow the trainer's. state_dict() says where the
    job is, for any number of ranks.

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
                                    "is_set": False, "lead": None, "workers": None})
        self._count: int | None = None
        self._data: dataset.Dataset | None = None
        self._position: _Span | None = None  # behind this process's last item
        # Of a worker: its rank's pid and job, if spawned; a state to go on from.
        self._handed: tuple[int, _Job | Error] | None = None
        self._resumed: _Span | None = None
        self._iterations = 0

    def __getstate__(self) -> dict[str, Any]:
        state: dict[str, Any] = {**self.__dict__, "_data": None}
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
        batch = self._options.get("batch") or (self._options.get("batch_size") or 32) * ranks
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

    def _steps(self, batch: int) -> int:
        if self._count is None:
            self._count = _alone.count(self._path, self._options.get("index"))
        return dataset.steps_of(self._count, batch, self._options.get("tail", "drop") == "drop")

    @property
    def steps(self) -> int:
        """Steps of an epoch."""
        return self._steps(self.batch)

    def __len__(self) -> int:
        """Steps of an iteration."""
        if self._epochs is None:
            raise TypeError("epochs=None: it has no end")
        return self.steps * self._epochs

    def set_epoch(self, epoch: int) -> None:
        """Where the next iteration begins."""
        epoch = dataset.count(epoch, "epoch")
        with self._shared.locked() as shared:
            if epoch != shared["begin"][0]:  # else it may have a step, too
                shared["begin"], self._position = (epoch, 0, 0), None
            shared.update(first=epoch, is_set=True)
            if torch.utils.data.get_worker_info() is None:
                shared["workers"] = None

    def state_dict(self) -> dict[str, Any]:
        """Where the job is: behind the last item that was given, on all ranks. In a
        DataLoader's worker: where that worker is."""
        if torch.utils.data.get_worker_info() is not None and self._position is not None:
            return self._position._asdict()
        with self._shared.locked() as shared:
            if shared["workers"] and not shared["workers"]["is_done"]:
                warnings.warn(
                    "the dataset does not see how far a DataLoader's workers are, so this "
                    "state repeats the iteration: give the dataset workers=N instead, or "
                    "take the state of torchdata's StatefulDataLoader",
                    RuntimeWarning, stacklevel=2)
            epoch, step, batch = shared["begin"]
            if self._position is not None and not shared["workers"]:
                epoch, step, _, batch, _ = self._position
            return {"epoch": epoch, "step": step, "batch": batch or self.batch,
                    "seed": shared["seed"]}

    def load_state_dict(self, state: Mapping[str, Any]) -> None:
        """The next iteration goes on from there, to where it would have ended. Where
        a step has another number of samples now, the first may have some that were
        seen."""
        *begin, seed = (dataset.count(state[name], name)
                        for name in ("epoch", "step", "batch", "seed"))
        if "end" in state and torch.utils.data.get_worker_info() is None:
            raise ValueError("this is the state of one worker: load it into a "
                             "StatefulDataLoader with as many workers as it had")
        with self._shared.locked() as shared:
            shared["seed"] = seed
            if "end" in state:
                self._resumed = _Span(**state)
            else:
                shared.update(begin=begin, lead=None, workers=None)
                self._position = None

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
        epoch, step, batch = shared["begin"]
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
        end = self._epochs and epoch + self._epochs - (epoch - shared["first"]) % self._epochs
        return _Span(epoch, step, end, job.batch, shared["seed"])

    def _left(self, span: _Span) -> float:
        """How many steps a span has."""
        if span.end is None:
            return float("inf")
        return (span.end - span.epoch) * self._steps(span.batch) - span.step

    def _open(self, span: _Span, **options: Any) -> dataset.Dataset:
        options = {**self._options, "batch": span.batch, "batch_size": 0, "seed": span.seed,
                   "epoch": span.epoch, "step": span.step,
                   "epochs": span.end and span.end - span.epoch, **options}
        return dataset.Dataset(self._path, **options)

    def _every(self, stride: int, job: _Job, span: _Span) -> Iterator[Any]:
        """A worker's items: it takes every `stride`-th step."""
        with self._open(span, step=0, _part=(job.rank, job.ranks, span.step, stride)) as data:
            yield from map(self._item, data)

    def _join(self, worker: Any, job: _Job) -> tuple[list[int], _Span]:
        """The key of the workers' iteration, and this one's span in it."""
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
                                           "span": self._next_span(job, shared)}
            own["joined"].append(worker.id)
        self._iterations += 1
        if resumed is None:
            span = _Span(*own["span"])
            return key, span._replace(step=span.step + worker.id)
        if self._left(resumed) <= 0:
            self._finish(resumed, key)
        elif resumed.batch != job.batch:
            raise ValueError(f"steps had {resumed.batch} samples and have {job.batch} now: a "
                             f"DataLoader's workers go on only with batch={resumed.batch}")
        return key, resumed

    def _finish(self, span: _Span, key: list[int] | None = None) -> None:
        """The next iteration begins behind this one, unless the rank has moved on."""
        with self._shared.locked() as shared:
            if key is not None:
                if not shared["workers"] or shared["workers"]["key"] != key:
                    return
                shared["workers"]["is_done"] = True
            shared["begin"] = span.end, 0, 0

    def _iterate_worker(self, stride: int, job: _Job, key: list[int],
                        span: _Span) -> Iterator[Any]:
        for item in self._every(stride, job, span):
            self._position = span = span._replace(step=span.step + stride)
            if self._left(span) <= 0:
                self._finish(span, key)
            yield item

    def _items(self, job: _Job, span: _Span) -> Iterator[Any]:
        if self._workers:
            yield from torch.utils.data.DataLoader(_Steps(self, job, span), batch_size=None,
                                                   num_workers=self._workers)
            return
        has_lost_comm = self._given is not None and self._options["comm"] is None
        # Not by `with`: a rank that leaves alone must not wait for the others.
        self._data = data = self._open(span, _part=job[:2] if job.is_whole or has_lost_comm
                                       else None)
        yield from map(self._item, data)
        self.close()

    def _iterate(self) -> Iterator[Any]:
        self.close()
        job = self._job()
        with self._shared.locked() as shared:
            shared["workers"] = None
            self._position = span = self._next_span(job, shared)
        for item in self._items(job, span):
            more, step = divmod(span.step + 1, self._steps(span.batch))
            self._position = span = span._replace(epoch=span.epoch + more, step=step)
            if span.epoch == span.end:
                self._finish(span)
            yield item

    def __iter__(self) -> Iterator[Any]:
        worker = torch.utils.data.get_worker_info()
        if worker is None:
            return self._iterate()
        job = self._job()
        key, self._position = self._join(worker, job)
        return self._iterate_worker(worker.num_workers, job, key, self._position)
