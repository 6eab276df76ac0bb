# SPDX-License-Identifier: BSD-3-Clause
"""StorageReader. Each rank reads the index by itself, and learns PyTorch's other ranks from
the plans; in read_data() they read the tensors together, from the files that they hold (_held.py).

They read in rounds. A tensor that needs another type, layout or device passes through memory of
its own, a piece at a time. Ranks with equal plans make equal rounds, and so share their reads."""
from __future__ import annotations

import base64
import dataclasses
import errno
import functools
import io
import pickle
from typing import Any, Callable, Iterator, NamedTuple

import numpy
import torch

from capstan import _boxes, _commits, _dcp, _dtypes, _file, _gloo, _handles, _join, _shards
from capstan import _per_rank, _torch_directory
from capstan._group import Group
from capstan._held import Held
from capstan._lib import Error
from capstan.safetensors import Model

_STAGED = 32 << 20  # bytes of a piece at most; a round ends once it has as many
_ROUND = 1 << 30  # the same for all its tensors, which a planner may allocate one by one


class _Place(NamedTuple):
    """A tensor of a file, or a pickled object: then its shape is its length."""
    file: int
    dtype: str
    shape: tuple[int, ...]
    offset: int
    is_object: bool


class _Version(NamedTuple):
    path: str
    generation: int
    inodes: int  # their hash


class _Piece(NamedTuple):
    box: _boxes.Box
    size: int
    is_staged: bool
    finish: Callable[[], Any]  # when it has been read


