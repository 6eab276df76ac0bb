# SPDX-License-Identifier: BSD-3-Clause
"""The file of a checkpoint, from inside.

It holds two commit records, of 4096 bytes each, and behind them the tensors and a
JSON index of the last checkpoint, and perhaps those of the one before:

    0      record A: "CAPCKPT1", u64 generation, u64 index offset, u64 index
           length, u32 CRC32 of the index, u32 CRC32 of the record so far, "R"
    4096   record B, the same
    8192   data

A save writes tensors and index where the last checkpoint's are not, makes them
durable, and only then writes the record that is older: that is the commit. A
load takes the higher generation whose record is whole. So whenever the writers
end, the file is the old checkpoint or the new one. MPI has no rename; this needs
none.

A load that outlasts the next save may read what the save after that has written. So a save
first erases the older record, and a load looks at the end whether its record is still
there. The "R" says that a record's writer does so. Stored records may lack it.

A tensor lies in one piece, rows in order, so that any rank may read any part of
it, however many ranks wrote it. The index:

    begin     where the data do
    tensors   {name: {"dtype", "shape", "offset"}}
    meta      what save_checkpoint() was given, as nearly as JSON has it
    meta_tree the same exactly (_tree.py), where that differs
    ties      {name: earlier name} of tensors that shared their memory; both are stored
    tree      the dictionary that it was given (_tree.py); absent: {name: tensor}
    state     only read: if it is there, it replaces a tree that was stored without subclasses
    per_rank  {"ranks", "own": [[name, rank], ...], "patches"} (_per_rank.py), and "unites":
              true if a load may give a rank the entries that only other ranks have
    torch     what torch.distributed.checkpoint needs beside (distributed.py)
"""
from __future__ import annotations

import errno
import itertools
import json
import math
import os
import struct
import zlib
from typing import Any, Iterable, Iterator, NamedTuple, Sequence

import numpy

from capstan import _boxes, _client, _dtypes, _file, _replicas
from capstan._group import Group
from capstan._lib import Error

_MAGIC = b"CAPCKPT1"
_RECORD = 4096
_BEGIN = 2 * _RECORD
_HEAD = struct.Struct("<8sQQQI")
_ALIGN = 4096


def _record(generation, at, index):
    head = _HEAD.pack(_MAGIC, generation, at, len(index), zlib.crc32(index))
    return (head + struct.pack("<I", zlib.crc32(head)) + b"R").ljust(_RECORD, b"\0")


class _Record(NamedTuple):
    generation: int
    at: int  # of the index
    length: int
    crc: int


def _parse(record):
    """None if it is none."""
    head = record[:_HEAD.size]
    if head[:8] != _MAGIC or \
            record[_HEAD.size:_HEAD.size + 4] != struct.pack("<I",
                                                             zlib.crc32(head)):
        return None
    return _Record(*_HEAD.unpack(head)[1:])


class Last(NamedTuple):
    """The last checkpoint of a file."""
    record: _Record
    slot: int  # of the other record
    content: dict[str, Any]  # its index


def _read_records(file: Any, size: int) -> list[Any]:
    records = numpy.zeros(_BEGIN, numpy.uint8)
    if size >= _BEGIN:
        file.read_all(0, records)
    return [_parse(records[i * _RECORD:(i + 1) * _RECORD].tobytes()) for i in (0, 1)]


def find_last(file: Any) -> Last | None:
    size = file.size()
    return _find_last(file, size, _read_records(file, size))


def _find_last(file, size, found):
    for i in sorted((0, 1), key=lambda i: found[i].generation if found[i] else 0,
                    reverse=True):
        record = found[i]
        if record is None or record.at + record.length > size:
            continue
        index = numpy.empty(record.length, numpy.uint8)
        file.read_all(record.at, index)
        if zlib.crc32(index.tobytes()) == record.crc:
            return Last(record, 1 - i, json.loads(index.tobytes()))
    return None


def is_unfinished(first: bytes) -> bool:
    """Of a file without a checkpoint, by its first 8 bytes: did a save begin it?"""
    return first in (b"", bytes(8), _MAGIC)


def unfinished(path: Any) -> Error:
    return Error(-errno.ENODATA, f"{path}: no complete checkpoint: its first save was ended, or "
                                 "is still running")


def need_last(file: Any) -> Last:
    last = find_last(file)
    if last is not None:
        return last
    first = numpy.empty(min(file.size(), 8), numpy.uint8)
    file.read_all(0, first)
    if is_unfinished(first.tobytes()):
        raise unfinished(file.path)
    remedy = "; if torch.save() did, give torch.load() the file from fsspec.open()" \
        if first.tobytes().startswith(b"PK\3\4") else ""
    raise Error(-errno.ENODATA, f"{file.path}: no complete checkpoint: neither "
                                f"save_checkpoint() nor StorageWriter wrote this file{remedy}")


