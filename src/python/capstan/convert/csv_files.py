# SPDX-License-Identifier: BSD-3-Clause
"""The reader of CSV: pieces.py.

Cells are stored as they are spelled. Each piece notes of which kind its columns are, and the index
gets the kind that fits all pieces. So one pass is enough, and a late row may change a type.
"""
from __future__ import annotations

import argparse
import csv
import io
import itertools
import re
from typing import Any, Iterable, Iterator, NamedTuple

import pyarrow
import pyarrow.csv

from capstan.convert import columns, files, pieces, shards
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey

SUFFIX, FORMAT = "rows", pieces.RAW
_RECORD_MAX = 256 << 20  # bytes; an unclosed quote makes a record look endless
_SAMPLE_RECORDS = 20
# For the bits of enum convert_cell. A column is of the first kind that fits it.
_KINDS = ("null", "int", "float", "float with comma", "bool", "date", "timestamp",
          "timestamp with zone")
_ALL_KINDS = (1 << len(_KINDS)) - 1


class _Dialect(NamedTuple):
    names: list[str]
    delimiter: str
    has_quotes: bool
    skip: int  # bytes in front of the first record, where the first piece includes them


def _records(text: str, delimiter: str, has_quotes: bool) -> Iterator[tuple[list[str], int]]:
    """The records that are not blank, each with the characters up to its end."""
    csv.field_size_limit(_RECORD_MAX)
    stream = io.StringIO(text, newline="")
    for record in csv.reader(iter(stream.readline, ""), delimiter=delimiter,
                             quoting=csv.QUOTE_MINIMAL if has_quotes else csv.QUOTE_NONE):
        if record:
            yield record, stream.tell()


def _find_delimiter(text: str, name: str, has_quotes: bool) -> str:
    """That with which the first records agree most, else that which gives the most columns."""
    def fit(delimiter: str) -> tuple[bool, bool, bool, int]:
        counts = [len(record) for record, _ in
                  itertools.islice(_records(text, delimiter, has_quotes), _SAMPLE_RECORDS)] or [0]
        is_even = counts[0] > 1 and len(set(counts[:-1] or counts)) == 1
        is_named = delimiter == ("\t" if re.search(r"\.tsv\b", name, re.IGNORECASE) else "")
        return is_even, counts[0] > 1, is_named, counts[0]

    return max(",\t;|", key=fit)


