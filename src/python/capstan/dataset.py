# SPDX-License-Identifier: BSD-3-Clause
"""Shuffled batches of a dataset: capstan/loader.h for Python."""
from __future__ import annotations

import atexit
import ctypes
import errno
import functools
import itertools
import operator
import os
import time
import zlib
from typing import Any, Iterator, Mapping, NamedTuple

import numpy

from capstan import _alone, _client, _end, _lib, _mpi, _ranks, _states, _types, _versions
from capstan._blocks import Blocks
from capstan._fields import Fields, key_of, members_of

_SHUFFLES = {"full": 0, "window": 1, "none": 2}
_TAILS = {"drop": 0, "pad": 1, "short": 2, "each": 3}
TAIL = "each"  # the default
_PROGRESS = {"auto": 0, "caller": 1, "thread": 2}
BATCH_TWICE = "batch is of all ranks, batch_size of one: give one of them"
NO_EPOCHS = "epochs=0: give None for a run without end"


def _choice(table, value, name):
    if value not in table:
        raise ValueError(f"{name}={value!r}: one of {', '.join(table)}")
    return table[value]


def count(value, name):
    """A whole number that is not negative: ctypes would wrap others round."""
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name}={value!r}: not a whole number") from None
    if not 0 <= number < 1 << 64:
        raise ValueError(f"{name}={value!r}: out of range")
    return number


_numbers = itertools.count()
# Loaders by the order in which they were opened, the same on all ranks.
_open: dict[int, _Together] = {}


def _close_rest():
    """A loader that is left when the program ends may have a thread in MPI, and
    MPI's end would come too early for it. Closing is as collective as that end:
    a rank that has failed ends the others instead."""
    _end.abort_failed()
    if not _open or _mpi.loaded() is None or (_end.status() != 0 and _end.has_others()):
        return
    for number in sorted(_open):
        _open[number].close()


atexit.register(_close_rest)
# A child that was forked lacks the loaders' threads.
os.register_at_fork(after_in_child=lambda: atexit.unregister(_close_rest))


class _Memory:
    """Bytes of the loader, for numpy.asarray(): not copied, not to be written. An
    array of ctypes would cost a new class for each length."""

    def __init__(self, address: int, length: int):
        self.__array_interface__ = {"data": (address, True), "shape": (length,),
                                    "typestr": "|u1", "version": 3}


class Sample:
    """One sample: `array` of bytes, `number` in the index, `is_padding`; `key`,
    `name` and `label`, where it has them; of a tar dataset also fields(). In a
    capstan.torch.Mixture, `source` is the number of its dataset."""

    __slots__ = {"array": "The sample's bytes, as a NumPy array of uint8.",
                 "number": "Its place in the dataset's index.",
                 "is_padding": "True if it comes a second time, to fill an epoch's last step.",
                 "source": "The number of its dataset in a Mixture, else 0.",
                 "_type": None, "_file": None}

    def __init__(self, array: numpy.ndarray, number: int, is_padding: bool,
                 type: _types.Type = _types.Type(), file: str | None = None,
                 source: int = 0):
        self.array, self.number, self.is_padding = array, number, is_padding
        self._type, self._file, self.source = type, file, source

    def __bytes__(self) -> bytes:
        return self.array.tobytes()

    def __len__(self) -> int:
        return len(self.array)

    @property
    def is_file(self) -> bool:
        """Is it a file of its own, not a part of one?"""
        return self._file is not None

    @property
    def key(self) -> str | None:
        """The sample's name, "cat/0001": what the files of a sample share, or the
        name of the file that it is, up to the first dot. None: it has none, for
        samples are parts of files that are not of tar's format."""
        if self._file is not None:
            directory, slash, name = self._file.rpartition("/")
            return directory + slash + name.split(".")[0]
        return key_of(self.array)

    @property
    def name(self) -> str | None:
        """The key; with its ending, "cat/0001.jpg", where a sample is a file."""
        return self._file if self._file is not None else self.key

    @property
    def label(self) -> Any:
        """The number of its class, as torchvision's ImageFolder counts: its
        directory's place in `classes`. Without those, the number in its .cls, its row
        of y.npy, or the label column of a table, MDS or JSON Lines. None: it has none."""
        return self._type.label_of(self)

    @property
    def value(self) -> Any:
        """The sample as what it is: an array of its own type and shape (npy, HDF5,
        tokens, records with a type), a dict of columns (MDS), the object of a line
        (JSON Lines); else `array`."""
        return self._type.value(self.array)

    def fields(self) -> dict[str, numpy.ndarray]:
        """Members of a WebDataset sample: {extension: array of bytes}, in lower
        case: a.JPG is "jpg", and is found as "JPG", too. Of an MDS sample: its
        columns."""
        columns = self._type.fields(self.array)
        if columns is not None:
            return columns
        members, rc = members_of(self.array)
        if rc != 0:
            raise _lib.Error(rc, f"sample {self.number}: not a tar sample")
        return Fields.of(members)

    def _members(self) -> list[tuple[str, numpy.ndarray]]:
        """As many as there are whole, by their extensions as they are spelled."""
        return members_of(self.array)[0]


