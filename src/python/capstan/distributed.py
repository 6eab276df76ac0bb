# SPDX-License-Identifier: BSD-3-Clause
"""Storage for torch.distributed.checkpoint, which capstan.torch has too.

    import torch.distributed.checkpoint as dcp
    from capstan.torch import StorageReader, StorageWriter

    dcp.save(state, storage_writer=StorageWriter("capstan:/checkpoint"))
    dcp.load(state, storage_reader=StorageReader("capstan:/checkpoint"))

PyTorch plans on its coordinator which rank gives and wants what; the bytes go through
MPI-IO, with all ranks at once. A tensor lies in one piece in the file, whoever wrote its
shards, so a shard that is wanted is a box of it (_boxes.py). The file is that of
save_checkpoint(): the last checkpoint stays until the next one is complete.

The ranks are PyTorch's, started by mpirun. All of them make a StorageWriter; async_save()
needs MPI_THREAD_MULTIPLE, mpi4py's default.

Before PyTorch 2 the module is torch.distributed._shard.checkpoint. Version 1.13 cannot
import it under Python 3.11; after this module it can.
"""
from __future__ import annotations

import base64
import contextlib
import dataclasses
import errno
import importlib
import io
import os
import pickle
from typing import Any, NamedTuple

import numpy
import torch
from mpi4py import MPI

from capstan import _boxes, _commits, _dtypes, _file, _shards
from capstan._lib import Error
from capstan._mpi import check_launch
from capstan.checkpoint import own_comm
from capstan.safetensors import SafeTensors


@contextlib.contextmanager
def _hashable_properties():
    """Version 1.13 has a dataclass whose default is one that has no hash, which Python
    3.11 refuses. Give it one."""
    def dataclass(cls=None, /, **options):
        if cls is None:
            return lambda cls: dataclass(cls, **options)
        if cls.__name__ == "TensorProperties":
            options["unsafe_hash"] = True
        return original(cls, **options)

    original, dataclasses.dataclass = dataclasses.dataclass, dataclass
    try:
        yield
    finally:
        dataclasses.dataclass = original


def _import():
    try:
        return importlib.import_module("torch.distributed.checkpoint")
    except ModuleNotFoundError:
        with _hashable_properties():
            return importlib.import_module("torch.distributed._shard.checkpoint")


_dcp = _import()
_metadata = importlib.import_module(_dcp.__name__ + ".metadata")
_planner = importlib.import_module(_dcp.__name__ + ".planner")
_storage = importlib.import_module(_dcp.__name__ + ".storage")
_Reader: Any = _storage.StorageReader
_Writer: Any = _storage.StorageWriter


def _done(value):
    future: torch.futures.Future = torch.futures.Future()
    future.set_result(value)
    return future


class _Place(NamedTuple):
    """A tensor of a file, or a pickled object: then its shape is its length."""
    file: int
    dtype: str
    shape: tuple[int, ...]
    offset: int
    is_object: bool


def _torch_type(kind):
    """None: this PyTorch has none."""
    if kind in _dtypes.TORCH:
        return getattr(torch, _dtypes.TORCH[kind], None)
    try:
        return torch.from_numpy(numpy.empty(0, _dtypes.stored(kind))).dtype
    except TypeError:
        return None


