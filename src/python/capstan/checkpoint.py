# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints: all ranks write one file together, and any number reads it.

_commits.py has the file's format, and why the last checkpoint stays until the next
one is complete. _tree.py has what a dictionary may hold beside tensors.
"""
from __future__ import annotations

import errno
import os
from typing import Any, Callable, Collection, Iterable, Mapping

import numpy

from capstan import _commits, _dtypes, _file, _join, _per_rank, _regions, _saved, _saving, _tree
from capstan._group import Group
from capstan._lib import Error
from capstan._node import Node
from capstan._saving import Saving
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
    return tree, {name: _give(name, value) for name, value in tensors.items()}, tensors


def _memory_of(value: Any) -> Any:
    """Equal for two tensors that are the same elements in the same memory; None: it has none."""
    if isinstance(value, numpy.ndarray) and value.size > 0:
        return value.ctypes.data, value.dtype, value.shape, value.strides
    if hasattr(value, "detach") and value.numel() > 0 and value.data_ptr() != 0:
        return (value.device, value.data_ptr(), value.dtype, value.shape, value.stride(),
                value.is_conj(), value.is_neg())
    return None


def _index_ties(group: Group, tensors: dict[str, Any]) -> dict[str, Any]:
    """What the index says of tied tensors: those that all ranks tie alike. Collective."""
    firsts: dict[Any, str] = {}
    own = {name: firsts.setdefault(_memory_of(value) or name, name)
           for name, value in tensors.items()}
    tied = {name: first for name, first in own.items() if name != first}
    found = {name: first for _, other in group.allgather_distinct(tied)
             for name, first in other.items()}
    if not found:
        return {}
    untied = {name for _, names in group.allgather_distinct(
        [name for name, first in found.items() if own.get(name) != own.get(first)])
        for name in names}
    return {"ties": {name: first for name, first in found.items()
                     if name not in untied and first not in found}}


def _keep_each(group: Group, tree: Any, given: dict[str, _commits.Given],
               firsts: dict[str, int], is_private: bool) -> tuple[dict[str, Any], dict[str, str]]:
    """Rename the tensors that differ. Returns what the index says of ranks, and the names
    under which ranks find the tensors that an earlier rank has too. Collective."""
    def check_names() -> None:
        for name in taken.intersection(aliases):
            raise Error(-errno.EINVAL, f"{name}: the checkpoint needs this name for that rank's "
                                       "own value: rename the entry")

    first, taken = group.broadcast(tree), set(given)
    given.update({_per_rank.own_name(name, rank): given.pop(name) for name, rank in firsts.items()})
    said = group.allgather((firsts, _per_rank.make_patch(first, tree)))
    if not any(names or patch for names, patch in said):
        return {"tree": first}, {}
    aliases = {_per_rank.own_name(name, rank): _per_rank.own_name(name, holder)
               for rank, (names, _) in enumerate(said) for name, holder in names.items()}
    group.attempt(check_names)
    return {"tree": first, "per_rank": {
        "ranks": group.size, "patches": [patch for _, patch in said], "unites": not is_private,
        "own": [[name, rank] for rank, (names, _) in enumerate(said) for name in names]}}, aliases


def _keep_first(group: Group, tree: Any) -> dict[str, Any]:
    return {"tree": _tree.unite([other for _, other in group.allgather_distinct(tree)], [])}


def save_checkpoint(path: str | os.PathLike, tensors: Mapping[Any, Any], comm: Any = None,
                    info: Any = None, meta: Any = None, wait: bool = True,
                    per_rank: bool | None = None) -> Any:
    """Write a checkpoint; the one that is there stays until it is complete.

    tensors  this rank's: {name: array, tensor of PyTorch, or Part}, also dictionaries,
             lists, tuples and sets of them, numbers, strings and None, as state_dict()
             gives them. What would not come back equal is refused.
    per_rank None: each rank's values are saved, and equal tensors once. To find those, each
             rank sums the tensors that others give too. True: the same, but no load gives a
             rank the entries that only others have. False: nothing is compared; the first
             rank's value of each name is saved, and a load gives the names of all ranks.
    comm     and info: as for load_safetensors()
    meta     a value without tensors; rank 0's.
    wait     False: return when the tensors are copied, a Saving, and write in a thread;
             under an MPI without MPI_THREAD_MULTIPLE it is written by then

    Collective. Returns the generation. Raises the failure of an earlier save with wait=False,
    unless its wait() has, and saves nothing then.
    """
    _saving.join()  # it may use the same group
    group = _join.to_save(comm, path)
    _saving.raise_earlier(group)
    meta = group.broadcast(group.attempt(_tree.pack_meta, meta if group.rank == 0 else None))
    tree, given, values = group.attempt(_pack, tensors)
    if per_rank or per_rank is None:
        firsts, holders = _per_rank.compare(group, given)
        trees, aliases = _keep_each(group, tree, given, firsts, bool(per_rank))
    else:
        holders, trees, aliases = {}, _keep_first(group, tree), {}
    more = {**meta, **_index_ties(group, values), **trees}
    table = _commits.Table(group, path, given, holders, aliases)
    own = None if wait else group.for_thread()
    group.attempt(table.take, own is not None)
    if wait:
        return _commits.save(group, path, info, table, more)
    saving = Saving(lambda: _commits.save(own or group, path, info, table, more))
    if own is None:
        _saving.join()
    return saving


def _rows(entry, wanted):
    """Those rows of a tensor; None: all of it."""
    shape = tuple(entry["shape"])
    if wanted is None:
        return _regions.Part(entry["offset"], _dtypes.stored(entry["dtype"]).itemsize, shape,
                             (0,) * len(shape), shape)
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


def _read(file: Any, saved: _saved.Saved, rows: dict[str, Any]) -> dict[str, numpy.ndarray]:
    """This rank's tensors. Collective."""
    wanted = list(dict.fromkeys(leaf[1] for tree in (saved.tree, saved.others)
                                for leaf in _tree.leaves(tree)))
    ties = {name: saved.ties[name] for name in saved.ties.keys() & wanted
            if name not in rows and saved.ties[name] not in rows}
    wanted = list(dict.fromkeys(ties.get(name, name) for name in wanted))
    # An offset alone names no tensor: an empty one has that of its neighbour.
    whole = {name: (saved.tensors[name]["offset"], _commits.nbytes(saved.tensors[name]))
             for name in wanted if name not in rows}
    # Read together is what all ranks want whole.
    others = [other for _, other in file.group.allgather_distinct((whole, len(wanted)))]
    common = [name for name in whole
              if all(extents.get(name) == whole[name] for extents, _ in others)]
    found = _read_whole(file, saved.tensors, common)
    if any(count > len(common) for _, count in others):
        found.update(_read_rows(file, saved.tensors, {
            name: rows.get(name) for name in wanted if name not in found}))
    return {**found, **{name: found[first].view() for name, first in ties.items()}}


