# SPDX-License-Identifier: BSD-3-Clause
"""Values that ranks save under one name, and that differ: random states, shards.

A tensor that differs from the first rank's is stored as NAME@rankN. The other values of a
rank are a patch of the first rank's tree: [[indices of a place, value], ...].
"""
from __future__ import annotations

import collections
import errno
import zlib
from typing import Any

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


def differing(group: Group, own: dict[str, _commits.Given]) -> dict[str, bool]:
    """This rank's tensors of which a lower rank gives other values, each with whether this
    rank has all of it. Collective."""
    counts: dict[Any, int] = collections.Counter()
    for ranks, keys in group.allgather_distinct([key for key, _, _ in _keyed(own)]):
        for key in keys:
            counts[key] += len(ranks)
    sums = group.attempt(_sums, own, counts)
    first = {key: value for _, other in reversed(group.allgather_distinct(sums))
             for key, value in other.items()}
    return {name: box is None for name, box in sums if sums[name, box] != first[name, box]}


def set_apart(group: Group, own: dict[str, _commits.Given], rank: int) -> list[str]:
    """Rename this rank's tensors that differ, and return their old names. Collective."""
    def rename() -> None:
        for name, is_whole in found.items():
            if not is_whole:
                raise Error(-errno.EINVAL, f"{name}: two ranks give other values for one part")
            own[own_name(name, rank)] = own.pop(name)

    found = differing(group, own)
    group.attempt(rename)
    return list(found)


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