class StorageReader(_Reader):
    """Reads what StorageWriter or save_checkpoint() wrote, and models in safetensors
    files: the tensors that all ranks want, each byte once.

    path   the checkpoint; a safetensors file, an index of several, or their directory
    comm   PyTorch's ranks
    """

    def __init__(self, path: str | os.PathLike | None = None,
                 comm: MPI.Comm | None = None, info: MPI.Info = MPI.INFO_NULL):
        super().__init__()
        self.path, self._info = path, info
        self._comm = comm if comm is not None else MPI.COMM_WORLD
        self._names: list[str | os.PathLike] = []  # of the files
        self._places: dict[str, _Place] = {}

    def reset(self, checkpoint_id: str | os.PathLike | None = None) -> None:
        if checkpoint_id is not None:
            self.path = checkpoint_id

    @property
    def checkpoint_id(self) -> str | os.PathLike | None:
        return self.path

    @classmethod
    def validate_checkpoint_id(cls, checkpoint_id: str | os.PathLike) -> bool:
        return os.fspath(checkpoint_id).startswith("capstan:")

    def _find_checkpoint(self):
        """Its index; None: it is no checkpoint."""
        if _shards.is_directory(self._comm, os.fsdecode(self.path), self._info):
            return None
        file = _file.open_file(self._comm, self.path, MPI.MODE_RDONLY, self._info)
        try:
            last = _commits.find_last(self._comm, file, self.path)
        finally:
            file.Close()
        return last.content if last is not None else None

    def _add_safetensors(self):
        shards = _shards.find(self._comm, self.path, self._info)
        with contextlib.ExitStack() as stack:
            files = _shards.open_all(shards, lambda path: stack.enter_context(
                SafeTensors(path, self._comm, self._info)))
            for i, names in enumerate(_shards.share_out(shards, files)):
                for name in names:
                    kind, offset = files[i].type(name), files[i].offset(name)
                    if kind in _dtypes.STORED:
                        self._places[name] = _Place(i, kind, files[i].shape(name), offset,
                                                    False)
        self._names = list(shards)

    def read_metadata(self) -> Any:
        check_launch(self._comm)
        if self.path is None:
            raise Error(-errno.EINVAL, "StorageReader() has no path")
        self._names, self._places = [self.path], {}
        index = self._find_checkpoint()
        more = index.get("torch", {}) if index is not None else {}
        if index is None:
            self._add_safetensors()
        else:
            for name, entry in index["tensors"].items():
                self._places[name] = _Place(0, entry["dtype"], tuple(entry["shape"]),
                                            entry["offset"], name in more["objects"]
                                            if more else False)
        known = {name: self._describe(place) for name, place in self._places.items()
                 if place.is_object or _torch_type(place.dtype) is not None}
        planner = more.get("planner")
        return _metadata.Metadata(
            known, pickle.loads(base64.b64decode(planner)) if planner else None)

    @staticmethod
    def _describe(place):
        if place.is_object:
            return _metadata.BytesStorageMetadata()
        shape = torch.Size(place.shape)
        return _metadata.TensorStorageMetadata(
            _metadata.TensorProperties(dtype=_torch_type(place.dtype)), shape,
            [_metadata.ChunkStorageMetadata(torch.Size([0] * len(shape)), shape)])

    def set_up_storage_reader(self, metadata: Any, is_coordinator: bool, *_: Any,
                              **__: Any) -> None:
        pass

    init = set_up_storage_reader  # before PyTorch 2

    def prepare_local_plan(self, plan: Any) -> Any:
        return plan

    def prepare_global_plan(self, plans: list[Any]) -> list[Any]:
        return plans  # the ranks plan the transfer (_boxes.py)

    def _prepare(self, plan, planner):
        """What this rank wants: boxes of each file, and what to do with the memory."""
        boxes, ends = [[] for _ in self._names], []
        for item in plan.items:
            place = self._places[item.storage_index.fqn]
            if place.is_object:
                data = numpy.empty(place.shape, numpy.uint8)
                boxes[place.file].append(_boxes.whole(place.offset, data))
                ends.append((planner.load_bytes, item, data, None))
                continue
            target = planner.resolve_tensor(item).detach()
            memory = target
            if target.device.type != "cpu" or not target.is_contiguous() or \
                    target.dtype != _torch_type(place.dtype):
                memory = torch.empty(target.shape, dtype=_torch_type(place.dtype))
            first = item.storage_index.offset or [0] * len(place.shape)
            start = [a + b for a, b in zip(first, item.storage_offsets)]
            if tuple(target.shape) != tuple(item.lengths):
                raise Error(-errno.EINVAL, f"{item.storage_index.fqn}: {item.lengths} for "
                                           f"a tensor of {target.shape}")
            boxes[place.file].append(_boxes.Box(
                place.offset, memory.element_size(), place.shape, start, item.lengths,
                memory.data_ptr()))
            ends.append((planner.commit_tensor, item, memory, target))
        return boxes, ends

    @staticmethod
    def _finish(ends):
        for call, item, memory, target in ends:
            if target is None:
                memory = io.BytesIO(memory.tobytes())
            elif memory is not target:
                target.copy_(memory)
            call(item, memory if target is None else target)

    def read_data(self, plan: Any, planner: Any) -> torch.futures.Future:
        boxes, ends = _file.attempt(self._comm, self._prepare, plan, planner)
        for name, wanted in zip(self._names, boxes):
            if not self._comm.allreduce(bool(wanted), MPI.LOR):
                continue
            file = _file.open_file(self._comm, name, MPI.MODE_RDONLY, self._info)
            try:
                _boxes.move(self._comm, file, wanted, False, os.fsdecode(name))
            finally:
                file.Close()
        _file.attempt(self._comm, self._finish, ends)
        return _done(None)


