# SPDX-License-Identifier: BSD-3-Clause
"""What the readers of all formats share. A reader is a module with two functions:

    survey(source, options, piece_size) -> Survey       looks into a file, and cuts it into pieces
    convert(piece, options, shard, report)              writes a piece, and reports its fraction
"""
from __future__ import annotations

from typing import Callable, Iterator, NamedTuple

import pyarrow

from capstan.convert import files
from capstan.convert.columns import Constant

Report = Callable[[float], None]
_WINDOW_SIZE = 1 << 20
NOT_UTF8 = "not UTF-8; --encoding names another, such as cp1252"


class Library(NamedTuple):
    """The rows of a file as another library reads them."""
    schema: pyarrow.Schema
    read: Callable[[], Iterator[pyarrow.Table]]
    settings: str  # changes with all that the rows depend on, but for the file


class Source(NamedTuple):
    path: str
    name: str  # below the directory that all sources share
    size: int
    mtime_ns: int
    kind: str  # "table", "csv", "json" or "tar"
    constants: dict[str, Constant] = {}  # columns that its directories name, as in year=2024/
    library: Library | None = None


class Span(NamedTuple):
    """Row groups, batches or bytes of a file. No `end`: up to the file's end."""
    begin: int
    end: int | None
    size: int  # bytes of the file, roughly


class Dialect(NamedTuple):
    """The form of a CSV file."""
    names: list[str]
    delimiter: str
    has_quotes: bool
    skip: int  # bytes in front of the first record, where the first piece includes them
    is_spaced: bool = False  # blanks around its cells are no text


class Survey(NamedTuple):
    spans: list[Span]
    schema: pyarrow.Schema | None = None  # None: the file has no say in the columns
    form: Dialect | str | None = None  # what the reader has found the file to be
    keys: frozenset[str] = frozenset()  # of the first object of JSON


class Piece(NamedTuple):
    """The work for one shard."""
    source: Source
    span: Span
    schema: pyarrow.Schema | None  # of its split
    form: Dialect | str | None


def cut_text(source: Source, begin: int, piece_size: int,
             find_start: Callable[[bytes], int]) -> list[Span]:
    """Cut a plain file where find_start() finds that a record begins in a window; 0: nowhere."""
    starts = [begin]
    with files.open_file(source.path) as file:
        for at in range(begin + piece_size, source.size - piece_size // 2, piece_size):
            file.seek(at)
            found = find_start(file.read(_WINDOW_SIZE))
            if found and starts[-1] < at + found < source.size:
                starts.append(at + found)
    return [Span(start, end, end - start) for start, end in zip(starts, starts[1:] + [source.size])]


def check_utf8(text: bytes, offset: int) -> None:
    try:
        text.isascii() or text.decode()
    except UnicodeDecodeError as error:
        raise files.BadText(offset + error.start, NOT_UTF8) from None


def line_at(piece: Piece, encoding: str | None, offset: int) -> int:
    """The number of the line at an offset in a piece's text. It reads all that is before it."""
    with files.Stream(piece.source.path, encoding=encoding) as stream:
        left, line = offset + max(piece.span.begin - stream.mark_size, 0), 1
        while left > 0 and (block := stream.read(min(left, files.BLOCK_SIZE))[:left]):
            line += block.count(b"\n") or block.count(b"\r")
            left -= len(block)
    return line
