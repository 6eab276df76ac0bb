# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints: all ranks write one file together, and any number reads it.

_commits.py has the file's format, and why the last checkpoint stays until the next
one is complete. _tree.py has what a dictionary may hold beside tensors.
"""
from __future__ import annotations

import errno
import json
import os
import sys
import threading
import weakref
from typing import Any, Callable, Collection, Iterable, Mapping

import numpy

from capstan import _commits, _dtypes, _file, _join, _regions, _tree
from capstan._lib import Error
from capstan._node import Node
from capstan._tree import Part

__all__ = ["Part", "Saving", "load_checkpoint", "save_checkpoint"]


def _give(name, value):
    """What this rank has of a tensor."""
    part = value if isinstance(value, Part) else None
    try:
        dtype, shape = _dtypes.describe(value if part is None else part.array)
    except Exception as error:  # PyTorch's are of many classes
        raise Error(-errno.EINVAL, f"{name}: {error}") from error
    start = [0] * len(shape)
    if part is None:
        return _commits.Given(dtype, shape, [_commits.Part(start, shape, value)])
    if not shape:
        raise Error(-errno.EINVAL, f"{name}: a number has no rows")
    whole = (part.rows, *shape[1:])
    start[0] = part.start
    return _commits.Given(dtype, whole, [_commits.Part(start, shape, part.array)])


def _pack(values):
    tree, tensors = _tree.pack(values)
    return tree, {name: _give(name, value) for name, value in tensors.items()}


class Saving:
    """A checkpoint that may not be durable yet. Until it is, a load gives the last
    one. The program's end waits for it."""

    def __init__(self, save: Callable[[], int], is_first: bool = True):
        self._outcome: dict[str, Any] = {"is_first": is_first}
        self._thread = threading.Thread(target=self._run, args=(save, self._outcome),
                                        name="capstan-checkpoint")
        self._complain = weakref.finalize(self, _complain, self._outcome)
        self._thread.start()

    @staticmethod
    def _run(save, outcome):
        try:
            outcome["generation"] = save()
        except BaseException as error:  # wait() raises it
            outcome["error"] = error

    def done(self) -> bool:
        """Would wait() return, or raise, at once on this rank?"""
        return not self._thread.is_alive()

    def wait(self) -> int:
        """Wait until it is durable. Returns the generation; raises what failed, the
        same on all ranks."""
        self._thread.join()
        self._complain.detach()
        if "error" in self._outcome:
            raise self._outcome["error"]
        return self._outcome["generation"]


def _complain(outcome):
    """Of a failure that nobody waited for."""
    if "error" in outcome and outcome["is_first"]:
        print(f"capstan: a checkpoint was not saved: {outcome['error']}", file=sys.stderr)


_under_way: list[threading.Thread] = []  # the last one, on all ranks alike


def save_checkpoint(path: str | os.PathLike, tensors: Mapping[Any, Any], comm: Any = None,
                    info: Any = None, meta: Any = None, wait: bool = True) -> Any:
    """Write a checkpoint; the one that is there stays until it is complete.

    tensors  this rank's: {name: array, tensor of PyTorch, or Part}, also dictionaries,
             lists and tuples of them, numbers, strings and None, as state_dict() gives
             them. What several ranks give whole is written by the first of them.
    comm     and info: as for load_safetensors()
    meta     whatever JSON can hold; rank 0's.
    wait     False: return when the tensors are copied, a Saving, and write in a thread;
             under an MPI without MPI_THREAD_MULTIPLE it is written by then

    Collective. Returns the generation.
    """
    for thread in _under_way:
        thread.join()
    _under_way.clear()
    group = _join.to_save(comm, path)
    meta = group.broadcast(group.attempt(json.dumps, meta if group.rank == 0 else None))
    tree, given = group.attempt(_pack, tensors)
    table = _commits.Table(group, given)
    more = {"meta": json.loads(meta),
            "tree": _tree.unite([other for _, other in group.allgather_distinct(tree)])}
    own = None if wait else group.for_thread()
    group.attempt(table.take, own is not None)
    if wait:
        return _commits.save(group, path, info, table, more)
    saving = Saving(lambda: _commits.save(own or group, path, info, table, more),
                    group.rank == 0)
    _under_way.append(saving._thread)
    if own is None:
        saving._thread.join()
    return saving