class Batch:
    """This rank's samples of a step, and where the step is: (epoch, step) is
    what Dataset() takes to go on from here; `steps` are the epoch's."""

    __slots__ = {"epoch": "The epoch, from 0.", "step": "The step within that epoch, from 0.",
                 "steps": "The number of steps in an epoch.",
                 "samples": "The list of this rank's samples."}

    def __init__(self, epoch: int, step: int, steps: int,
                 samples: list[Sample]):
        self.epoch, self.step, self.steps = epoch, step, steps
        self.samples = samples

    def __iter__(self) -> Iterator[Sample]:
        return iter(self.samples)

    def __len__(self) -> int:
        return len(self.samples)

    def __getitem__(self, i: int) -> Sample:
        return self.samples[i]


class _Together:
    """The loader of all ranks: capstan/loader.h."""

    def __init__(self, path: str | os.PathLike, comm: Any,
                 options: _lib.Options, copy: bool):
        self._loader = ctypes.c_void_p()
        self._number = -1  # in _open
        self._library: Any = _mpi.loader()
        self._blocks = Blocks(functools.partial(self._library.capstan_loader_keep,
                                                self._loader)) if copy else None
        rc = self._library.capstan_loader_open(
            _mpi.handle(comm), os.fsencode(path), ctypes.byref(options),
            ctypes.byref(self._loader))
        if self._loader:
            self._number = next(_numbers)
            _open[self._number] = self
        if rc != 0:
            error = self._error(rc)
            self.close()
            raise error
        self.count = self._library.capstan_loader_samples(self._loader)
        self.steps = self._library.capstan_loader_steps(self._loader)
        self.index_sum = self._library.capstan_loader_index_sum(self._loader)
        self._has_names = self._name(0) is not None
        index = None if options.index is None else os.fsdecode(options.index)
        self.type = _types.parse(self._library.capstan_loader_type(self._loader),
                                 functools.partial(_alone.find_classes, path, index))

    def _error(self, rc):
        text = self._library.capstan_loader_error(self._loader)
        return _lib.Error(rc, text.decode("utf-8", "replace"))

    def _name(self, number):
        name = self._library.capstan_loader_name(self._loader, number)
        return None if name is None else os.fsdecode(name)

    def next(self) -> Batch | None:
        batch = _lib.CBatch()
        rc = self._library.capstan_loader_next(self._loader, ctypes.byref(batch))
        if rc == -errno.ENODATA:
            return None
        if rc != 0:
            raise self._error(rc)
        return Batch(batch.epoch, batch.step, batch.steps,
                     self._samples(batch) if batch.count > 0 else [])

    def _samples(self, batch: _lib.CBatch) -> list[Sample]:
        """A batch's samples lie in one block of memory."""
        rows = list(_lib.SAMPLE_STRUCT.iter_unpack(
            ctypes.string_at(batch.samples, batch.count * _lib.SAMPLE_STRUCT.size)))
        kept = self._blocks.find(rows[0][0]) if self._blocks else None
        if kept is None:
            low = min(rows)[0]
            kept = numpy.asarray(_Memory(low, max(row[0] + row[1] for row in rows) - low)), low
        (block, low), kind = kept, self.type
        samples = [Sample(block[data - low:data - low + length], number, is_padding != 0, kind,
                          self._name(number) if self._has_names else None)
                   for data, length, number, is_padding in rows]
        if self._blocks and not block.flags.writeable:
            for sample in samples:
                sample.array = sample.array.copy()
        return samples

    def stats(self) -> dict[str, int | float]:
        stats = _lib.Stats()
        self._library.capstan_loader_stats(self._loader, ctypes.byref(stats))
        return {name: getattr(stats, name) for name, _ in stats._fields_}

    def progress(self) -> None:
        self._library.capstan_loader_progress(self._loader)

    def close(self) -> None:
        if self._loader:
            _open.pop(self._number)
            self._blocks = None
            self._library.capstan_loader_close(ctypes.byref(self._loader))