def _check_header(names: list[str], text: str, has_quotes: bool) -> None:
    """Refuse a title, or a row of data, in the header's place."""
    is_number = [bool(re.fullmatch(r"[+-]?[\d.]*\d([eE][+-]?\d+)?", name)) for name in names]
    has_fraction = any("." in name for name in itertools.compress(names, is_number))
    if (all(is_number) or has_fraction) and names != list(map(str, range(len(names)))):
        raise Refused("its first line looks like data. If it has no header, give --names A,B,...;"
                      " if these are the names, give --skip-rows 1 too")
    if len(names) > 2 and names[0] and not any(names[1:]):
        raise Refused(f"its first line is a title, {names[0]!r}; --skip-rows N passes over the "
                      "lines above the header")
    for delimiter in "\t;" if len(names) == 1 else "":
        counts = [len(record) for record, _ in
                  itertools.islice(_records(text, delimiter, has_quotes), _SAMPLE_RECORDS)]
        if len(counts) > 2 and min(counts[len(counts) // 2:]) > 1:
            raise Refused(f"its first line has one column, and later ones have {delimiter!r}. "
                          "--skip-rows N passes over a title; --delimiter , keeps one column")


def _distinct(names: list[str]) -> list[str]:
    """A name that comes again gets a number, as in pandas."""
    found: dict[str, None] = {}
    for name in names:
        numbered = (f"{name}.{i}" for i in itertools.count(1) if f"{name}.{i}" not in names)
        found[next(own for own in itertools.chain([name], numbered) if own not in found)] = None
    return list(found)


def _read_dialect(head: bytes, name: str, options: argparse.Namespace) -> _Dialect | None:
    """None: the file is empty."""
    if b"\0" in head[:4]:
        raise Refused("it is no text, or has an encoding such as --encoding utf-16-le")
    whole = head.decode("utf-8", "surrogateescape")
    lines = io.StringIO(whole, newline="")
    for _ in range(min(options.skip_rows, len(whole))):
        lines.readline()
    text, has_quotes = lines.read(), not options.no_quotes
    hint = re.match(r'"?sep=([ -~\t])"?(\r\n|\r|\n)', text)  # Excel's
    text = text[hint.end():] if hint else text
    delimiter = options.delimiter or (hint[1] if hint else _find_delimiter(text, name, has_quotes))
    header, end = next(_records(text, delimiter, has_quotes), (None, 0))
    if header is None:
        return None
    if options.names:
        end = 0
    elif end == len(text) and len(head) >= files.BLOCK_SIZE:
        raise Refused("its header has no end; --no-quotes takes \" as an ordinary character")
    elif re.search("[\udc80-\udcff]", text[:end]):
        raise Refused("the header is not UTF-8; --encoding names another, such as cp1252")
    else:
        _check_header(header, "" if options.delimiter else text, has_quotes)
    skip = len(whole[:len(whole) - len(text) + end].encode("utf-8", "surrogateescape"))
    return _Dialect(_distinct(options.names or header), delimiter, has_quotes, skip)


def _next_record(window: bytes, dialect: _Dialect) -> int | None:
    """Where a record begins. A quote between other text and a delimiter ends a field, whether
    that was quoted or not. Without any such quote, a line's end is taken for a record's, which
    convert() verifies."""
    if not dialect.has_quotes or b'"' not in window.replace(b'""', b""):
        return window.find(b"\n") + 1 or None
    mark = re.escape(dialect.delimiter.encode())
    field = rb'(?:"[^"]*(?:""[^"]*)*"|[^"\r\n%s][^\r\n%s]*|)' % (mark, mark)
    found = re.search(rb'"(?<=[^"\r\n%s]")(?:%s%s)*\r?\n' % (mark, mark, field), window)
    return found.end() if found else None


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    with files.Stream(source.path, encoding=options.encoding) as stream:
        found = _read_dialect(stream.read(), source.name, options)
    if found is None:
        return Survey([])
    dialect, spans = found, [Span(0, None, source.size)]
    if stream.is_plain:
        spans = pieces.cut_text(source, stream.mark_size + dialect.skip, piece_size,
                                lambda window: _next_record(window, dialect))
    kinds = {name: columns.constant_kind(value) for name, value in source.constants.items()}
    kinds.update((name, ["string"]) for name in dialect.names)
    names = columns.choose(list(dict.fromkeys([*dialect.names, *kinds])), options.columns)
    return Survey(spans, [[name, kinds[name]] for name in names],
                  details=dialect._replace(skip=0) if spans[0].begin else dialect)


class _BadRecord(Exception):
    """Its arguments are the offset in the block, and the cause."""


def _parse(block: bytes, dialect: _Dialect) -> tuple[Any, bytes]:
    """The records of whole lines, and the start of a record that goes on behind them. A line that
    is added shows that: it has too many columns, alone or as the end of a quoted cell."""
    try:
        block.isascii() or block.decode()
    except UnicodeDecodeError as error:
        raise _BadRecord(error.start, "not UTF-8; --encoding names another, such as cp1252")
    last, odd = '\0"' + dialect.delimiter * len(dialect.names), []

    def note(row: Any) -> str:
        if row.text.strip(" \t"):
            odd.append(row)
        return "skip"

    # The empty line keeps PyArrow from taking a cell's first character for a byte order mark.
    text = b"".join([b"\n", block, last.encode(), b"\n"])
    table = pyarrow.csv.read_csv(
        pyarrow.BufferReader(text),
        pyarrow.csv.ReadOptions(use_threads=False, block_size=len(text) + 1,
                                column_names=dialect.names),
        pyarrow.csv.ParseOptions(delimiter=dialect.delimiter, newlines_in_values=True,
                                 quote_char=dialect.has_quotes and '"', invalid_row_handler=note),
        pyarrow.csv.ConvertOptions(check_utf8=False, null_values=[""], strings_can_be_null=True,
                                   quoted_strings_can_be_null=False,
                                   column_types=dict.fromkeys(dialect.names, pyarrow.string())))
    if len(odd) > 1:
        found = re.search(rb"(?<![^\r\n])%s[\r\n]" % re.escape(odd[0].text.encode()), block)
        raise _BadRecord(found.start() if found else 0, (
            f"it has {odd[0].actual_columns} columns, not {len(dialect.names)}: "
            f"{odd[0].text[:60]!r}. The file is damaged, or needs --delimiter, --skip-rows or "
            "--no-quotes"))
    return table, odd[0].text[:-len(last)].encode()


def _tables(stream: files.Stream, piece: Piece, encoding: str | None) -> Iterator[Any]:
    dialect: _Dialect = piece.details
    held, at = stream.read()[dialect.skip:], dialect.skip
    try:
        while True:
            more = stream.read(max(files.BLOCK_SIZE, len(held) // 2))
            if not more and not held.endswith((b"\n", b"\r")):
                held += b"\n"
            end = max(held.rfind(b"\n"), held.rfind(b"\r")) + 1
            table, unfinished = _parse(held[:end], dialect)
            yield table
            at += end - len(unfinished)
            held = b"".join([unfinished, held[end:], more])
            if unfinished and not more or len(held) > _RECORD_MAX:
                is_cut = piece.span.end not in (None, piece.source.size)
                raise _BadRecord(0, "a quote is not closed. The file is damaged, or needs "
                                 "--no-quotes" + "; or the cell is very long, and --shard-size "
                                 "must be larger than the file" * is_cut)
            if not more:
                return
    except _BadRecord as bad:
        line = pieces.line_at(piece, encoding, at + bad.args[0])
        raise Refused(f"line {line}: {bad.args[1]}") from None


def column_kinds(notes: Iterable[dict[str, Any]], has_comma: bool) -> dict[str, str]:
    """The kind of each column that is not text, by the notes of all pieces."""
    fitting: dict[str, int] = {}
    for own in notes:
        for name, bits in own["kinds"].items():
            fitting[name] = fitting.get(name, _ALL_KINDS) & bits
    allowed = _ALL_KINDS ^ 1 << _KINDS.index("float") if has_comma else _ALL_KINDS
    kinds = {name: next(kind for i, kind in enumerate(_KINDS) if bits & allowed & 1 << i)
             for name, bits in fitting.items() if bits & allowed}
    doubtful = [name for name in kinds if kinds[name] == "float with comma" and not has_comma]
    if doubtful:
        files.say(f"kept as text: {files.excerpt(doubtful)}. If 1,5 is a number there, convert "
                  "with --decimal-comma")
    return {name: kind for name, kind in kinds.items() if name not in doubtful}


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report
            ) -> dict[str, Any]:
    assert piece.columns is not None
    (begin, end, size), (names, types) = piece.span, zip(*piece.columns)
    kinds = dict.fromkeys(sorted(set(names).intersection(piece.details.names)), _ALL_KINDS)
    with files.Stream(piece.source.path, begin, end, options.encoding) as stream:
        for table in _tables(stream, piece, options.encoding):
            for batch in table.to_batches() if table.num_rows else ():
                own = dict(zip(batch.schema.names, batch.columns))
                kinds = {name: bits and shards.fitting_kinds(columns.cells(own[name]), bits)
                         for name, bits in kinds.items()}
                shard.write_rows(columns.encode(
                    [own[name] if name in own else
                     pyarrow.repeat(piece.source.constants[name], batch.num_rows)
                     for name in names], types))
            report(stream.done / max(size, 1))
    return {"kinds": kinds}
