# SPDX-License-Identifier: BSD-3-Clause
"""Divides the writing of replicated tensors among the ranks that have them.

The tensors of one set of ranks count as one sequence of bytes, in the file's order. Each node
gets an equal range of it, since its ranks share a link, and divides that among its ranks.
A range may begin or end anywhere in a tensor.
"""
from __future__ import annotations

import math
from typing import Iterator, Sequence

SHARE_MIN = 256 << 10  # bytes; a smaller range is not worth another writer


def _narrow(span: range, takers: Sequence[int], taker: int) -> range:
    """One taker's part of a span, which may be empty."""
    count, i = max(1, min(len(takers), len(span) // SHARE_MIN)), takers.index(taker)
    return span[len(span) * i // count:len(span) * (i + 1) // count]


def share(size: int, holders: Sequence[int], nodes: Sequence[int], rank: int) -> range:
    """The bytes that `rank` writes, of `size` that all `holders` have."""
    of_node = _narrow(range(size), sorted({nodes[one] for one in holders}), nodes[rank])
    return _narrow(of_node, [one for one in holders if nodes[one] == nodes[rank]], rank)


def boxes(shape: Sequence[int], begin: int, end: int) -> Iterator[tuple[slice, ...]]:
    """The fewest boxes that hold a tensor's elements from begin to end, counted row by row."""
    begin, end, row = max(begin, 0), min(end, math.prod(shape)), math.prod(shape[1:])
    if not shape and begin < end:
        yield ()
    while shape and begin < end:
        i, within = divmod(begin, row)
        rows = 1 if within else max(1, (end - begin) // row)
        for inner in boxes(shape[1:], within, end - i * row):
            yield (slice(i, i + rows), *inner)
        begin = (i + rows) * row
