# SPDX-License-Identifier: BSD-3-Clause
"""Safetensors files on all ranks: what all want leaves the servers once.

The format: u64 length of a JSON header, the header ({name: {"dtype", "shape",
"data_offsets"}}), then the tensors, one behind the other. _shards.py has that of
models in several files, _dtypes.py the types.
"""
from __future__ import annotations

import collections
import contextlib
import errno
import json
import os
import warnings
from typing import Any, Callable, Collection, Iterator, NamedTuple

import numpy

from capstan import _commits, _dtypes, _file, _join, _regions, _shards, _transformers, _tree
from capstan._group import Group
from capstan._lib import Error
from capstan._node import Node

HEADER_MAX = 100 << 20  # as the format's own library has it
DTYPES = _dtypes.STORED


class _Entry(NamedTuple):
    """What the header says of a tensor; its bytes are counted from the header's end."""
    type: str
    shape: tuple[int, ...]
    begin: int
    end: int
    is_known: bool  # its type can be read


class SafeTensors:
    """A safetensors file that all ranks have open. Each call is collective.

    bits    True: give the bits of what NumPy has no type for (BF16, F8_...) as
            whole numbers, not the values as float32; or the types to do so for
    """

    def __init__(self, path: str | os.PathLike, comm: Any = None, info: Any = None,
                 bits: bool | Collection[str] = False):
        self.path = path
        self._group = _join.to_load(comm, path, "file")
        self.comm = self._group.comm
        as_bits = _dtypes.DECODE if bits is True else bits or ()
        self._decode = {name: decode for name, decode in _dtypes.DECODE.items()
                        if name not in as_bits}
        self._file = _file.open_file(self._group, path, info)
        try:
            self._read_header()
        except Error:
            self._file.close()
            raise

    def _refuse(self, why):
        raise Error(-errno.EPROTO, f"{self.path}: not safetensors: {why}")

    def _read_header(self):
        size = self._file.size()
        first = numpy.empty(min(size, 8), numpy.uint8)
        self._file.read_all(0, first)
        if _commits.is_unfinished(first.tobytes()):
            if _commits.find_last(self._file) is not None:
                self._refuse("a checkpoint, for load_checkpoint() or StorageReader")
            if size > 0:
                raise _commits.unfinished(self.path)
            self._refuse("0 bytes; if it is to be a checkpoint, its first save was ended")
        if size < 8:
            self._refuse(f"{size} bytes")
        length = int.from_bytes(first.tobytes(), "little")
        if length > min(size - 8, HEADER_MAX):
            self._refuse(f"a header of {length} bytes in a file of {size}")
        header = numpy.empty(length, numpy.uint8)
        self._file.read_all(8, header)
        self._data, self._size = 8 + length, size
        try:
            header = json.loads(header.tobytes())
            self.metadata = header.pop("__metadata__", {})
            self._tensors = {name: self._check(name, entry)
                             for name, entry in header.items()}
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            self._refuse(f"header: {error!r}")

    def _check(self, name, entry):
        shape = tuple(int(n) for n in entry["shape"])
        begin, end = (int(n) for n in entry["data_offsets"])
        kind = str(entry["dtype"])
        entry = _Entry(kind, shape, begin, end, kind in DTYPES)
        if kind == "F4":  # in pairs, where rows are whole bytes
            entry = entry._replace(shape=(*shape[:-1], shape[-1] // 2)) \
                if shape and shape[-1] % 2 == 0 else entry._replace(is_known=False)
        if any(n < 0 for n in shape):
            self._refuse(f"{name}: shape {shape}")
        if not 0 <= begin <= end <= self._size - self._data or \
                entry.is_known and end - begin != _nbytes(entry):
            self._refuse(f"{name}: bytes {begin} to {end} for {shape}")
        return entry

    def _add_name(self, name: str, of: str) -> None:
        self._tensors[name] = self._tensors[of]

    def _find(self, name):
        """The entry of a tensor that can be given."""
        if name not in self._tensors:
            raise Error(-errno.ENOENT, f"{self.path}: no tensor {name}")
        entry = self._tensors[name]
        if not entry.is_known:
            why = "has rows of an odd length" if entry.type == "F4" else "is not known"
            raise Error(-errno.ENOTSUP, f"{self.path}: tensor {name}: its type, "
                                        f"{entry.type}, {why}")
        return entry

    def __iter__(self) -> Iterator[str]:
        return iter(self._tensors)

    def __len__(self) -> int:
        return len(self._tensors)

    def __contains__(self, name: str) -> bool:
        return name in self._tensors

    def shape(self, name: str) -> tuple[int, ...]:
        """Of the array that read() gives."""
        entry = self._tensors[name]
        if entry.is_known and entry.type == "F4" and "F4" in self._decode:
            return (*entry.shape[:-1], 2 * entry.shape[-1])
        return entry.shape

    def type(self, name: str) -> str:
        """As the file has it: "BF16"."""
        return self._tensors[name].type

    def offset(self, name: str) -> int:
        """Where it begins in the file."""
        return self._data + self._tensors[name].begin

    def dtype(self, name: str) -> numpy.dtype:
        """Of the array that read() gives."""
        if self.type(name) in self._decode:
            return numpy.dtype("f4")
        return numpy.dtype(DTYPES[self._find(name).type])

    def read(self, name: str, start: int = 0,
             stop: int | None = None) -> numpy.ndarray:
        """A tensor, or its rows start to stop along the first axis: the same on
        all ranks (each byte is read once) or this rank's own."""
        # What is wrong on one rank only must not leave the others in the read.
        begin, array = self._group.attempt(self._rows, name, start, stop)
        self._file.read_all(self._data + begin, array)
        decode = self._decode.get(self.type(name))
        return decode(array) if decode is not None else array

    def _rows(self, name, start, stop):
        """Where they begin, and room for them."""
        kind, shape, begin, *_ = self._find(name)
        dtype = numpy.dtype(DTYPES[kind])
        if shape and not (start == 0 and stop is None):
            start, stop, _ = slice(start, stop).indices(shape[0])
            row = dtype.itemsize
            for n in shape[1:]:
                row *= n
            begin += start * row
            shape = (max(stop - start, 0),) + shape[1:]
        return begin, numpy.empty(shape, dtype)

    def refused(self) -> dict[str, Error]:
        """The tensors whose type is not known, each with what read() raises."""
        errors = {}
        for name in self:
            try:
                self._find(name)
            except Error as error:
                errors[name] = error
        return errors

    def read_whole(self, names: Collection[str] | None = None
                   ) -> dict[str, numpy.ndarray]:
        """All tensors whose type is known, or those of them; the same on all
        ranks."""
        found: dict[str, Any] = dict.fromkeys(self._known(names))
        found.update(self.read_each(names))
        return found

    def _known(self, names):
        return [name for name, entry in self._tensors.items()
                if entry.is_known and (names is None or name in names)]

    def read_each(self, names: Collection[str] | None = None, node: Node | None = None
                  ) -> Iterator[tuple[str, numpy.ndarray]]:
        """The same one by one, by place in the file; in memory that the ranks of a
        node share, if it is given."""
        regions = [_regions.Region(self.offset(name), self._data + self._tensors[name].end,
                                   name) for name in self._known(names)]
        for run, data in _regions.read(self._file, regions, node):
            # None of the run is kept where most of it is not needed.
            has_decoded = any(self.type(name) in self._decode for name in run)
            for name, piece in zip(run, data):
                entry = self._tensors[name]
                array = _regions.as_array(piece, numpy.dtype(DTYPES[entry.type]),
                                          entry.shape)
                decode = self._decode.get(entry.type)
                if decode is not None:
                    yield name, decode(array)
                else:
                    yield name, array.copy() if has_decoded else array

    def read_parts(self, shard: Callable[[str, tuple[int, ...]], Any],
                   names: Collection[str] | None = None, share: bool = True
                   ) -> dict[str, numpy.ndarray]:
        """This rank's parts of them: shard and share are as for load_safetensors()."""
        # What is wrong on one rank only must not leave the others in the read.
        parts = self._group.attempt(self._choose, shard, self._known(names))
        data = _regions.read_parts(self._file, parts.values(), share)
        users = collections.Counter(parts.values())
        found = {}
        for name, part in parts.items():
            users[part] -= 1
            array = _regions.as_array(data[part] if users[part] else data.pop(part),
                                      numpy.dtype(DTYPES[self.type(name)]), part.lengths)
            decode = self._decode.get(self.type(name))
            found[name] = decode(array) if decode is not None else array
        return found

    def _choose(self, shard, names):
        parts = {}
        for name in names:
            kind, shape, begin, *_ = self._tensors[name]
            index = shard(name, shape)
            if index is not None:
                parts[name] = _regions.Part(self._data + begin, _dtypes.stored(kind).itemsize,
                                            shape, *_part(name, shape, index))
        return parts

    def close(self) -> None:
        """Close the file. Collective."""
        self._file.close()

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        if exception[0] is None or issubclass(exception[0], Error):
            self.close()


def _nbytes(entry):
    size = numpy.dtype(DTYPES[entry.type]).itemsize
    for n in entry.shape:
        size *= n
    return size


def _part(name, shape, index):
    """Where the part of a tensor begins, and its lengths."""
    if index is Ellipsis:
        index = ()
    index = index if isinstance(index, tuple) else (index,)
    if len(index) > len(shape) or \
            not all(isinstance(one, slice) and one.step in (None, 1) for one in index):
        raise Error(-errno.EINVAL, f"{name}: {index} are not slices of {shape}")
    edges = [one.indices(n)[:2] for one, n in zip(index, shape)]
    edges += [(0, n) for n in shape[len(index):]]
    return (tuple(begin for begin, _ in edges),
            tuple(max(end - begin, 0) for begin, end in edges))


def rows_of(comm: Any) -> Callable[[str, tuple[int, ...]], Any]:
    """A shard() that gives each rank as many rows, and all of them a single number."""
    rank, size = comm.place if isinstance(comm, Group) else (comm.rank, comm.size)

    def shard(_, shape):
        if not shape:
            return ...
        return slice(*(shape[0] * (rank + i) // size for i in (0, 1)))

    return shard


class Model:
    """The files of a model, open on all ranks of a group until `stack` is closed.

    files   each with the names of the tensors to take from it
    ties    {name that was left out: name of the same tensor}, if they are asked for
    conversion  if transformers has other names or values for its tensors
    """

    def __init__(self, stack: contextlib.ExitStack, group: Group, path: str | os.PathLike,
                 info: Any, bits: bool | Collection[str], has_ties: bool):
        shards = _shards.find(group, path, info)
        files = _shards.open_all(
            shards, lambda path: stack.enter_context(
                SafeTensors(path, group, info, bits)))
        self.files = list(zip(files, _shards.share_out(shards, files)))
        self.refused: dict[str, Error] = {}
        for file in files:
            self.refused.update(file.refused())
        self.ties, self.conversion = _transformers.find(group, path, info, files, {
            name: tuple(file.shape(name)) for file, names in self.files for name in file
            if name in names and name not in self.refused}) if has_ties else ({}, None)
        for name, stored in self.ties.items():
            file, names = next(pair for pair in self.files if stored in pair[1])
            file._add_name(name, stored)
            names.add(name)

    def names(self) -> Iterator[str]:
        """Of all that can be read, as the files' headers have them."""
        for file, names in self.files:
            yield from (name for name in file if name in names and
                        name not in self.refused)


def _load_parts(model, shard, share, give):
    return {name: give(file.type(name), array) for file, names in model.files
            for name, array in file.read_parts(shard, names, share).items()}


def _load_whole(model, node, give):
    tensors = dict.fromkeys(model.names())
    for file, names in model.files:
        for name, array in file.read_each(names - model.ties.keys(), node):
            tensors[name] = give(file.type(name), array)
    return tensors | {name: tensors[stored] for name, stored in model.ties.items()}


def load(path: str | os.PathLike, comm: Any, info: Any,
         bits: bool | Collection[str], give: Callable[[str, numpy.ndarray], Any],
         shard: str | Callable[[str, tuple[int, ...]], Any] | None = None,
         share: bool = True, has_ties: bool = False, rename: bool = False) -> dict[str, Any]:
    """load_safetensors(), with give(type, array) in place of each array."""
    if isinstance(shard, str) and shard != "rows":
        raise Error(-errno.EINVAL, f"shard={shard!r} is neither 'rows' nor a function")
    group = _join.to_load(comm, path, "model", shard is None, share, has_ties,
                          needs_rank=shard == "rows")
    with contextlib.ExitStack() as stack:
        model = Model(stack, group, path, info, bits, has_ties)
        if shard is not None and rename and model.conversion is not None:
            for error in model.conversion.refusals(
                    "which cannot be done with a shard: rename=False gives the file's").values():
                raise error
        if shard is not None:
            shard = rows_of(group) if isinstance(shard, str) else shard
            tensors = _load_parts(model, shard, share, give)
        else:
            tensors = _load_whole(model, Node.find(group, not share), give)
    others: dict[str, Any] = dict(model.refused)
    if rename and shard is None and model.conversion is not None:
        stored = tensors
        tensors, refused = _transformers.rename(model.conversion, stored, model.ties)
        others.update({name: stored[name] for name in stored.keys() - tensors.keys()}, **refused)
    if model.refused and group.place[0] == 0:
        warnings.warn(f"left out: {'; '.join(map(str, model.refused.values()))}",
                      stacklevel=3)
    return _tree.WithOthers(tensors, others) if others else tensors


def load_safetensors(path: str | os.PathLike, comm: Any = None, info: Any = None,
                     bits: bool = False,
                     shard: str | Callable[[str, tuple[int, ...]], Any] | None = None,
                     share: bool = True) -> dict[str, numpy.ndarray]:
    """The tensors of a model on all ranks: {name: array}. Collective.

    path    a safetensors file, the index of a model in several files
            (model.safetensors.index.json), or a directory with either
    comm    None: all ranks of the job; a communicator of mpi4py; a process group of
            PyTorch; "self": this process alone
    info    hints, where MPI-IO reads
    bits    give what NumPy has no type for (BF16, F8_...) as its bits, not as
            float32
    shard   None: all ranks get whole tensors
            "rows": each rank gets its part of the rows, in order of the ranks
            shard(name, shape): what this rank gets of a tensor: a slice or a tuple
            of slices; ... for all of it; None to leave it out. Of F4 the last
            dimension counts pairs.
    share   equal tensors are in a node's memory once, until a rank changes them;
            False: each rank has memory of its own from the beginning

    Each byte that a rank wants is read once for all. A tensor whose type is not
    known is left out, with a warning; asking the dict for it raises an Error.
    """
    return load(path, comm, info, bits, lambda _, array: array, shard, share)
