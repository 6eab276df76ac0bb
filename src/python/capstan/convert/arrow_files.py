# SPDX-License-Identifier: BSD-3-Clause
"""The reader of Parquet, of Arrow's files (Feather) and streams, and of what a library reads."""
from __future__ import annotations

import argparse
from typing import Iterator

import pyarrow
from pyarrow import ipc, parquet

from capstan import _client
from capstan.convert import columns, files
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey
from capstan.convert.shards import Shard

Batches = Iterator[tuple[pyarrow.RecordBatch, float]]  # each with the fraction that is done
MARKS = {b"PAR1": "parquet", b"ARROW1": "file", b"\xff\xff\xff\xff": "stream"}
BATCH_ROWS, BATCH_SIZE = 16384, 4 << 20
_COLUMN_SIZE = 32 << 10  # in a batch of many columns, each of which takes Python some time
_MICROSECONDS = "parquet with INT96 in us"
_PATH_ONLY = "pictures or sounds have a path, but no bytes; write() embeds those of a Dataset"


def _form(source: Source) -> str:
    head = files.read(source.path, 16)
    for mark, form in MARKS.items():
        if head.startswith(mark):
            return form
    if head.startswith((b"PARE", b"FEA1")):
        raise Refused("encrypted Parquet and Feather of version 1 are not supported; read it "
                      "with PyArrow, and give the table to capstan.convert.write()")
    if compression := files.compression_of(head):
        raise Refused(f"it is compressed as a whole, by {compression}; unpack it first")
    raise Refused("damaged: it is empty, or begins neither as Parquet nor as Arrow")


def _open(source: Source) -> pyarrow.NativeFile:
    if _client.is_remote(source.path):
        return pyarrow.PythonFile(files.open_file(source.path), "r")
    return pyarrow.OSFile(source.path)


def _open_parquet(file: pyarrow.NativeFile, form: object) -> parquet.ParquetFile:
    return parquet.ParquetFile(
        file, buffer_size=files.BLOCK_SIZE, pre_buffer=False, page_checksum_verification=True,
        coerce_int96_timestamp_unit="us" if form == _MICROSECONDS else None)


def _parquet_form(file: pyarrow.NativeFile, fine: parquet.ParquetFile) -> str:
    """Nanoseconds, in which PyArrow reads INT96 timestamps, wrap round beyond the years 1677 to
    2262. They are used only if the file needs them and fits them. Spark never writes any."""
    names = [column.path for column in fine.schema if column.physical_type == "INT96"]
    if not names or b"org.apache.spark.version" in (fine.metadata.metadata or ()):
        return _MICROSECONDS if names else "parquet"
    form, coarse = _MICROSECONDS, _open_parquet(file, _MICROSECONDS)
    for pair in zip(coarse.iter_batches(columns=names), fine.iter_batches(columns=names)):
        rounded, exact = (pyarrow.Table.from_batches([batch]) for batch in pair)
        try:
            form = form if rounded.cast(exact.schema).equals(exact) else "parquet"
        except pyarrow.ArrowInvalid:
            return _MICROSECONDS
    return form