def check_intact(file: Any, last: Last) -> None:
    """Raise an Error unless all that was read so far is that checkpoint's. Collective."""
    is_intact = last.record in _read_records(file, file.size())
    file.group.agree(None if is_intact else Error(-errno.ESTALE, (
        f"{file.path}: later saves have overwritten this checkpoint while it was read: load "
        "again, or save each step to a file of its own")))


class Part(NamedTuple):
    """What this rank has of a tensor."""
    start: Sequence[int]
    lengths: Sequence[int]
    data: Any  # array, or tensor

    def box(self) -> tuple[tuple[int, ...], tuple[int, ...]]:
        return tuple(self.start), tuple(self.lengths)

    def cut(self, index: tuple[slice, ...]) -> Part:
        """A box within this part, in the same memory."""
        lengths = [one.stop - one.start for one in index]
        if lengths == list(self.lengths):
            return self
        data = self.data.detach() if hasattr(self.data, "detach") else numpy.asarray(self.data)
        return Part([at + one.start for at, one in zip(self.start, index)], lengths, data[index])


# {ranks: (name, box) of the parts that exactly those ranks have with equal values}
Holders = dict[tuple[int, ...], list[tuple[str, Any]]]


class Given(NamedTuple):
    """A tensor, and what this rank has of it."""
    dtype: str
    shape: Sequence[int]
    parts: list[Part]


def nbytes(entry: dict[str, Any]) -> int:
    size = _dtypes.stored(entry["dtype"]).itemsize
    for n in entry["shape"]:
        size *= n
    return size


def _is_whole(shape, boxes):
    """Do they cover it, and each element once? Then the corners of neighbours cancel
    each other out, and those of the whole are left."""
    split = [i for i, n in enumerate(shape) if any(lengths[i] != n for _, lengths in boxes)]
    corners: dict[tuple[int, ...], int] = {}
    whole = [0] * len(shape), shape
    for (start, lengths), weight in [(whole, -1), *((box, 1) for box in boxes)]:
        for ends in itertools.product((0, 1), repeat=len(split)):
            corner = tuple(start[i] + end * lengths[i] for i, end in zip(split, ends))
            corners[corner] = corners.get(corner, 0) + weight * (-1) ** sum(ends)
    return not any(corners.values())


def describe(own: dict[str, Given]) -> dict[str, Any]:
    """What other ranks must know of them."""
    return {name: (given.dtype, list(given.shape),
                   [part.box() for part in given.parts if 0 not in part.lengths])
            for name, given in own.items()}


def merge(described: Iterable[tuple[int, dict[str, Any]]]
          ) -> tuple[dict[str, dict[str, Any]], dict[str, dict[Any, int]]]:
    """Of (rank, describe()) the entries of the index, and the first rank that has each
    box of each tensor. Raises an Error unless all tensors are whole."""
    entries: dict[str, dict[str, Any]] = {}
    owners: dict[str, dict[Any, int]] = {}
    for rank, tensors in described:
        for name, (dtype, shape, boxes) in tensors.items():
            entry = entries.setdefault(name, {"dtype": dtype, "shape": shape})
            if entry != {"dtype": dtype, "shape": shape}:
                raise Error(-errno.EINVAL, f"{name}: ranks differ on its type or shape")
            for box in boxes:
                owners.setdefault(name, {}).setdefault(box, rank)
    for name, entry in entries.items():
        if 0 not in entry["shape"] and not _is_whole(entry["shape"], owners.get(name, ())):
            raise Error(-errno.EINVAL, f"{name}: parts of {entry['shape']} are nobody's, "
                                       "or two ranks'")
    return entries, owners


def _is_one_file(group: Group, path: Any) -> bool:
    """True if all ranks surely reach the same file, which a local path does not promise."""
    name = _client.direct(os.fsdecode(path))
    return len(set(group.allgather(name))) == 1 and _client.is_remote(name)


