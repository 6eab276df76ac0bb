# SPDX-License-Identifier: BSD-3-Clause
"""The reader of CSV: pieces.py.

Cells are stored as they are spelled. Each piece notes of which kind its columns are, and the index
gets the kind that fits all pieces. So one pass is enough, and a late row may change a type.
"""
from __future__ import annotations

import argparse
import functools
import re
from typing import Iterator

import numpy
import pyarrow
import pyarrow.csv

from capstan._types import plain_name
from capstan.convert import arrow_files, columns, csv_doubts, csv_header, files, pieces, shards
from capstan.convert.csv_header import QUOTES
from capstan.convert.files import BadText, Refused
from capstan.convert.pieces import Dialect, Piece, Report, Source, Span, Survey

# The text between the quotes of a cell.
_DOUBLED, _BACKSLASH = rb'[^"]*(?:""[^"]*)*', rb'[^"\\]*(?:\\[\s\S][^"\\]*)*'


def _cell(dialect: Dialect, quoted: bytes = _DOUBLED) -> tuple[bytes, bytes]:
    """Patterns for a cell and for the delimiter."""
    mark = re.escape(dialect.delimiter.encode())
    return rb'(?:"%s"|[^"\r\n%s][^\r\n%s]*|)' % (quoted, mark, mark), mark


def _next_record(dialect: Dialect, window: bytes) -> int:
    """Where a record begins. A quote between other text and a delimiter ends a cell, whether
    that was quoted or not. Without any such quote, a line's end is taken for a record's, which
    convert() verifies."""
    if not dialect.has_quotes or b'"' not in window.replace(b'""', b""):
        return window.find(b"\n") + 1
    cell, mark = _cell(dialect)
    found = re.search(rb'"(?<=[^"\r\n%s]")(?:%s%s)*\r?\n' % (mark, mark, cell), window)
    return found.end() if found else 0


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    with files.Stream(source.path, encoding=options.encoding) as stream:
        found = csv_header.read(stream.read(), source.name, options)
    if found is None:
        return Survey([])
    (dialect, used), spans = found, [Span(0, None, source.size)]
    if stream.is_plain and options.quotes != "backslash" and not dialect.is_spaced:
        spans = pieces.cut_text(source, stream.mark_size + dialect.skip, piece_size,
                                functools.partial(_next_record, dialect))
    schema = pyarrow.schema([(name, pyarrow.string()) for name in dialect.names[:used]])
    return Survey(spans, columns.choose(schema, source.constants, options.columns),
                  dialect._replace(skip=0) if spans[0].begin else dialect)


def _end_of_lines(text: bytes, limit: int) -> int:
    end = text.rfind(b"\n", 0, limit) + 1
    return text.rfind(b"\r", end, limit) + 1 or end


def _end_of_regular_records(lines: bytes, dialect: Dialect) -> int | None:
    """The fast way, if quotes only enclose cells or are doubled. None: there are others."""
    data = numpy.frombuffer(lines, numpy.uint8)
    quotes, end = numpy.flatnonzero(data == ord('"')), len(lines)
    outside = numpy.concatenate([data[quotes[::2] - 1], data[quotes[1::2] + 1]])
    if outside.tobytes().translate(None, b'"\r\n' + dialect.delimiter.encode()):
        return None
    while (before := quotes.searchsorted(end)) % 2:
        end = _end_of_lines(lines, quotes[before - 1])
    return end


def _check_quotes_of_tsv(lines: bytes, dialect: Dialect, is_regular: bool) -> None:
    """Many programs never quote between tabs, so a cell may just begin with a quote."""
    opening = re.search(rb'"(?<![^\t\r\n]")', lines)
    rows = list(filter(None, lines.splitlines()))
    joins_rows = any(row.count(b'"') % 2 for row in rows) and \
        all(row.count(b"\t") == len(dialect.names) - 1 for row in rows)
    if opening and (joins_rows or not is_regular):
        raise BadText(opening.start(), "a cell begins with a quote, which may be text. "
                         f"{QUOTES}; --quotes doubled takes it for the start of a quoted cell")