def _rows(entry, wanted):
    """Those rows of a tensor."""
    shape = tuple(entry["shape"])
    start, stop, _ = slice(*wanted).indices(shape[0])
    return _regions.Part(entry["offset"], _dtypes.stored(entry["dtype"]).itemsize, shape,
                         (start, *[0] * len(shape[1:])), (max(stop - start, 0), *shape[1:]))


def _read_rows(file, tensors, rows):
    """{name: array}: this rank's rows, also none."""
    # What is wrong with them on one rank must not leave the others in the read.
    parts = file.group.attempt(lambda: {
        name: _rows(tensors[name], wanted) for name, wanted in rows.items()})
    data = _regions.read_parts(file, parts.values())
    return {name: _regions.as_array(data[part], _dtypes.stored(tensors[name]["dtype"]),
                                    part.lengths) for name, part in parts.items()}


def _read_whole(file, tensors, names):
    """{name: array}, in memory that the ranks of a node share."""
    found = {}
    regions = [_regions.Region(tensors[name]["offset"], tensors[name]["offset"] +
                               _commits.nbytes(tensors[name]), name) for name in names]
    for run, data in _regions.read(file, regions, Node.find(file.group)):
        for name, piece in zip(run, data):
            found[name] = _regions.as_array(
                piece, _dtypes.stored(tensors[name]["dtype"]), tensors[name]["shape"])
    return found


def _choose(index, names):
    """Of the dictionary that was saved those entries, and tensors: {name: tree}."""
    tree = index.get("tree", ["dict", *([name, ["tensor", name]]
                                        for name in sorted(index["tensors"]))])
    if names is None:
        return tree
    entries = {str(key): [key, value] for key, value in tree[1:]}
    chosen = []
    for name in names:
        if str(name) not in entries and name not in index["tensors"]:
            raise Error(-errno.ENOENT, f"no tensor {name}")
        chosen.append(entries.get(str(name), [name, ["tensor", name]]))
    return ["dict", *chosen]


def load(path: str | os.PathLike, comm: Any,
         names: Iterable[str] | None, rows: dict[str, tuple[int, int]] | None,
         info: Any, bits: Collection[str],
         give: Callable[[str, numpy.ndarray], Any]) -> tuple[dict[Any, Any], Any]:
    """load_checkpoint(), with give(type, array) in place of each array; of the types
    `bits` the array has the bits."""
    names = None if names is None else list(names)
    group = _join.to_load(comm, path, "checkpoint", names)
    with _file.opened(group, path, info) as file:
        last = _commits.find_last(file)
        if last is None:
            raise Error(-errno.ENODATA, f"{path}: no complete checkpoint")
        tensors = last.content["tensors"]
        try:
            tree = _choose(last.content, names)
        except Error as error:
            raise Error(error.code, f"{path}: {error}") from None
        wanted = dict.fromkeys(_tree.names(tree))
        # Whole is what no rank wants in rows.
        rows = {name: rows[name] for name in wanted if name in rows} if rows else {}
        parted = set().union(*group.allgather(set(rows)))
        found = _read_whole(file, tensors, [name for name in wanted if name not in parted])
        if parted:
            found.update(_read_rows(file, tensors, {
                name: rows.get(name, (None,)) for name in wanted if name in parted}))

    def take(name):
        dtype, array = tensors[name]["dtype"], found[name]
        if dtype in _dtypes.DECODE and dtype not in bits:
            array = _dtypes.DECODE[dtype](array)
            del found[name]
        return give(dtype, array)

    return _tree.unpack(tree, take), last.content.get("meta")


def load_checkpoint(path: str | os.PathLike, comm: Any = None,
                    names: Iterable[str] | None = None,
                    rows: dict[str, tuple[int, int]] | None = None,
                    info: Any = None) -> tuple[dict[Any, Any], Any]:
    """Read the last complete checkpoint: (the dictionary that was saved, with arrays for
    its tensors; meta). Collective.

    names  which entries (all), or tensors by their path: "model", "model.fc.bias"; the
           same on all ranks
    rows   {tensor: (start, stop)}: only those rows, this rank's own

    Whole tensors are in a node's memory once, until a rank changes them. What NumPy has
    no type for (BF16, F8_...) comes as float32.
    """
    return load(path, comm, names, rows, info, (), lambda _, array: array)
