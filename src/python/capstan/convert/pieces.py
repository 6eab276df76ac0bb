# SPDX-License-Identifier: BSD-3-Clause
"""What the readers of all formats share. A reader is a module with these names:

    SUFFIX      of its shards
    FORMAT      of their index: enum index_format
    survey(source, options, piece_size) -> Survey
                looks into a file, without reading all of it
    convert(piece, options, shard, report) -> dict
                writes a piece to a shards.Shard, calls report(fraction) now and then, and
                returns notes for the end, as JSON holds them
"""
from __future__ import annotations

from typing import Any, Callable, NamedTuple

from capstan.convert import files

RAW, TAR, JSONL = 1, 3, 9
Report = Callable[[float], None]
_WINDOW_SIZE = 1 << 20


class Source(NamedTuple):
    path: str
    name: str  # below the directory that all sources share
    size: int
    mtime_ns: int
    kind: str  # "table", "csv", "json" or "tar"
    constants: dict[str, Any] = {}  # columns that its directories name, as in year=2024/


class Span(NamedTuple):
    """Row groups, batches or bytes of a file. No `end`: up to the file's end."""
    begin: int
    end: int | None
    size: int  # bytes of the file, roughly


class Survey(NamedTuple):
    spans: list[Span]
    columns: list[list[Any]] | None = None  # as _rows.py has them; None: it has no say in them
    classes: dict[str, list[str]] = {}  # the names for columns of class numbers
    details: Any = None  # the reader's own


class Piece(NamedTuple):
    """The work for one shard."""
    source: Source
    span: Span
    columns: list[list[Any]] | None  # of its split
    details: Any


def cut_text(source: Source, begin: int, piece_size: int,
             find_start: Callable[[bytes], int | None]) -> list[Span]:
    """Cut a plain file where find_start() finds that a record begins within a window."""
    starts = [begin]
    with files.open_file(source.path) as file:
        for at in range(begin + piece_size, source.size - piece_size // 2, piece_size):
            file.seek(at)
            found = find_start(file.read(_WINDOW_SIZE))
            if found is not None and starts[-1] < at + found < source.size:
                starts.append(at + found)
    return [Span(start, end, end - start) for start, end in zip(starts, starts[1:] + [source.size])]


def count_lines(data: bytes) -> int:
    return data.count(b"\n") or data.count(b"\r")


def line_at(piece: Piece, encoding: str | None, offset: int) -> int:
    """The number of the line at an offset in a piece's text. It reads all that is before it."""
    with files.Stream(piece.source.path, encoding=encoding) as stream:
        left, line = offset + max(piece.span.begin - stream.mark_size, 0), 1
        while left > 0 and (block := stream.read(min(left, files.BLOCK_SIZE))[:left]):
            line += count_lines(block)
            left -= len(block)
    return line