def load(path: str | os.PathLike, comm: Any,
         names: Iterable[str] | None, rows: dict[str, tuple[int, int]] | None,
         info: Any, bits: Collection[str], give: Callable[[str, numpy.ndarray], Any],
         rank: int | None = None) -> tuple[dict[Any, Any], Any]:
    """load_checkpoint(), with give(type, array) in place of each array; of the types
    `bits` the array has the bits."""
    names = None if names is None else list(names)
    group = _join.to_load(comm, path, "checkpoint", names)
    with _file.opened(group, path, info) as file:
        last = _commits.need_last(file)
        saved = group.attempt(_saved.Saved, file.path, last.content, names, group.place, rank)
        found = _read(file, saved, rows or {})
        _commits.check_intact(file, last)
    flat: dict[str, Any] = {}

    def take(name: str, kind: str = "") -> Any:
        dtype, array = saved.tensors[name]["dtype"], found.pop(name, None)
        if array is None:  # it was asked for twice
            return flat[name]
        if dtype in _dtypes.DECODE and dtype not in bits:
            array = _dtypes.DECODE[dtype](array)
        if kind == "object":
            flat[name] = _saved.unpickle(file.path, name, array.tobytes())
        elif saved.is_array(name, kind):
            flat[name] = array
        else:
            flat[name] = give(dtype, array)
        return flat[name]

    state, others = _tree.unpack(saved.tree, take), _tree.unpack(saved.others, take)
    return _tree.WithOthers(state, others) if others else state, _tree.unpack_meta(last.content)


def load_checkpoint(path: str | os.PathLike, comm: Any = None,
                    names: Iterable[str] | None = None,
                    rows: dict[str, tuple[int, int]] | None = None,
                    info: Any = None, rank: int | None = None) -> tuple[dict[Any, Any], Any]:
    """Read the last complete checkpoint: (the dictionary that was saved, with arrays for
    its tensors; meta). Collective.

    names  which entries (all), or values by their path: "model", "model.fc.bias"; the
           same on all ranks
    rows   {tensor: (start, stop)}: only those rows, this rank's own
    rank   whose values, where ranks have saved different ones. By default each rank gets its
           own. Another number of ranks gets the entries of all, with the first rank's
           statistics of BatchNorm, and an Error if anything else differs.

    Whole tensors are in a node's memory once, until a rank changes them. What NumPy has
    no type for (BF16, F8_...) comes as float32.
    """
    return load(path, comm, names, rows, info, (), lambda _, array: array, rank)