class Table:
    """The tensors of all ranks: `entries`, and `mine`, the parts that this rank is to write.
    The `holders` of a part share it; any other is written by the first rank that gives it.
    `aliases` map the names of ranks' own tensors to those that are written. Collective."""

    def __init__(self, group: Group, path: Any, own: dict[str, Given], holders: Holders,
                 aliases: dict[str, str] | None = None):
        self.aliases = aliases or {}
        # In two rounds, so that the tensors that all ranks name alike are sent once.
        self.entries, owners = group.attempt(merge, [
            (ranks[0], tensors) for is_own in (False, True)
            for ranks, tensors in group.allgather_distinct(describe(
                {name: given for name, given in own.items() if (name in self.aliases) == is_own}))])
        parts = {(name, part.box()): part for name, given in own.items() for part in given.parts}
        self.mine: list[tuple[str, Part]] = []
        if _is_one_file(group, path):
            self.mine = group.attempt(list, self._deal(parts, holders, group.nodes(), group.rank))
        self.mine += [(name, part) for (name, box), part in parts.items()
                      if owners.get(name, {}).get(box) == group.rank]

    def _deal(self, parts: dict[Any, Part], holders: Holders, nodes: list[int],
              rank: int) -> Iterator[tuple[str, Part]]:
        """Take the replicated parts out of `parts`, and yield this rank's share of them."""
        for ranks, keys in holders.items():
            row = [(name, parts.pop((name, box)),
                    _dtypes.stored(self.entries[name]["dtype"]).itemsize or 1)
                   for name, box in sorted(set(keys))]
            edges = [0, *itertools.accumulate(math.prod(part.lengths) * itemsize
                                              for _, part, itemsize in row)]
            share = _replicas.share(edges[-1], ranks, nodes, rank)
            for at, (name, part, itemsize) in zip(edges, row):
                for index in _replicas.boxes(part.lengths, (share.start - at) // itemsize,
                                             (share.stop - at) // itemsize):
                    yield name, part.cut(index)

    def take(self, must_copy: bool = False) -> None:
        """Have this rank's parts as arrays."""
        self.mine = [(name, part._replace(data=_dtypes.take(part.data, must_copy)))
                     for name, part in self.mine]


def _lay_out(entries, begin):
    """Give each tensor its place from there on. @return the end."""
    for name in sorted(entries):
        entries[name]["offset"] = begin
        begin += -(-nbytes(entries[name]) // _ALIGN) * _ALIGN
    return begin


def write(file: Any, entries: dict[str, dict[str, Any]],
          parts: Iterable[tuple[str, Part]]) -> None:
    """Bring this rank's parts, which are arrays, to their tensors' places. Collective."""
    file.move([_boxes.Box(entries[name]["offset"], part.data.itemsize, entries[name]["shape"],
                          part.start, part.lengths, part.data.ctypes.data)
               for name, part in parts], True)


class Writing:
    """A checkpoint that is being written. Each call is collective over its file's ranks."""

    def __init__(self, file: Any, entries: dict[str, dict[str, Any]],
                 aliases: dict[str, str] | None = None):
        """Give the tensors their offsets, clear of the last checkpoint: before it, if there
        is room. The checkpoint before the last is given up."""
        size, self._aliases = file.size(), aliases or {}
        self._entries, self._records = entries, _read_records(file, size)
        last = _find_last(file, size, self._records)
        self._slot: int = last.slot if last is not None else 0
        self._generation: int = last.record.generation + 1 if last is not None else 1
        self._begin, self._limit, self._behind = _BEGIN, None, 0
        self._end = _lay_out(entries, _BEGIN)
        if last is not None:
            self._limit = last.content["begin"]
            self._behind = -(-(last.record.at + last.record.length) // _ALIGN) * _ALIGN
            if self._end >= self._limit:
                self._begin, self._limit = self._behind, None
                self._end = _lay_out(entries, self._begin)
        if self._records[self._slot] is not None:
            self._write_first(file, self._slot * _RECORD, bytes(_RECORD))
            self._records[self._slot] = None

    def _index(self, at: int, more: dict[str, Any], objects: dict[str, bytes]) -> bytes:
        entries = {**self._entries,
                   **{alias: self._entries[name] for alias, name in self._aliases.items()}}
        for name, data in objects.items():
            entries[name] = {"dtype": "|u1", "shape": [len(data)], "offset": at}
            at += len(data)
        return json.dumps({"begin": self._begin, **more, "tensors": entries}).encode()

    def commit(self, file: Any, more: dict[str, Any],
               objects: dict[str, bytes] | None = None) -> int:
        """Make it the last one. The tensors are durable, or were written by the file's
        ranks. `objects` become tensors of bytes, in front of the index. @return its
        generation."""
        objects = objects or {}
        data, at = b"".join(objects.values()), self._end
        index = self._index(at, more, objects)
        if self._limit is not None and at + len(data) + len(index) > self._limit:
            at = self._behind
            index = self._index(at, more, objects)
        # The order is all: what a record names is durable before it is written.
        self._write_first(file, at, data + index)
        if _read_records(file, file.size()) != self._records:
            raise Error(-errno.EBUSY, f"{file.path}: another process saved to it at the same "
                        "time, so it may hold parts of both: save again, with all ranks "
                        "together or to a file for each")
        self._write_first(file, self._slot * _RECORD,
                          _record(self._generation, at + len(data), index))
        return self._generation

    @staticmethod
    def _write_first(file, offset, data):
        """The first rank's bytes, and all that was written before them, durable."""
        size = len(data) if file.group.rank == 0 else 0
        file.write_all(offset, numpy.frombuffer(data[:size], numpy.uint8))
        file.sync()


def save(group: Group, path: Any, info: Any, table: Table, more: dict[str, Any]) -> int:
    """Write a checkpoint and commit it. Collective. @return its generation."""
    with _file.opened(group, path, info, True) as file:
        writing = Writing(file, table.entries, table.aliases)
        write(file, table.entries, table.mine)
        generation = writing.commit(file, more)
    if group.rank == 0 and not file.is_mpi:  # MPI-IO has a hint for that
        _client.hint_commit(path)
    return generation