def _cut(sizes: list[int], size: int, piece_size: int) -> list[Span]:
    """Join row groups or batches of these sizes, in a file of `size` bytes."""
    spans, begin, held, whole = [], 0, 0, sum(sizes) or 1
    for end, own in enumerate(sizes, 1):
        held += own
        if held >= piece_size or end == len(sizes):
            spans.append(Span(begin, end, size * held // whole))
            begin, held = end, 0
    return spans


def _read_layout(source: Source, piece_size: int) -> tuple[pyarrow.Schema, list[Span], str]:
    """A file without rows has no spans. A large one of Arrow's is not read to see that."""
    form, spans = _form(source), [Span(0, None, source.size)]
    with files.decoding(), _open(source) as file:
        if form == "parquet":
            reader = _open_parquet(file, form)
            if (form := _parquet_form(file, reader)) == _MICROSECONDS:
                reader = _open_parquet(file, form)
            groups = [reader.metadata.row_group(i) for i in range(reader.num_row_groups)]
            sizes = [own.total_byte_size + own.num_rows * own.num_columns for own in groups]
            spans = _cut(sizes, source.size, piece_size)
            return reader.schema_arrow, spans if any(own.num_rows for own in groups) else [], form
        reader = ipc.open_stream(file) if form == "stream" else ipc.open_file(file)
        if form == "file" and (count := reader.num_record_batches):
            spans = _cut([source.size // count] * count, source.size, piece_size)
        has_rows = source.size > files.BLOCK_SIZE or reader.read_all().num_rows
        return reader.schema, spans if has_rows else [], form


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    if source.library:
        schema, _, form = source.library
        spans = [Span(0, None, source.size)]
    else:
        schema, spans, form = _read_layout(source, piece_size)
    if not spans:  # its columns may be any: pandas writes none
        return Survey([])
    return Survey(spans, columns.choose(schema, source.constants, options.columns), form)


def _parquet_batches(file: pyarrow.NativeFile, piece: Piece) -> Batches:
    reader, (begin, end, _) = _open_parquet(file, piece.form), piece.span
    assert end is not None and piece.schema is not None
    stored = set(reader.schema_arrow.names)
    own = [name for name in piece.schema.names if name in stored]
    chosen = own if 0 < len(own) < len(stored) else None
    size = max(BATCH_SIZE, _COLUMN_SIZE * len(own))
    for number in range(begin, end):
        group, done = reader.metadata.row_group(number), 0
        rows = size * group.num_rows // max(group.total_byte_size, 1)
        for batch in reader.iter_batches(min(max(rows, 1), BATCH_ROWS), [number], chosen,
                                         use_threads=False):
            done += batch.num_rows
            batch.validate()
            yield batch, (number - begin + done / max(group.num_rows, 1)) / (end - begin)
        if done != group.num_rows:
            raise Refused(f"damaged: row group {number} has {done} rows, not {group.num_rows}")


def _arrow_batches(file: pyarrow.NativeFile, piece: Piece) -> Batches:
    begin, end, size = piece.span
    if end is None:
        batches = ((batch, file.tell() / size) for batch in ipc.open_stream(file))
    else:
        reader = ipc.open_file(file)
        batches = ((reader.get_batch(i), (i + 1 - begin) / (end - begin))
                   for i in range(begin, end))
    for batch, done in batches:
        batch.validate(full=True)  # its offsets are as the file has them
        yield batch, done


def _batches(piece: Piece) -> Batches:
    if piece.source.library:
        yield from ((batch, 0.0) for table in piece.source.library.read()
                    for batch in table.to_batches())
        return
    read = _arrow_batches if piece.form in ("file", "stream") else _parquet_batches
    with files.decoding(), _open(piece.source) as file:
        yield from read(file, piece)


def write_batch(shard: Shard, batch: pyarrow.RecordBatch, schema: pyarrow.Schema,
                constants: dict[str, columns.Constant]) -> None:
    kinds = [kind for _, kind in shard.columns]
    for first in range(0, batch.num_rows, BATCH_ROWS):
        shard.write_rows(columns.encode(batch.slice(first, BATCH_ROWS), schema, kinds, constants))
    for name, kind in shard.columns:
        if kind[0] == "struct" and dict(kind[1]).keys() == {"bytes", "path"} and \
                name in batch.schema.names and (array := batch[name]).type.num_fields:
            data = array.flatten()[array.type.get_field_index("bytes")]
            shard.part.warnings[_PATH_ONLY] += data.null_count - array.null_count


def convert(piece: Piece, options: argparse.Namespace, shard: Shard, report: Report) -> None:
    for batch, done in _batches(piece):
        write_batch(shard, batch, piece.schema, piece.source.constants)
        report(done)
