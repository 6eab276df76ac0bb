# SPDX-License-Identifier: BSD-3-Clause
"""StorageWriter. It needs no collectives but PyTorch's, so it runs in any thread or process:

    1. prepare_global_plan(), on the coordinator, gives each tensor its offset.
    2. write_data(): each rank writes and syncs its shards, and returns its objects.
    3. finish(), on the coordinator, writes objects and index, and commits.

Where PyTorch does not bring the ranks together (use_collectives=False; ranks of mpirun
without a process group), they save in write_data() as save_checkpoint() does.
"""
from __future__ import annotations

import base64
import dataclasses
import errno
import pickle
from typing import Any

import numpy
import torch

from capstan import _client, _commits, _dcp, _dtypes, _file, _handles, _join, _per_rank, _shards
from capstan._group import Group
from capstan._lib import Error


def _is_object(item: Any) -> bool:
    return item.type == _dcp.planner.WriteItemType.BYTE_IO


def _tensors(plan: Any, resolve: Any) -> dict[str, _commits.Given]:
    """What a rank has of the tensors; resolve(item) gives the data."""
    own: dict[str, _commits.Given] = {}
    for item in plan.items:
        if not _is_object(item):
            planned = item.tensor_data
            given = own.setdefault(item.index.fqn, _commits.Given(
                _dtypes.of_torch(planned.properties.dtype), tuple(planned.size), []))
            given.parts.append(_commits.Part(planned.chunk.offsets, planned.chunk.sizes,
                                             resolve(item)))
    return own


def _resolve(planner: Any, item: Any) -> numpy.ndarray:
    """A shard's bits, in the type and shape that its place was planned for."""
    tensor, planned = planner.resolve_data(item), item.tensor_data
    if tuple(tensor.shape) != tuple(planned.chunk.sizes):
        raise Error(-errno.EINVAL, f"{item.index.fqn}: the planner gives {tensor.shape} for "
                                   f"{planned.chunk.sizes}")
    return _dtypes.take(tensor.to(planned.properties.dtype))


def _uncached(plans: list[Any]) -> list[Any]:
    """With enable_plan_caching the planner leaves out plans that have not changed, and
    ranks would use the offsets of the last save."""
    if all(getattr(plan, "usable", True) for plan in plans):
        return plans
    cached = list(getattr(_dcp.planner.SavePlanner, "_cached_global_plan", {}).values())
    if len(cached) != 1:
        raise Error(-errno.ENOTSUP, "StorageWriter cannot tell whose cached plans are meant: "
                                    "give the planner enable_plan_caching=False")
    return [plan if plan.usable else whole for plan, whole in zip(plans, cached[0])]


def _more(objects: Any, planner_data: Any) -> dict[str, Any]:
    """What the index has beside the tensors."""
    return {"torch": {"objects": sorted(objects),
                      "planner": base64.b64encode(pickle.dumps(planner_data)).decode()}}


