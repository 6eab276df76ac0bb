# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints of PyTorch's own FileSystemWriter.

The directory has `.metadata`, a pickle that says in which file, at which offset and with
which length each item lies; or one `__RANK.metadata` for each rank. An item is a shard of
a tensor or an object, as torch.save() writes it, so it is read whole.
"""
from __future__ import annotations

import collections
import contextlib
import errno
import io
import pickle
import posixpath
from typing import Any

import numpy
import torch

from capstan import _boxes, _file, _handles, _ring, _shards
from capstan._group import Group
from capstan._held import Held
from capstan._lib import Error

_ROUND = 128 << 20  # bytes that a rank holds at a time, unless items are larger
_HELD_MAX = 128  # files; every rank opens them all


def _paths(path: str, metadata: Any) -> set[str]:
    names = {place.relative_path for place in (metadata.storage_data or {}).values()}
    return {posixpath.join(path, name) for name in names}


def find_metadata(path: str, rank: int, held: Held) -> Any:
    """None: the directory has none. Not collective."""
    for name in ".metadata", f"__{rank}.metadata", "__0.metadata":
        if _shards.probe(Group(), posixpath.join(path, name), None) != 0:
            continue
        if name == "__0.metadata" and rank != 0:
            raise Error(-errno.ENOENT, f"{path}: no __{rank}.metadata: PyTorch's writer saved "
                        "it with use_collectives=False, and it loads only on as many ranks")
        file = held.stack.enter_context(_file.opened(Group(), posixpath.join(path, name)))
        held.add(file)
        data = numpy.empty(file.size(), numpy.uint8)
        file.read_all(0, data)
        metadata = pickle.loads(data.data)
        if len(paths := _paths(path, metadata)) <= _HELD_MAX:
            for one in sorted(paths):
                held.open(one)
        return metadata
    return None


def _deliver(planner: Any, item: Any, place: Any, data: numpy.ndarray) -> None:
    stream: Any = io.BytesIO(data.data)
    if getattr(place, "transform_descriptors", None):  # such as compression
        from torch.distributed.checkpoint._extension import ExtensionRegistry

        for extension in ExtensionRegistry().from_descriptor_list(place.transform_descriptors):
            stream = extension.transform_from(stream)
        stream = io.BytesIO(stream.read(-1))
    if item.type.name == "BYTE_IO":
        planner.load_bytes(item, stream)
        return
    tensor = torch.load(stream, map_location="cpu", weights_only=True)
    for i, (start, length) in enumerate(zip(item.storage_offsets, item.lengths)):
        tensor = tensor.narrow(i, start, length)
    target = planner.resolve_tensor(item).detach()
    if target.shape != tensor.shape:
        raise Error(-errno.EINVAL, f"{item.storage_index.fqn}: {tensor.shape} for a tensor of "
                                   f"{target.shape}")
    target.copy_(tensor)
    planner.commit_tensor(item, target)


def _read_round(group: Group, path: str, planner: Any, wanted: list[tuple[Any, Any]],
                held: Held) -> None:
    def read_boxes(name: str, boxes: list[_boxes.Box]) -> None:
        name = posixpath.join(path, name)
        if name not in files:
            files[name] = stack.enter_context(contextlib.closing(_handles.Handle(name)))
        files[name].move(boxes)

    def deliver() -> None:
        for (item, place), room in zip(wanted, rooms):
            _deliver(planner, item, place, room)

    rooms = group.attempt(lambda: [numpy.empty(place.length, numpy.uint8)
                                   for _, place in wanted])
    files = held.handles.copy()
    boxes = collections.defaultdict(list)
    for (_, place), room in zip(wanted, rooms):
        boxes[place.relative_path].append(_boxes.whole(place.offset, room))
    with contextlib.ExitStack() as stack:
        _ring.read(group, boxes, read_boxes)
    group.attempt(deliver)


def read(group: Group, path: str, metadata: Any, items: list[Any], planner: Any,
         held: Held) -> None:
    """Give the planner this rank's items. Collective. A round takes the same stretch of
    all files, so ranks that want an item want it in the same round."""
    wanted = group.attempt(lambda: [(item, metadata.storage_data[item.storage_index])
                                    for item in items])
    stretch = _ROUND // max(*group.allgather(len({place.relative_path for _, place in wanted})), 1)
    rounds = collections.defaultdict(list)
    for item, place in wanted:
        rounds[place.offset // stretch].append((item, place))
    for number in sorted(set().union(*group.allgather(set(rounds)))):
        _read_round(group, path, planner, rounds[number], held)
    if not all(group.allgather(_paths(path, metadata) <= held.handles.keys())):
        group.attempt(held.check)
