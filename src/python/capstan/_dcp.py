# SPDX-License-Identifier: BSD-3-Clause
"""torch.distributed.checkpoint in any version, and what its reader and writer share."""
from __future__ import annotations

import contextlib
import dataclasses
import errno
import importlib
import os
import re
from typing import Any

import torch

from capstan import _join
from capstan._group import Group
from capstan._lib import Error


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


_package = _import()
metadata = importlib.import_module(_package.__name__ + ".metadata")
planner = importlib.import_module(_package.__name__ + ".planner")
storage = importlib.import_module(_package.__name__ + ".storage")
Reader: Any = storage.StorageReader
Writer: Any = storage.StorageWriter


def done(value):
    future: torch.futures.Future = torch.futures.Future()
    future.set_result(value)
    return future


def torch_rank() -> int:
    return 0 if _join.torch_world() is None else torch.distributed.get_rank()


def _without_slash(checkpoint_id: str | os.PathLike) -> str:
    """Programs write an id as a directory's name, which may end in a slash."""
    return re.sub(r"(?<=[^/:])/+$", "", os.fsdecode(checkpoint_id))


class Storage:
    """What reader and writer have in common. A copy by pickle uses no MPI."""

    def __init__(self, path: str | os.PathLike | None = None, comm: Any = None,
                 info: Any = None):
        self.path, self._comm, self._info = path, comm, info
        group = _join.known(comm)
        self._mpi = self._take(group) if group is not None and group.comm is not None else None
        self._alone = self._take(self._mpi.alone()) if self._mpi else Group()

    @staticmethod
    def _take(group: Group) -> Group:
        return group

    @staticmethod
    def _place(group: Group | None) -> tuple[int, int]:
        """The rank under which this process has values of its own, and the number of ranks."""
        if _join.torch_world() is not None:
            return torch_rank(), torch.distributed.get_world_size()
        return group.place if group else (0, 1)

    @classmethod
    def _for_id(cls, path: str) -> Any:
        """For _checkpoint_id.py: the ranks are PyTorch's alone, and MPI is not started."""
        storage = cls(_without_slash(path), "self")
        storage._comm = None
        return storage

    def __getstate__(self) -> dict[str, Any]:
        comm = self._comm if isinstance(self._comm, str) else None
        return {**vars(self), "_comm": comm, "_info": None, "_mpi": None, "_alone": Group()}

    def reset(self, checkpoint_id: str | os.PathLike | None = None) -> None:
        if checkpoint_id is not None:
            self.path = _without_slash(checkpoint_id)

    @property
    def checkpoint_id(self) -> str | os.PathLike | None:
        return self.path

    @classmethod
    def validate_checkpoint_id(cls, checkpoint_id: str | os.PathLike) -> bool:
        return os.fspath(checkpoint_id).startswith("capstan:")

    @property
    def _name(self) -> str:
        if self.path is None:
            raise Error(-errno.EINVAL, f"{type(self).__name__}() has no path")
        return os.fsdecode(self.path)