class _Alone:
    """The same samples, read by this process alone."""

    def __init__(self, path: str | os.PathLike, part: tuple[int, ...],
                 options: _lib.Options, team: str):
        if options.weight > 1 and part[1] > 1:
            raise ValueError(f"weight: {_alone.NEEDS_MPI}")
        index = None if options.index is None else os.fsdecode(options.index)
        rank, ranks, *worker = part
        self._samples = _alone.Samples(path, index, options, rank, ranks,
                                       not options.is_unchecked)
        self.count, self.steps = len(self._samples), self._samples.steps
        self.type, self.index_sum = self._samples.type, self._samples.index_sum
        if options.step > 0 and options.step >= self.steps:
            raise _lib.Error(-errno.EINVAL,
                             f"step {options.step}: an epoch has {self.steps}")
        # A worker's DataLoader has others read ahead.
        depth = 0 if worker else options.depth or 2
        steps = _alone.walk(self._samples, options.epoch, options.step, options.epochs or None,
                            depth, *worker)
        first, stride = worker or (0, 1)
        self._walk = _versions.guard(steps, [self._samples], _versions.Reading(
            team, rank, ranks, range(options.step + first, self.steps, stride), options))
        self._stats: dict[str, int | float] = {
            name: 0 for name, _ in _lib.Stats._fields_}

    def next(self) -> Batch | None:
        begin = time.monotonic()
        found = next(self._walk, None)
        waited = time.monotonic() - begin
        if found is None:
            return None
        epoch, step, items = found
        stats = self._stats
        if stats["steps"] == 0:
            stats["first_wait_seconds"] = waited
        stats["wait_seconds"] += waited
        stats["steps"] += 1
        stats["samples"] += len(items)
        stats["bytes"] += sum(array.size for array, _, _ in items)
        return Batch(epoch, step, self.steps, [
            Sample(*item, self.type, self._samples.file_of(item[1]))
            for item in items])

    def stats(self) -> dict[str, int | float]:
        return {**self._stats, "reads": self._samples.reads,
                "opens": self._samples.opens}

    def progress(self) -> None:
        pass  # a thread reads

    def close(self) -> None:
        self._walk.close()