class StorageWriter(_dcp.Storage, _dcp.Writer):
    """Writes a checkpoint into one file, each byte once, and makes the directories above
    it. Under mpirun make it on all ranks.

    path   a file, not a directory
    comm   the ranks that save, where PyTorch does not bring them together: as for
           save_checkpoint()
    """

    _rank = 0  # among those that save
    _has_coordinator = True
    _writing: Any = None  # on the coordinator

    @staticmethod
    def _take(group: Group) -> Group:
        return group.for_thread() or group  # async_save() writes in a thread

    def set_up_storage_writer(self, is_coordinator: bool, *args: Any, **kwargs: Any) -> None:
        # PyTorch gives these only if the parameter is named "kwargs".
        self._rank = kwargs.get("rank", 0)
        self._has_coordinator = kwargs.get("use_collectives", True)

    init = set_up_storage_writer  # before PyTorch 2

    def prepare_local_plan(self, plan: Any) -> Any:
        return plan

    def _make_parents(self) -> None:
        found = _shards.probe(self._alone, self._name, self._info)
        if found == -errno.EISDIR:
            raise Error(found, (
                f"{self._name}: it is a directory, and Capstan's checkpoint is a file: save under "
                "a new name, or keep PyTorch's format by storage_writer=FsspecWriter(PATH), from "
                "torch.distributed.checkpoint._fsspec_filesystem"))
        if found == -errno.ENOENT:
            _handles.make_parents(self._name)

    def prepare_global_plan(self, plans: list[Any]) -> list[Any]:
        plans = _uncached(plans)
        if len(plans) == 1 and self._mpi and self._mpi.size > 1:
            self._has_coordinator = False
        if not self._has_coordinator:
            return plans
        owned = [_tensors(plan, lambda _: None) for plan in plans]
        entries, _ = _commits.merge(enumerate(map(_commits.describe, owned)))
        self._make_parents()
        with _file.opened(self._alone, self._name, self._info, True) as file:
            self._writing = _commits.Writing(file, entries)
        return [dataclasses.replace(
            plan, storage_data=(self._name, {name: entries[name] for name in own}))
            for plan, own in zip(plans, owned)]

    def _write_own(self, plan: Any, planner: Any) -> None:
        name, entries = plan.storage_data
        if name != self._name:
            raise Error(-errno.EINVAL, f"{self._name}: the coordinator saves to {name}")
        tensors = _tensors(plan, lambda item: _resolve(planner, item))
        if _shards.probe(self._alone, name, self._info) != 0:
            raise Error(-errno.ENOENT, f"{name}: this rank does not see the coordinator's file")
        with _file.opened(self._alone, name, self._info, True) as file:
            _commits.write(file, entries, [(tensor, part) for tensor, given in tensors.items()
                                           for part in given.parts])
            file.sync()

    def write_data(self, plan: Any, planner: Any) -> torch.futures.Future:
        if not self._has_coordinator:
            self._save_together(plan, planner)
            return _dcp.done([_dcp.storage.WriteResult(item.index, 0, None) for item in plan.items])
        self._write_own(plan, planner)
        return _dcp.done([_dcp.storage.WriteResult(
            item.index, 0, planner.resolve_data(item).getvalue() if _is_object(item) else None)
            for item in plan.items])

    def finish(self, metadata: Any, results: list[Any]) -> None:
        if not self._has_coordinator:
            return
        objects = {result.index.fqn: result.storage_data for own in results for result in own
                   if result.storage_data is not None}
        with _file.opened(self._alone, self._name, self._info, True) as file:
            self._writing.commit(file, _more(objects, metadata.planner_data), objects)
        if not file.is_mpi:
            _client.hint_commit(self._name)

    def _save_together(self, plan: Any, planner: Any) -> None:
        group = self._mpi or _join.to_save(
            _join.torch_world() if self._comm is None else self._comm, self._name, "dcp")
        if self._rank >= group.size:
            raise Error(-errno.EINVAL, f"{self._name}: comm has {group.size} ranks, and this is "
                        f"PyTorch's rank {self._rank}: leave comm out")
        own, objects = group.attempt(_give, plan, planner)
        differing, holders = _per_rank.compare(group, own)
        rank, ranks = self._place(group)
        renamed = _set_apart(rank, own, differing, objects)
        table = _commits.Table(group, self._name, own, holders)
        said = [value for _, value in group.allgather_distinct(
            (objects, renamed, plan.planner_data))]
        planner_data = plan.planner_data
        if isinstance(planner_data, dict):
            planner_data = {key: value for *_, data in said for key, value in data.items()}
        group.attempt(self._make_parents if group.rank == 0 else lambda: None)
        more = _more({name for names, _, _ in said for name in names}, planner_data)
        if apart := [pair for _, pairs, _ in said for pair in pairs]:
            more["per_rank"] = {"ranks": ranks, "own": apart, "patches": [[]] * ranks}
        _commits.save(group, self._name, self._info, table, more)


def _give(plan: Any, planner: Any) -> tuple[dict[str, _commits.Given], list[str]]:
    """All that this rank has, and the names of the pickled objects among it."""
    own = _tensors(plan, lambda item: _resolve(planner, item))
    objects = []
    for item in filter(_is_object, plan.items):
        data = numpy.frombuffer(planner.resolve_data(item).getvalue(), numpy.uint8)
        own[item.index.fqn] = _commits.Given("|u1", data.shape,
                                             [_commits.Part([0], data.shape, data)])
        objects.append(item.index.fqn)
    return own, objects


def _set_apart(rank: int, own: dict[str, _commits.Given], differing: dict[str, int],
               objects: list[str]) -> list[tuple[str, int]]:
    """Without a coordinator PyTorch keeps each rank's value of a name, such as the state of
    its random numbers. Rename those that differ from the first rank's, and return their
    names and this rank."""
    own.update({_per_rank.own_name(name, rank): own.pop(name) for name in differing})
    objects += [_per_rank.own_name(name, rank) for name in differing if name in objects]
    return [(name, rank) for name in differing]