def _cut(tensor: torch.Tensor, start: list[int], most: int
         ) -> Iterator[tuple[torch.Tensor, list[int]]]:
    """Views of at most so many elements, each with its start."""
    if tensor.numel() <= most:
        yield tensor, start
        return
    axis, length = next((i, n) for i, n in enumerate(tensor.shape) if n > 1)
    step = max(most // (tensor.numel() // length), 1)
    for at in range(0, length, step):
        yield from _cut(tensor.narrow(axis, at, min(step, length - at)),
                        [n + at * (i == axis) for i, n in enumerate(start)], most)


def _object_piece(place: _Place, item: Any, planner: Any) -> _Piece:
    data = numpy.empty(place.shape, numpy.uint8)
    return _Piece(_boxes.whole(place.offset, data), data.size, True,
                  lambda: planner.load_bytes(item, io.BytesIO(data.tobytes())))


def _tensor_pieces(place: _Place, item: Any, planner: Any) -> Iterator[_Piece]:
    def piece(memory: torch.Tensor, at: list[int], finish: Callable[[], Any]) -> _Piece:
        box = _boxes.Box(place.offset, itemsize, place.shape, at, memory.shape, memory.data_ptr())
        return _Piece(box, memory.numel() * itemsize, memory is not target, finish)

    def convert(view: torch.Tensor, memory: torch.Tensor) -> None:
        view.copy_(memory)
        if view is views[-1][0]:
            planner.commit_tensor(item, target)

    target, dtype = planner.resolve_tensor(item).detach(), _torch_type(place.dtype)
    if tuple(target.shape) != tuple(item.lengths):
        raise Error(-errno.EINVAL, f"{item.storage_index.fqn}: {item.lengths} for "
                                   f"a tensor of {target.shape}")
    itemsize = _dtypes.stored(place.dtype).itemsize
    first = item.storage_index.offset or [0] * len(place.shape)
    start = [a + b for a, b in zip(first, item.storage_offsets)]
    if target.device.type == "cpu" and target.is_contiguous() and target.dtype == dtype:
        yield piece(target, start, lambda: planner.commit_tensor(item, target))
        return
    # A subclass, such as a quantized tensor, may need all its values in one copy_().
    views = list(_cut(target, start, _STAGED // itemsize)) if type(target) is torch.Tensor \
        else [(target, start)]
    for view, at in views:
        memory = torch.empty(view.shape, dtype=dtype, device="cpu")
        yield piece(memory, at, functools.partial(convert, view, memory))


def _next_round(pieces: Iterator[_Piece]) -> list[_Piece]:
    taken, size, staged = [], 0, 0
    while size < _ROUND and staged < _STAGED and (piece := next(pieces, None)):
        taken.append(piece)
        size, staged = size + piece.size, staged + piece.size * piece.is_staged
    return taken


def _torch_type(kind):
    """None: this PyTorch has none."""
    if kind in _dtypes.TORCH:
        return getattr(torch, _dtypes.TORCH[kind], None)
    try:
        return torch.from_numpy(numpy.empty(0, _dtypes.stored(kind))).dtype
    except TypeError:
        return None


class StorageReader(_dcp.Storage, _dcp.Reader):
    """Reads what StorageWriter, save_checkpoint() or PyTorch's FileSystemWriter wrote, and
    models in safetensors files: each byte once for all ranks that want it.

    path   the checkpoint; a safetensors file, an index of several, or their directory
    comm   mpi4py's communicator of PyTorch's ranks, for MPI-IO; "self": each reads alone
    """

    _names: list[str]  # of the files
    _places: dict[str, _Place]
    _ranks: tuple[int, int]  # how many have saved, and how many load
    _unmatched: set[str]  # tensors that differ between the former, if the latter are others
    _held: Held | None = None
    _promised: Any  # what read_metadata() has told of the tensors
    _last: _commits.Last | None = None  # of a checkpoint's file
    _directory: Any = None  # the metadata of FileSystemWriter's

    def _add_checkpoint(self, index: dict[str, Any]) -> Any:
        """Returns the planner's data."""
        more = index.get("torch", {})
        objects = set(more.get("objects", ()))
        for name, entry in index["tensors"].items():
            self._places[name] = _Place(0, entry["dtype"], tuple(entry["shape"]),
                                        entry["offset"], name in objects)
        each = index.get("per_rank", {})
        own = each.get("own") or more.get("own", ())
        rank, ranks = self._place(self._mpi)
        self._ranks = each.get("ranks", ranks), ranks
        is_other = self._ranks[0] != ranks
        self._unmatched = _per_rank.unmatched(own) if is_other else set()
        for name, owner in own:
            place = self._places.pop(_per_rank.own_name(name, owner))
            if owner == rank and not is_other:
                self._places[name] = place
        return pickle.loads(base64.b64decode(more["planner"])) if more else None

    def __getstate__(self) -> dict[str, Any]:
        return {**super().__getstate__(), "_held": None}

    def _add_safetensors(self, held: Held, alone: Group) -> None:
        files = Model(held.stack, alone, self._name, self._info, True, True).files
        for i, (file, names) in enumerate(files):
            held.add(file._file)
            refused = file.refused()
            for name in names:
                if name not in refused:
                    self._places[name] = _Place(i, file.type(name), file.shape(name),
                                                file.offset(name), False)
        self._names = [file.path for file, _ in files]

    def read_metadata(self) -> Any:
        """Each rank by itself: PyTorch has not said yet which ranks take part."""
        self._held, metadata = self._hold()
        self._promised = dict(metadata.state_dict_metadata)
        return metadata

    def _hold(self) -> tuple[Held, Any]:
        """Open the files of one version, and read its metadata."""
        for _ in range(_file.TRIES):
            held, is_kept = Held(self._name), False
            try:
                metadata = self._scan(held, Group() if held.inodes else self._alone)
                if len(held.inodes) == 1 or held.is_current():
                    is_kept = bool(held.handles)
                    return held, metadata
            except Error:
                if held.is_current():
                    raise
            finally:
                if not is_kept:
                    held.stack.close()
        raise held.stale()

    def _scan(self, held: Held, alone: Group) -> Any:
        self._names, self._places, self._unmatched = [self._name], {}, set()
        self._last, self._directory, planner_data = None, None, None
        if _shards.is_directory(alone, self._name, self._info):
            self._directory = _torch_directory.find_metadata(self._name, _dcp.torch_rank(), held)
            if self._directory is not None:
                return self._directory
        else:
            file = held.stack.enter_context(_file.opened(alone, self._name, self._info))
            held.add(file)
            self._last = _commits.find_last(file)
        if self._last is None:
            self._add_safetensors(held, alone)
        else:
            planner_data = self._add_checkpoint(self._last.content)
        return _dcp.metadata.Metadata(
            {name: self._describe(place) for name, place in self._places.items()
             if place.is_object or _torch_type(place.dtype) is not None}, planner_data)

    @staticmethod
    def _describe(place):
        if place.is_object:
            return _dcp.metadata.BytesStorageMetadata()
        shape = torch.Size(place.shape)
        return _dcp.metadata.TensorStorageMetadata(
            _dcp.metadata.TensorProperties(dtype=_torch_type(place.dtype)), shape,
            [_dcp.metadata.ChunkStorageMetadata(torch.Size([0] * len(shape)), shape)])

    def set_up_storage_reader(self, metadata: Any, is_coordinator: bool, *_: Any,
                              **__: Any) -> None:
        pass

    init = set_up_storage_reader  # before PyTorch 2

    def _version(self, held: Held | None) -> _Version:
        return _Version(self._name, self._last.record.generation if self._last else 0,
                        hash(tuple(held.inodes.values())) if held else 0)

    def prepare_local_plan(self, plan: Any) -> Any:
        if lost := self._unmatched.intersection(item.storage_index.fqn for item in plan.items):
            raise _per_rank.refusal(self._name, sorted(lost), *self._ranks, (
                "leave those out, or choose one rank's by capstan.torch.load_checkpoint(rank=)"))
        return dataclasses.replace(
            plan, storage_data=(_dcp.torch_rank(), self._version(self._held)))

    def _are_alike(self, versions: list[_Version]) -> bool:
        """True if the ranks that name one path hold the same inodes."""
        npaths = len({version.path for version in versions})
        if len({(version.path, version.generation) for version in versions}) > npaths:
            raise Error(-errno.EBUSY, f"{self._name}: ranks found different checkpoints in it: "
                                      "load when the save has ended")
        return len(set(versions)) == npaths

    def prepare_global_plan(self, plans: list[Any]) -> list[Any]:
        """Tell each rank who the others are, and whether they hold the same files."""
        ranks: Any = [plan.storage_data[0] for plan in plans]
        are_alike = self._are_alike([plan.storage_data[1] for plan in plans])
        if ranks == list(range(len(ranks))):
            ranks = range(len(ranks))
        return [dataclasses.replace(plan, storage_data=(ranks, are_alike)) for plan in plans]

    def _hold_again(self) -> Held:
        """Take the present version, if PyTorch's plan fits it too."""
        held, metadata = self._hold()
        if metadata.state_dict_metadata != self._promised:
            raise held.stale()
        return held

    def _agree(self, group: Group, held: Held) -> Held:
        """If a rename has come between the ranks' opens, all take the newer version. Inodes also
        differ where hosts have files of their own."""
        for _ in range(_file.TRIES):
            if self._are_alike(group.allgather(self._version(held))) or \
                    all(group.allgather(group.attempt(held.is_current))):
                return held
            held = group.attempt(self._hold_again)
        raise held.stale()

    def _meet(self, ranks: Any) -> Group:
        if self._mpi and (self._mpi.size == len(ranks) or self._comm is not None or
                          _join.torch_world() is None):
            return self._mpi
        if len(ranks) == 1 or self._comm == "self":
            return self._alone
        met = _gloo.meet(ranks, ranks.index(_dcp.torch_rank()), _join.load_use(),
                         lambda: _handles.identify(self._name))
        return met if isinstance(met, Group) else self._alone

    def _by_file(self, plan: Any) -> list[list[Any]]:
        items: list[list[Any]] = [[] for _ in self._names]
        for item in plan.items:
            items[self._places[item.storage_index.fqn].file].append(item)
        return items

    def _pieces(self, items: list[Any], planner: Any) -> Iterator[_Piece]:
        for item in items:
            place = self._places[item.storage_index.fqn]
            if place.is_object:
                yield _object_piece(place, item, planner)
            else:
                yield from _tensor_pieces(place, item, planner)

    def _read_round(self, file: Any, pieces: Iterator[_Piece]) -> bool:
        """Collective. False: no rank has any piece left."""
        taken = file.group.attempt(_next_round, pieces)
        if not any(file.group.allgather(bool(taken))):
            return False
        file.move([piece.box for piece in taken], False)
        if self._last is not None:
            _commits.check_intact(file, self._last)
        file.group.attempt(lambda: [piece.finish() for piece in taken])
        return True

    def _read_files(self, group: Group, held: Held, plan: Any, planner: Any) -> None:
        for name, items in zip(self._names, group.attempt(self._by_file, plan)):
            if any(group.allgather(bool(items))):
                pieces = self._pieces(items, planner)
                with held.shared(group, name, self._info) as file:
                    while self._read_round(file, pieces):
                        pass

    def read_data(self, plan: Any, planner: Any) -> torch.futures.Future:
        ranks, are_alike = plan.storage_data
        group = self._meet(ranks)
        held = group.attempt(lambda: self._held or self._hold_again())
        self._held = None
        held = self._agree(group, held)
        with held.stack:
            if not are_alike and group.size < len(ranks):  # they cannot agree
                group.attempt(held.check)
            if self._directory is not None:
                _torch_directory.read(group, self._name, self._directory, plan.items, planner, held)
            else:
                self._read_files(group, held, plan, planner)
        return _dcp.done(None)