class Dataset:
    """A dataset that all ranks of a communicator load together.

    batch       samples a step, over all ranks (0: 32 times the ranks)
    batch_size  samples a step and rank, also in a group, instead of `batch`
    epochs      how many, from `epoch` on (None: without end)
    epoch, step where to begin; with any number of ranks
    shuffle     "full", "window" (over `window` files), "none"
    tail        what becomes of an incomplete step, such as an epoch's last. "each",
                the default: it is smaller, and a rank that would get no sample gets
                one from the epoch's beginning, marked `is_padding`; "short": that rank
                gets none; "pad": such samples fill the step; "drop": it is left out
    weight      of this rank's share of a batch
    group       so many ranks in a row get the same samples
    depth       reads ahead, each of a batch or of several small ones
    memory_max  bytes of this rank's buffers (0: 1 GiB): fewer batches are read
                ahead where so many do not fit
    progress    "auto", "thread", "caller"
    independent True: each rank reads its own samples; False: all ranks read
                together, file by file; None: the ranks of a group read in turn
    files_max   files that stay open, for each batch read ahead (0: up to 65536 in
                all, and a quarter of the process's descriptors)
    check       False: a sample that differs from the index's checksum gives one
                warning, instead of an error
    copy        False: samples are views of the loader's memory, and must not be
                used any more once the next batch is asked for

    It is an iterator: all epochs come one behind the other, once. batch.epoch
    tells them apart, and so does

        for epoch, batches in itertools.groupby(data, lambda batch: batch.epoch):
            for batch in batches: ...

    state_dict() says where the job is, the same on all ranks; load_state_dict()
    goes on from there, on any number of ranks; within an epoch only with the same
    index and shuffle.

    The ranks are those of `comm`, a communicator of mpi4py or a process group; else of
    torch.distributed, else of the launcher. Without an MPI that has Capstan, as under
    torchrun, each reads its own samples by itself. It gets an Error before the last step
    of its first epoch if other ranks have not begun that epoch.
    With comm="self" this process gets all samples, whatever ranks there are.
    """

    def __init__(self, path: str | os.PathLike, *, comm: Any = None,
                 batch: int = 0, epochs: int | None = 1, epoch: int = 0,
                 step: int = 0, seed: int = 0, shuffle: str = "full",
                 tail: str | None = None, window: int = 0, weight: int = 0,
                 group: int = 0, depth: int = 0, memory_max: int = 0,
                 files_max: int = 0, progress: str = "auto",
                 check: bool = True, independent: bool | None = None,
                 index: str | os.PathLike | None = None,
                 info: Any = None, copy: bool = True,
                 batch_size: int = 0,
                 _part: tuple[int, ...] | None = None, _team: str | None = None):
        self._engine: _Together | _Alone | None = None
        # (rank, ranks) to read alone as; of a worker also which steps are its.
        self._part, self._comm, self._info = _part, comm, info
        self._copy, self._is_over = copy, False
        self._seen = 0  # the epoch's places that a state has had, if they end within the next step
        self._may_move = comm is None and _part is None  # to other ranks, until it begins
        self.path = path
        if epochs == 0:
            raise ValueError(NO_EPOCHS)
        if batch and batch_size:
            raise ValueError(BATCH_TWICE)
        self._batch, self._batch_size = count(batch, "batch"), count(batch_size, "batch_size")
        numbers = {
            "epochs": 0 if epochs is None else epochs,
            "epoch": epoch, "step": step, "seed": seed, "window": window,
            "weight": weight, "group": group, "depth": depth,
            "memory_max": memory_max, "files_max": files_max}
        self._options = _lib.Options(
            shuffle=_choice(_SHUFFLES, shuffle, "shuffle"),
            tail=_choice(_TAILS, TAIL if tail is None else tail, "tail"),
            progress=_choice(_PROGRESS, progress, "progress"),
            is_unchecked=not check,
            is_independent=0 if independent is None else 1 if independent else -1,
            index=os.fsencode(index) if index else None,
            **{name: count(value, name) for name, value in numbers.items()})
        self._next = self._options.epoch, self._options.step
        self._end = None if epochs is None else self._options.epoch + epochs
        self._find_ranks()
        self._team = _ranks.team(comm) if _team is None else _team
        self._begin()
        self._identify()

    def _identify(self) -> None:
        engine = self._open_engine()
        self._identity = _identity(engine.count, engine.index_sum, self._options)

    def _find_ranks(self) -> None:
        self._ranks = self._part or _ranks.find(self._comm)[:2]
        self._options.batch = batch_of(self._batch, self._batch_size, self._ranks[1],
                                       self._options.group)

    def _open_together(self, comm: Any) -> bool:
        """Open the loader on MPI, if all ranks can. Collective."""
        is_able = _mpi.has_capstan() if _client.is_remote(os.fsdecode(self.path)) else \
            _mpi.loader() is not None
        # Needed anyway: mpi4py duplicates the communicator at its first allreduce() of
        # objects. Among batches that may hang with Open MPI: capstan_loader(3).
        if comm.allreduce(int(not is_able)) > 0:
            return False
        info = _mpi.loaded().INFO_NULL if self._info is None else self._info
        self._options.info = _mpi.handle(info)
        self._engine = _Together(self.path, comm, self._options, self._copy)
        return True

    def _begin(self) -> None:
        comm = None if self._part else _ranks.communicator(self._comm)
        if comm is not None and self._open_together(comm):
            return
        try:
            self._engine = _Alone(self.path, self._ranks, self._options, self._team)
        except _lib.Error as error:
            # HDF5 reads through MPI, for which a lone process needs no launcher.
            if error.code != -errno.ENOTSUP or self._ranks != (0, 1) or _mpi.is_launched() \
                    or _mpi.start() is None or not self._open_together(_mpi.loaded().COMM_SELF):
                raise

    @property
    def _is_collective(self) -> bool:
        return isinstance(self._engine, _Together) and self._ranks[1] > 1

    def _open_engine(self) -> _Together | _Alone:
        if self._engine is None:
            raise ValueError("the dataset is closed")
        return self._engine

    def __iter__(self) -> Iterator[Batch]:
        # Once more would be no samples, without a word.
        if self._is_over:
            raise ValueError(f"{self.path}: all epochs are over; give epochs=N, "
                             "or None for a run without end")
        return self

    def __next__(self) -> Batch:
        if self._may_move and self._engine and _ranks.find()[:2] != self._ranks:
            state = self.state_dict()  # a process group was made meanwhile
            self._find_ranks()
            self.load_state_dict(state)
        self._may_move = False
        engine = self._open_engine()
        is_over = self._end is not None and self._next[0] >= self._end
        batch = None if is_over else engine.next()
        if batch is None:
            self._is_over = True
            raise StopIteration
        if self._seen:
            group = self._options.group or 1
            batch.samples = rest_of_step(self.path, self._options, self._identity, self._seen,
                                         (self._ranks[0] // group, self._ranks[1] // group))
            self._seen = 0
        self._next = divmod(batch.epoch * batch.steps + batch.step + 1, batch.steps)
        return batch

    def state_dict(self) -> dict[str, Any]:
        """Where the job is: behind the last batch that was given, on all ranks."""
        epoch, step = self._next
        step, batch = (self._seen, 1) if self._seen else (step, self._options.batch)
        return _states.fit({"epoch": epoch, "step": step, "batch": batch,
                            "seed": self._options.seed, **self._identity._asdict()})

    def load_state_dict(self, state: Mapping[str, Any]) -> None:
        """Go on from there, up to the end that `epochs` has set. Where a step has
        another number of samples now, the first may be incomplete, and follows `tail`.
        Collective."""
        options, end = self._options, self._end
        if state["step"]:
            check_same(self.path, state, self._identity)
        epoch, step, self._seen = resume(state, options.batch, len(self),
                                         options.tail == _TAILS["drop"])
        self._next = epoch, step
        options.seed = count(state["seed"], "seed")
        self.close()
        self._is_over = False
        if end is not None and epoch >= end:  # opened all the same: it has a length
            epoch, step = end - 1, 0
        options.epoch, options.step = epoch, step
        options.epochs = 0 if end is None else end - epoch
        self._begin()
        self._identify()  # it may have changed since it was opened
        try:
            if state["step"]:
                check_same(self.path, state, self._identity)
        except _lib.Error:
            self.close()
            raise

    def __len__(self) -> int:
        """Samples of the dataset, on all ranks together."""
        return self._open_engine().count

    @property
    def steps(self) -> int:
        """Steps of an epoch."""
        return self._open_engine().steps

    @property
    def classes(self) -> list[str]:
        """Names of the classes, the directories in which the samples were when they
        were packed; [] if there were none. sample.label is a place in it."""
        return list(self.class_to_idx)

    @property
    def class_to_idx(self) -> dict[str, int]:
        """The label of each class, by its name."""
        return self._open_engine().type.class_to_idx

    def stats(self) -> dict[str, int | float]:
        """What this rank did: a dict of counts, bytes and seconds."""
        return self._open_engine().stats()

    def progress(self) -> None:
        """Move reads on, where there is no thread for it."""
        self._open_engine().progress()

    def close(self) -> None:
        """Collective. Not done by the garbage collector, whose order differs
        from rank to rank: use `with`, or call it. What is left open is closed
        where the program ends, on all ranks."""
        engine, self._engine = self._engine, None
        if engine is not None:
            engine.close()

    def __enter__(self) -> Dataset:
        return self

    def __exit__(self, *exception):
        # A rank that fails alone must not wait here for the others.
        if exception[0] is None or issubclass(exception[0], _lib.Error) or \
                self._ranks[1] == 1 or isinstance(self._engine, _Alone):
            self.close()


class Identity(NamedTuple):
    """What decides the order of an epoch, beside the seed."""
    samples: int
    order: int  # a sum of the index and the shuffle


def order_options(options: Mapping[str, Any], seed: int) -> _lib.Options:
    """Of Dataset's options those that give the order, a sample a step."""
    _choice(_TAILS, options.get("tail") or TAIL, "tail")
    return _lib.Options(batch=1, seed=seed, window=count(options.get("window", 0), "window"),
                        shuffle=_choice(_SHUFFLES, options.get("shuffle", "full"), "shuffle"))


def _identity(samples: int, index_sum: int, options: _lib.Options) -> Identity:
    window = options.window or 8 if options.shuffle == _SHUFFLES["window"] else 0
    return Identity(samples, zlib.crc32(f"{index_sum} {options.shuffle} {window}".encode()))


def identify(path: str | os.PathLike, options: Mapping[str, Any]) -> Identity:
    """Of Dataset(path, **options), without opening it."""
    index = os.fsdecode(options["index"]) if options.get("index") else None
    return _identity(*_alone.summary(path, index), order_options(options, 0))


def check_same(path: Any, state: Mapping[str, Any], now: Identity) -> None:
    """A state within an epoch counts places of one order. One without an identity passes."""
    if int(state.get("order", now.order)) == now.order and \
            int(state.get("samples", now.samples)) == now.samples:
        return
    what = "other samples, another shuffle or other weights" if state.get("samples") == \
        now.samples else f"{state.get('samples')} samples, and there are {now.samples} now"
    raise _lib.Error(-errno.ESTALE, (
        f"{os.fsdecode(path)}: the state is of a dataset with {what}: in the rest of epoch "
        f"{state['epoch']} some would come twice, and some never. Go on with the dataset as it "
        f"was, or leave the state out and begin that epoch anew, by epoch={state['epoch']}"))


def replaced(path: Any) -> _lib.Error:
    return _lib.Error(-errno.ESTALE, f"{os.fsdecode(path)}: its index was replaced while ranks or "
                      "workers began an iteration: begin that anew")


def check_planned(samples: _alone.Samples, options: _lib.Options, plan: Any) -> None:
    """Refuse another index than that of `plan`, which has the fields of an Identity."""
    if _identity(len(samples), samples.index_sum, options) != (plan.samples, plan.order):
        raise replaced(samples.path)


def batch_of(batch: int | None, batch_size: int | None, ranks: int, group: int | None) -> int:
    """Samples a step, of all ranks."""
    return batch or (batch_size * max(ranks // (group or 1), 1) if batch_size else 32 * ranks)


def steps_of(samples: int, batch: int, is_tail_dropped: bool) -> int:
    return samples // batch if is_tail_dropped else -(-samples // batch)


def resume(state: Mapping[str, Any], batch: int, samples: int,
           is_tail_dropped: bool) -> tuple[int, int, int]:
    """(epoch, step, seen) of a state, for batches of so many samples. If the state ends within
    that step, `seen` counts the places of the epoch that it has had. Otherwise it is 0."""
    epoch = count(state["epoch"], "epoch")
    seen = count(state["step"], "step") * count(state["batch"], "batch")
    step = -(-seen // batch) if is_tail_dropped else seen // batch
    if seen > 0 and step >= steps_of(samples, batch, is_tail_dropped):
        return epoch + 1, 0, 0
    return epoch, step, seen if seen > step * batch else 0


def rest_of_step(path: Any, options: _lib.Options, plan: Any, seen: int, share: tuple[int, int],
                 multiple: int = 1) -> list[Sample]:
    """One of so many shares of the step of options.epoch in which the first `seen` places end,
    without those places. It is padded as an epoch's last step is, and to a multiple of a number.
    `plan` is as for check_planned()."""
    order = _lib.Options(batch=1, seed=options.seed, shuffle=options.shuffle, window=options.window)
    try:
        samples = _alone.Samples(path, options.index and os.fsdecode(options.index), order,
                                 check=not options.is_unchecked)
    except _lib.Error as error:
        if error.code != -errno.ENOTSUP:
            raise
        raise _lib.Error(error.code, f"{os.fsdecode(path)}: the state ends within a step of "
                         f"{options.batch} samples, which chunked HDF5 cannot divide: give the "
                         "batch= that the state has") from error
    check_planned(samples, order, plan)
    real = min(options.batch - seen % options.batch, len(samples) - seen)
    size = {_TAILS["pad"]: options.batch, _TAILS["each"]: max(real, share[1])}.get(options.tail,
                                                                                   real)
    size += -size % multiple
    own = range(size * share[0] // share[1], size * (share[0] + 1) // share[1])
    numbers = [samples.number_at(options.epoch, seen + i if i < real else (i - real) % len(samples))
               for i in own]
    return [Sample(array, number, i >= real, samples.type, samples.file_of(number))
            for i, (array, number, _) in zip(own, samples.get(numbers) if own else ())]