class StorageWriter(_Writer):
    """Writes a checkpoint into one file, each byte once. Make it on all ranks.

    path   a file, not a directory
    comm   PyTorch's ranks
    """

    def __init__(self, path: str | os.PathLike | None = None,
                 comm: MPI.Comm | None = None, info: MPI.Info = MPI.INFO_NULL):
        super().__init__()
        self.path, self._info = path, info
        comm = comm if comm is not None else MPI.COMM_WORLD
        check_launch(comm)
        self._comm = own_comm(comm)  # for async_save() writes in a thread
        self._is_finisher = False
        self._finishers: MPI.Comm = MPI.COMM_SELF
        self._writing: Any = None
        self._objects: list[str] = []

    def reset(self, checkpoint_id: str | os.PathLike | None = None) -> None:
        if checkpoint_id is not None:
            self.path = checkpoint_id

    @property
    def checkpoint_id(self) -> str | os.PathLike | None:
        return self.path

    @classmethod
    def validate_checkpoint_id(cls, checkpoint_id: str | os.PathLike) -> bool:
        return StorageReader.validate_checkpoint_id(checkpoint_id)

    def set_up_storage_writer(self, is_coordinator: bool, *_: Any, **options: Any) -> None:
        # Without PyTorch's collectives each rank calls finish().
        self._is_finisher = is_coordinator or not options.get("use_collectives", True)

    init = set_up_storage_writer  # before PyTorch 2

    def prepare_local_plan(self, plan: Any) -> Any:
        return plan

    def prepare_global_plan(self, plans: list[Any]) -> list[Any]:
        return plans  # where a tensor lies, the ranks find out together (_commits.py)

    @staticmethod
    def _give(plan, planner):
        """What this rank has of the tensors, and which of them are pickled objects."""
        own: dict[str, _commits.Given] = {}
        objects = []
        for item in plan.items:
            name, data = item.index.fqn, planner.resolve_data(item)
            if item.type == _planner.WriteItemType.BYTE_IO:
                data = numpy.frombuffer(data.getvalue(), numpy.uint8)
                own[name] = _commits.Given("|u1", data.shape,
                                           [_commits.Part([0], data.shape, data)])
                objects.append(name)
                continue
            chunk = item.tensor_data.chunk
            given = own.setdefault(name, _commits.Given(
                _dtypes.describe(data)[0], tuple(item.tensor_data.size), []))
            given.parts.append(_commits.Part(chunk.offsets, chunk.sizes, data))
        return own, objects

    def write_data(self, plan: Any, planner: Any) -> torch.futures.Future:
        if self.path is None:
            raise Error(-errno.EINVAL, "StorageWriter() has no path")
        own, objects = _file.attempt(self._comm, self._give, plan, planner)
        self._objects = sorted(set().union(*self._comm.allgather(objects)))
        table = _commits.Table(self._comm, own)
        _file.attempt(self._comm, table.take)
        size = _commits.index_size(table, {"torch": self._more(
            getattr(plan, "planner_data", None))})
        file = _file.open_file(self._comm, self.path, MPI.MODE_RDWR | MPI.MODE_CREATE,
                               self._info)
        try:
            self._writing = _commits.Writing(self._comm, file, self.path, table, size)
            _file.attempt(self._comm, file.Sync)
        finally:
            file.Close()
        # One rank calls finish(), or all of them.
        self._finishers = self._comm if self._comm.allreduce(self._is_finisher) > 1 \
            else MPI.COMM_SELF
        return _done([_storage.WriteResult(item.index, 0, None) for item in plan.items])

    def _more(self, planner_data):
        return {"objects": self._objects,
                "planner": base64.b64encode(pickle.dumps(planner_data)).decode()}

    def finish(self, metadata: Any, results: list[Any]) -> None:
        file = _file.open_file(self._finishers, self.path, MPI.MODE_RDWR, self._info)
        try:
            self._writing.commit(self._finishers, file, {
                "torch": self._more(metadata.planner_data)})
        finally:
            file.Close()
