# SPDX-License-Identifier: BSD-3-Clause
"""Values that ranks save under one name, and that differ: random states, shards.

A tensor that differs from the first rank's is stored as NAME@rankN. The other values of a
rank are a patch of the first rank's tree: [[indices of a place, value], ...].
"""
from __future__ import annotations

import collections
import errno
import zlib
from typing import Any, NamedTuple

from capstan import _commits, _dtypes
from capstan._group import Group
from capstan._lib import Error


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
    differing: dict[str, bool]  # each with whether this rank has all of it
    holders: _commits.Holders  # of the equal ones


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
        {name: box is None for name, box in sums if sums[name, box] != first[name, box]},
        {tuple(rank for i in places for rank in said[i][0]): keys
         for places, keys in alike.items()})


def set_apart(own: dict[str, _commits.Given], differing: dict[str, bool], rank: int) -> list[str]:
    """Rename this rank's tensors that differ, and return their old names."""
    for name, is_whole in differing.items():
        if not is_whole:
            raise Error(-errno.EINVAL, f"{name}: two ranks give other values for one part")
        own[own_name(name, rank)] = own.pop(name)
    return list(differing)


def make_patch(first: Any, tree: Any, place: tuple[int, ...] = ()) -> list[Any]:
    if isinstance(first, list) and isinstance(tree, list) and len(first) == len(tree):
        return [change for i, pair in enumerate(zip(first, tree))
                for change in make_patch(*pair, (*place, i))]
    return [] if type(first) is type(tree) and first == tree else [[place, tree]]


def _replace(tree: Any, place: list[int], value: Any) -> Any:
    if not place:
        return value
    i = place[0]
    return [*tree[:i], _replace(tree[i], place[1:], value), *tree[i + 1:]]


def patched(tree: Any, patch: list[Any]) -> Any:
    for place, value in patch:
        tree = _replace(tree, place, value)
    return tree
