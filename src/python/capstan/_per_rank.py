# SPDX-License-Identifier: BSD-3-Clause
"""Values that ranks save under one name, and that differ: random states, shards.

A tensor that differs from the first rank's is stored as NAME@rankN. Equal ones among those have
one offset. The other values of a rank are a patch of the first rank's tree:
[[indices of a place, value], ...].
"""
from __future__ import annotations

import collections
import errno
import zlib
from typing import Any, Iterable, NamedTuple

from capstan import _commits, _dtypes
from capstan._group import Group
from capstan._lib import Error

# The buffers of BatchNorm. They differ between the ranks of DistributedDataParallel, whose next
# forward pass gives all ranks those of the first.
_STATISTICS = "running_mean", "running_var", "num_batches_tracked"


def own_name(name: str, rank: int) -> str:
    return f"{name}@rank{rank}"


def _sums(own: dict[str, _commits.Given], counts: dict[Any, int]) -> dict[Any, Any]:
    return {key: (given.dtype, tuple(given.shape),
                  zlib.crc32(_dtypes.take(part.data).reshape(-1).view("u1").data))
            for key, given, part in _keyed(own) if counts[key] > 1}


def _keyed(own: dict[str, _commits.Given]) -> list[tuple[Any, _commits.Given, _commits.Part]]:
    """Ranks that have the same key give the same tensor whole, or the same part of it."""
    return [((name, None if tuple(part.lengths) == tuple(given.shape) else part.box()),
             given, part) for name, given in own.items() for part in given.parts]


class Comparison(NamedTuple):
    """This rank's tensors beside those of the first rank that gives them."""
    firsts: dict[str, int]  # those that differ, each with the lowest rank that has these values
    holders: _commits.Holders  # of the equal ones


def _firsts(sums: dict[Any, Any], first: dict[Any, Any],
            said: list[tuple[list[int], Any]]) -> dict[str, int]:
    differing = [key for key in sums if sums[key] != first[key]]
    for name, box in differing:
        if box is not None:
            raise Error(-errno.EINVAL, f"{name}: two ranks give other values for one part: give "
                                       "each its own rows, or pass per_rank=False for the first's")
    return {key[0]: next(ranks[0] for ranks, other in said if other.get(key) == sums[key])
            for key in differing}


def compare(group: Group, own: dict[str, _commits.Given]) -> Comparison:
    """Compare the checksums of the tensors that several ranks give. Collective."""
    counts: dict[Any, int] = collections.Counter()
    for ranks, keys in group.allgather_distinct([key for key, _, _ in _keyed(own)]):
        for key in keys:
            counts[key] += len(ranks)
    sums = group.attempt(_sums, own, counts)
    said = group.allgather_distinct(sums)
    first = {key: value for _, other in reversed(said) for key, value in other.items()}
    alike = collections.defaultdict(list)
    for key, _, part in _keyed(own):
        if key in sums and sums[key] == first[key]:
            alike[tuple(i for i, (_, other) in enumerate(said)
                        if other.get(key) == first[key])].append((key[0], part.box()))
    return Comparison(
        group.attempt(_firsts, sums, first, said),
        {tuple(rank for i in places for rank in said[i][0]): keys
         for places, keys in alike.items()})


def unmatched(own: Iterable[Any]) -> set[str]:
    """Of the index's [name, rank], the tensors that another number of ranks cannot take."""
    return {name for name, _ in own if name.rpartition(".")[2] not in _STATISTICS}


def refusal(path: str, names: Iterable[str], saved: int, loading: int, remedy: str) -> Error:
    names = list(dict.fromkeys(name or "the state" for name in names))
    return Error(-errno.EINVAL, (
        f"{path}: {saved} ranks saved values of their own for {', '.join(names[:3])}"
        f"{f' and {len(names) - 3} more' * (len(names) > 3)}, and the load has {loading}: "
        f"load on {saved} ranks, or {remedy}"))


def make_patch(first: Any, tree: Any, place: tuple[int, ...] = ()) -> list[Any]:
    if isinstance(first, list) and isinstance(tree, list) and len(first) == len(tree):
        return [change for i, pair in enumerate(zip(first, tree))
                for change in make_patch(*pair, (*place, i))]
    return [] if repr(first) == repr(tree) else [[place, tree]]


def _replace(tree: Any, place: list[int], value: Any) -> Any:
    if not place:
        return value
    i = place[0]
    return [*tree[:i], _replace(tree[i], place[1:], value), *tree[i + 1:]]


def patched(tree: Any, patch: list[Any]) -> Any:
    for place, value in patch:
        tree = _replace(tree, place, value)
    return tree