def _whole_records(lines: bytes, dialect: Dialect, quotes: str | None) -> tuple[bytes, int]:
    """The records that end within these lines, with quotes doubled; and where they end."""
    if not dialect.has_quotes or b'"' not in lines:
        return lines, len(lines)
    end = None if quotes == "backslash" else _end_of_regular_records(lines, dialect)
    if dialect.delimiter == "\t" and quotes is None:
        _check_quotes_of_tsv(lines[:end], dialect, end is not None)
    if end is not None:
        return lines[:end], end
    quoted = _BACKSLASH if quotes == "backslash" else _DOUBLED
    cell, mark = _cell(dialect, quoted)
    whole = re.match(rb"(?:%s(?:%s%s)*[\r\n])*" % (cell, mark, cell), lines)
    records, end = (whole[0], whole.end()) if whole else (b"", 0)
    if lines[end:] and not re.fullmatch(rb'(?:%s%s)*"%s' % (cell, mark, quoted), lines[end:]):
        raise BadText(end, f"a cell goes on behind its closing quote. {QUOTES}")
    if quotes == "backslash":
        records = re.sub(rb'"(?<![^\r\n%s]")%s"' % (mark, quoted), lambda found: re.sub(
            rb'\\(\\)|\\(")', rb"\1\2\2", found[0]), records)
    return records, end


def _quotes_first(lines: bytes, dialect: Dialect, quotes: str | None) -> bytes:
    """Move the blanks around a quoted cell into its quotes, where they are trimmed."""
    mark, quoted = _cell(dialect)[1], _BACKSLASH if quotes == "backslash" else _DOUBLED
    return re.sub(rb'(?<![^\r\n%s])( *)"(%s)(?:(")( *)|\Z)' % (mark, quoted), rb'"\1\2\4\3', lines)


def _parse(records: bytes, dialect: Dialect) -> pyarrow.Table:
    pieces.check_utf8(records, 0)
    odd = []

    def note(row: pyarrow.csv.InvalidRow) -> str:
        if row.text.strip(" \t" + dialect.delimiter):
            odd.append(row)
        return "skip"

    # An empty line keeps PyArrow from taking a cell's first character for a byte order mark.
    table = pyarrow.csv.read_csv(
        pyarrow.BufferReader(records if records[:1].isalnum() else b"\n" + records),
        pyarrow.csv.ReadOptions(use_threads=False, block_size=len(records) + 2,
                                column_names=dialect.names),
        pyarrow.csv.ParseOptions(delimiter=dialect.delimiter, newlines_in_values=True,
                                 quote_char=dialect.has_quotes and '"', invalid_row_handler=note),
        pyarrow.csv.ConvertOptions(check_utf8=False, null_values=[""], strings_can_be_null=True,
                                   quoted_strings_can_be_null=False,
                                   column_types=dict.fromkeys(dialect.names, pyarrow.string())))
    if odd:
        found = re.search(rb"(?<![^\r\n])%s[\r\n]" % re.escape(odd[0].text.encode()), records)
        raise BadText(found.start() if found else 0, (
            f"it has {odd[0].actual_columns} columns, not {len(dialect.names)}: "
            f"{odd[0].text[:60]!r}. The file is damaged, or needs --delimiter, --skip-rows, "
            "--no-quotes or --quotes backslash"))
    return table


