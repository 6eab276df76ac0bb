# SPDX-License-Identifier: BSD-3-Clause
"""The reader of Parquet, and of Arrow's files (Feather) and streams: pieces.py."""
from __future__ import annotations

import argparse
import contextlib
import json
from typing import Any, Iterator

import pyarrow
import pyarrow.parquet

from capstan import _client
from capstan.convert import columns, files, hugging_face, pieces
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey
from capstan.convert.shards import Shard

SUFFIX, FORMAT = "rows", pieces.RAW
_BATCH_SIZE, _BATCH_ROWS = 4 << 20, 16384
_COLUMN_SIZE = 32 << 10  # in a batch of many columns, each of which takes Python some time


def _form(source: Source) -> str:
    head = files.read(source.path, 16)
    for mark, form in (b"PAR1", "parquet"), (b"ARROW1", "file"), (b"\xff\xff\xff\xff", "stream"):
        if head.startswith(mark):
            return form
    if head.startswith(b"PARE"):
        raise Refused("encrypted Parquet is not supported")
    if head.startswith(b"FEA1"):
        raise Refused("Feather of version 1 is not supported; save it again with PyArrow")
    if files.compression_of(head):
        raise Refused(f"it is compressed as a whole, by {files.compression_of(head)}; unpack it "
                      "first")
    raise Refused("damaged: it begins neither as Parquet nor as Arrow" if head else
                  "damaged: it is empty")


def _open(source: Source) -> Any:
    if _client.is_remote(source.path):
        return pyarrow.PythonFile(files.open_file(source.path), "r")
    return pyarrow.OSFile(source.path)


def _open_parquet(file: Any) -> Any:
    return pyarrow.parquet.ParquetFile(file, buffer_size=files.BLOCK_SIZE, pre_buffer=False,
                                       page_checksum_verification=True)


def _cut(sizes: list[int], size: int, piece_size: int) -> list[Span]:
    """Join row groups or batches of these sizes, in a file of `size` bytes."""
    spans, begin, held, whole = [], 0, 0, sum(sizes) or 1
    for end, own in enumerate(sizes, 1):
        held += own
        if held >= piece_size or end == len(sizes):
            spans.append(Span(begin, end, size * held // whole))
            begin, held = end, 0
    return spans


def _survey_parquet(file: Any, source: Source, piece_size: int) -> tuple[Any, list[Span], bool]:
    parquet = _open_parquet(file)
    groups = [parquet.metadata.row_group(i) for i in range(parquet.num_row_groups)]
    sizes = [group.total_byte_size + group.num_rows * group.num_columns for group in groups]
    return (parquet.schema_arrow, _cut(sizes, source.size, piece_size),
            any(group.num_rows for group in groups))


def _survey_arrow(file: Any, source: Source, piece_size: int, form: str
                  ) -> tuple[Any, list[Span], bool]:
    if form == "stream":
        reader = pyarrow.ipc.open_stream(file)
        spans, batches = [Span(0, None, source.size)], iter(reader)
    else:
        reader = pyarrow.ipc.open_file(file)
        count = reader.num_record_batches
        spans = _cut([source.size // max(count, 1)] * count, source.size, piece_size)
        batches = map(reader.get_batch, range(count))
    # A large file is not read to see that it has rows.
    return (reader.schema, spans,
            source.size > files.BLOCK_SIZE or any(batch.num_rows for batch in batches))


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    form = _form(source)
    with contextlib.closing(_open(source)) as file:
        schema, spans, has_rows = _survey_parquet(file, source, piece_size) if form == "parquet" \
            else _survey_arrow(file, source, piece_size, form)
    if not has_rows:  # its columns may be any: pandas writes none
        return Survey([])
    constants = [name for name in source.constants if name not in schema.names]
    names = columns.choose(schema.names + constants, options.columns)
    found = columns.columns_of(schema, names) + [
        [name, columns.constant_kind(source.constants[name])] for name in constants
        if name in names]
    if not found:
        raise Refused("it has rows, but no columns")
    info = json.loads((schema.metadata or {}).get(b"huggingface", b"{}"))
    return Survey(spans, found, hugging_face.classes_of(info), form)


def _parquet_batches(file: Any, piece: Piece, names: list[str]) -> Iterator[tuple[Any, float]]:
    parquet, (begin, end, _) = _open_parquet(file), piece.span
    assert end is not None
    stored = set(parquet.schema_arrow.names)
    own = [name for name in names if name in stored]
    chosen = own if 0 < len(own) < len(stored) else None
    size = max(_BATCH_SIZE, _COLUMN_SIZE * len(own))
    for number in range(begin, end):
        group, done = parquet.metadata.row_group(number), 0
        rows = size * group.num_rows // max(group.total_byte_size, 1)
        for batch in parquet.iter_batches(min(max(rows, 1), _BATCH_ROWS), [number], chosen,
                                          use_threads=False):
            done += batch.num_rows
            batch.validate()
            yield batch, (number - begin + done / max(group.num_rows, 1)) / (end - begin)
        if done != group.num_rows:
            raise Refused(f"damaged: row group {number} has {done} rows, not {group.num_rows}")


def _arrow_batches(file: Any, piece: Piece) -> Iterator[tuple[Any, float]]:
    begin, end, size = piece.span
    if end is None:
        batches = ((batch, file.tell() / size) for batch in pyarrow.ipc.open_stream(file))
    else:
        reader = pyarrow.ipc.open_file(file)
        batches = ((reader.get_batch(i), (i + 1 - begin) / (end - begin))
                   for i in range(begin, end))
    for batch, done in batches:
        batch.validate(full=True)  # its offsets are as the file has them
        for first in range(0, batch.num_rows, _BATCH_ROWS):
            yield batch.slice(first, _BATCH_ROWS), done


def _count_paths_only(array: Any, kind: columns.Kind) -> int:
    """Counts the pictures or sounds of Hugging Face's that a table only refers to."""
    if kind[0] != "struct" or dict(kind[1]).keys() != {"bytes", "path"} or \
            not pyarrow.types.is_struct(array.type):
        return 0
    return array.flatten()[array.type.get_field_index("bytes")].null_count - array.null_count


def convert(piece: Piece, options: argparse.Namespace, shard: Shard, report: Report
            ) -> dict[str, Any]:
    assert piece.columns is not None
    names, kinds = [name for name, _ in piece.columns], [kind for _, kind in piece.columns]
    paths_only = 0
    with contextlib.closing(_open(piece.source)) as file:
        for batch, done in _parquet_batches(file, piece, names) if piece.details == "parquet" \
                else _arrow_batches(file, piece):
            own = dict(zip(batch.schema.names, batch.columns))
            arrays = [own[name] if name in own else
                      pyarrow.repeat(piece.source.constants[name], batch.num_rows)
                      for name in names]
            if batch.num_rows > 0:
                shard.write_rows(columns.encode(arrays, kinds))
            paths_only += sum(map(_count_paths_only, arrays, kinds))
            report(done)
    return {"warnings": {"pictures or sounds have a path, but no bytes; datasets embeds them "
                         "in save_to_disk()": paths_only}}
