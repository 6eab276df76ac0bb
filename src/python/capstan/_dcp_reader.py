# SPDX-License-Identifier: BSD-3-Clause
"""StorageReader. Each rank reads the index by itself, and learns PyTorch's other ranks from
the plans; in read_data() they read the tensors together.

They read in rounds. A tensor that needs another type, layout or device passes through memory of
its own, a piece at a time. Ranks with equal plans make equal rounds, and so share their reads."""
from __future__ import annotations

import base64
import contextlib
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
    _inodes: dict[str, int | None]  # of the paths that the metadata describe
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
        for name, rank in own:
            place = self._places.pop(_per_rank.own_name(name, rank))
            if rank == _dcp.torch_rank():
                self._places[name] = place
        if each and each["ranks"] != _dcp.torch_size():  # they are nobody's now
            for name, _ in own:
                self._places.pop(name, None)
        return pickle.loads(base64.b64decode(more["planner"])) if more else None

    def _note_inode(self, path: str) -> None:
        if path not in self._inodes:
            self._inodes[path] = _handles.resolve(path)

    def _check_inodes(self, *paths: str) -> None:
        """PyTorch asks for metadata and data in two calls, and a rename may come between."""
        for path in self._inodes.keys() & paths:
            if _handles.resolve(path) != self._inodes[path]:
                raise Error(-errno.ESTALE, f"{path}: it was replaced or removed while it was "
                                           "loaded: load again")

    def _add_safetensors(self) -> None:
        self._note_inode(self._name)
        with contextlib.ExitStack() as stack:
            files = Model(stack, self._alone, self._name, self._info, True, True).files
            for i, (file, names) in enumerate(files):
                self._note_inode(file.path)
                refused = file.refused()
                for name in names:
                    if name not in refused:
                        self._places[name] = _Place(i, file.type(name), file.shape(name),
                                                    file.offset(name), False)
        self._names = [file.path for file, _ in files]

    def read_metadata(self) -> Any:
        """Each rank by itself: PyTorch has not said yet which ranks take part."""
        self._names, self._places, self._inodes = [self._name], {}, {}
        self._last, self._directory, planner_data = None, None, None
        if _shards.is_directory(self._alone, self._name, self._info):
            self._note_inode(self._name)
            self._directory = _torch_directory.find_metadata(self._name, _dcp.torch_rank())
            if self._directory is not None:
                return self._directory
        else:
            with _file.opened(self._alone, self._name, self._info) as file:
                self._last = _commits.find_last(file)
        if self._last is None:
            self._add_safetensors()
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

    def prepare_local_plan(self, plan: Any) -> Any:
        generation = self._last.record.generation if self._last else 0
        return dataclasses.replace(plan, storage_data=(_dcp.torch_rank(), self._name, generation))

    def prepare_global_plan(self, plans: list[Any]) -> list[Any]:
        """Tell each rank who the others are."""
        ranks: Any = [plan.storage_data[0] for plan in plans]
        found = {plan.storage_data[1:] for plan in plans}
        if len(found) > len({name for name, _ in found}):
            raise Error(-errno.EBUSY, f"{self._name}: ranks found different checkpoints in it: "
                                      "load when the save has ended")
        if ranks == list(range(len(ranks))):
            ranks = range(len(ranks))
        return [dataclasses.replace(plan, storage_data=ranks) for plan in plans]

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

    def read_data(self, plan: Any, planner: Any) -> torch.futures.Future:
        group = self._meet(plan.storage_data)
        if self._directory is not None:
            _torch_directory.read(group, self._name, self._directory, plan.items, planner)
            group.attempt(self._check_inodes, self._name)
            return _dcp.done(None)
        for name, items in zip(self._names, group.attempt(self._by_file, plan)):
            if any(group.allgather(bool(items))):
                pieces = self._pieces(items, planner)
                with _file.opened(group, name, self._info) as file:
                    group.attempt(self._check_inodes, self._name, name)
                    while self._read_round(file, pieces):
                        pass
        return _dcp.done(None)