def _batches(stream: files.Stream, name: str, dialect: Dialect, quotes: str | None
             ) -> Iterator[pyarrow.RecordBatch]:
    held, more, at = b"", stream.read()[dialect.skip:] or b"\n", dialect.skip
    try:
        while more:
            block, more = more, stream.read(max(files.BLOCK_SIZE, len(held) // 2))
            block = block if more else block + b"\n"
            cut = _end_of_lines(block, len(block))
            lines = held + memoryview(block)[:cut] if cut else b""
            if quotes is None and csv_header.SPARK.search(name) and b'"' in lines and \
                    (found := re.search(rb'\\["\\]', lines)):
                raise BadText(found.start(), "if Spark wrote it, a backslash escapes what follows: "
                              "give --quotes backslash, else --quotes doubled")
            if dialect.is_spaced and dialect.has_quotes:
                lines = _quotes_first(lines, dialect, quotes)
            records, end = _whole_records(lines, dialect, quotes)
            yield from _parse(records, dialect).to_batches()
            held, at = (lines[end:] if cut else held) + block[cut:], at + end
            if held and not more or len(held) > csv_header.RECORD_MAX:
                raise BadText(0, f"a quote is not closed. {QUOTES}. A cell of many lines may "
                              "need a --shard-size that is larger than the file")
    except BadText as bad:
        raise BadText(at + bad.args[0], bad.args[1]) from None


def _drop_empty_rows(batch: pyarrow.RecordBatch) -> pyarrow.RecordBatch:
    if any(column.null_count == 0 for column in batch.columns):
        return batch
    from pyarrow import compute
    return batch.filter(functools.reduce(compute.or_, map(compute.is_valid, batch.columns)))


def _drop_headers(batch: pyarrow.RecordBatch, names: list[str]) -> pyarrow.RecordBatch:
    """Files that were joined, or appended to, repeat their header."""
    probe = min(names[:1] + names[-1:], key=lambda name: batch[name].nbytes, default="")
    if len(names) < 2 or probe.encode() not in columns.cells(batch[probe]).data.tobytes():
        return batch
    from pyarrow import compute
    is_header = functools.reduce(compute.and_, (compute.equal(batch[own], own) for own in names))
    return batch.filter(compute.invert(is_header.fill_null(False)))


def _trim(batch: pyarrow.RecordBatch) -> pyarrow.RecordBatch:
    from pyarrow import compute
    trimmed = (compute.ascii_trim(column, " ") for column in batch.columns)
    return pyarrow.record_batch([compute.if_else(compute.equal(own, ""), None, own)
                                 for own in trimmed], batch.schema.names)


def _with_plain_labels(batch: pyarrow.RecordBatch, label: str) -> pyarrow.RecordBatch:
    """One class has one name, whatever its blanks and the normal form of its accents."""
    data = columns.cells(batch[label]).data.tobytes()
    if data.isascii() and b" " not in data:
        return batch
    names = batch[label].dictionary_encode()
    plain = pyarrow.array(map(plain_name, names.dictionary.to_pylist()), pyarrow.string())
    return pyarrow.record_batch([plain.take(names.indices) if name == label else batch[name]
                                 for name in batch.schema.names], batch.schema.names)


def _sample_rows(stream: files.Stream, piece: Piece, options: argparse.Namespace, part: shards.Part
                 ) -> Iterator[pyarrow.RecordBatch]:
    """The batches of a piece, without the rows that are no samples."""
    dialect, last, count = piece.form, None, 0
    assert isinstance(dialect, Dialect) and piece.schema is not None
    names = [name for name in dialect.names if name and name in piece.schema.names]
    for whole in _batches(stream, piece.source.name, dialect, options.quotes):
        batch = _drop_headers(_drop_empty_rows(_trim(whole) if dialect.is_spaced else whole), names)
        part.warnings["rows are empty or repeat the header"] += len(whole) - len(batch)
        if options.totals == "drop":
            whole, batch = batch, csv_doubts.drop_totals(batch)
            part.warnings["rows are totals or notes"] += len(whole) - len(batch)
        if len(batch) > 0:
            if last is not None:
                yield last
            last, count = batch, count + 1
    if last is None:
        return
    if options.totals != "keep" and piece.span.end in (None, piece.source.size):
        is_whole = count == 1 and piece.span.begin <= files.BLOCK_SIZE
        whole, last = last, csv_doubts.check_end(last, is_whole, piece, options)
        part.warnings["rows are totals or notes"] += len(whole) - len(last)
    yield last


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report) -> None:
    (begin, end, size), dialect, kept = piece.span, piece.form, dict(shard.columns)
    assert isinstance(dialect, Dialect)
    tallies = {name: csv_doubts.Tally(options.thousands) for name in dialect.names if name in kept}
    unused = [name for name in dialect.names if name not in kept and not options.columns]
    label = columns.find(list(tallies), options.label or "label")
    with files.Stream(piece.source.path, begin, end, options.encoding) as stream:
        for batch in _sample_rows(stream, piece, options, shard.part):
            if any(batch[name].null_count < len(batch) for name in unused):
                raise Refused("a column without a name has values; name all by --header --names")
            for name, tally in tallies.items():
                tally.add(batch[name])
            if label is not None and tallies[label].kinds == 0:
                batch = _with_plain_labels(batch, label)
            arrow_files.write_batch(shard, batch, piece.schema, piece.source.constants)
            report(stream.done(size))
    for name, tally in tallies.items():
        shard.part.kinds[name], shard.part.forms[name] = tally.kinds, tally.forms()
