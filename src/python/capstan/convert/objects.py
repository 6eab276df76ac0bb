# SPDX-License-Identifier: BSD-3-Clause
"""capstan.convert.write(): Python's tables and iterables as a dataset, in the caller's process."""
from __future__ import annotations

import errno
import itertools
import pickle
import secrets
import sys
import tempfile
from typing import Iterable, Iterator, Mapping

import pyarrow

from capstan import _handles, _lib
from capstan.convert import arrow_files, columns, destination, files, hugging_face
from capstan.convert.destination import WORK, Destination, Split
from capstan.convert.files import Refused
from capstan.convert.shards import Part


def _is(value: object, module: str, *names: str) -> bool:
    """isinstance() for a library that need not be installed."""
    return isinstance(value, tuple(getattr(sys.modules.get(module), name, ()) for name in names))


def _tables_of_datasets(source) -> Iterator[pyarrow.Table]:
    """datasets types each row of a Python stream by itself, and cannot join those that differ."""
    from datasets.features.features import cast_to_python_objects
    from datasets.table import table_cast
    if _is(source, "datasets", "Dataset") or source._ex_iterable.iter_arrow:
        yield from source.with_format("arrow").iter(hugging_face.BATCH_ROWS)
    elif source.features:
        schema = source.features.arrow_schema  # which datasets 3.2 does not apply
        rows = (row if row.schema == schema else table_cast(row, schema)
                for row in source.with_format("arrow").iter(1))
        while tables := list(itertools.islice(rows, hugging_face.BATCH_ROWS)):
            yield pyarrow.concat_tables(tables).combine_chunks()
    else:
        for batch in _batches_of_items(cast_to_python_objects(row, only_1d_for_numpy=True)
                                       for row in source.with_format(None)):
            yield pyarrow.Table.from_batches([batch])


def _batches_of_datasets(source) -> Iterator[pyarrow.RecordBatch]:
    """Pictures and sounds that lie in files get their bytes."""
    from datasets.table import embed_table_storage
    for table in _tables_of_datasets(source):
        yield from embed_table_storage(table).to_batches()


def _batches_of_scan(source) -> Iterator[pyarrow.RecordBatch]:
    """With threads, Arrow's scanner runs ahead of its reader, whatever its read-ahead is. It
    also keeps all that it has read of a Parquet file, so each row group is scanned alone."""
    options = {"use_threads": False, "batch_readahead": 1, "fragment_readahead": 1}
    try:
        fragments = source.get_fragments()
    except ValueError:  # the result of filter() has none
        yield from source.to_batches(**options)
        return
    for fragment in fragments:
        is_parquet = _is(fragment, "pyarrow.dataset", "ParquetFileFragment")
        for part in fragment.split_by_row_group() if is_parquet else [fragment]:
            yield from part.to_batches(schema=source.schema, **options)


def _as_reader(source) -> pyarrow.RecordBatchReader | None:
    """None: its types are not known before all is read."""
    if _is(source, "datasets", "Dataset") and source.format["type"] == "custom":
        raise Refused("the Dataset has a transform: iter() applies it, and with_format() drops it")
    if _is(source, "datasets", "Dataset") and not source.format["output_all_columns"]:
        source = source.select_columns([name for name in source.column_names
                                        if name in source.format["columns"]])
    if _is(source, "datasets", "Dataset", "IterableDataset"):
        return source.features and pyarrow.RecordBatchReader.from_batches(
            source.features.arrow_schema, _batches_of_datasets(source))
    if _is(source, "pandas", "DataFrame"):  # an index that only numbers the rows is no column
        is_column = any(source.index.names) or source.index.dtype.kind not in "iu"
        with columns.finding_types():
            source = pyarrow.Table.from_pandas(source, preserve_index=is_column)
    if _is(source, "pyarrow.dataset", "Dataset"):
        return pyarrow.RecordBatchReader.from_batches(source.schema, _batches_of_scan(source))
    if isinstance(source, pyarrow.Table) or _is(source, "pyarrow.dataset", "Scanner"):
        return source.to_reader()
    if isinstance(source, pyarrow.RecordBatchReader):
        return source
    has_stream = hasattr(source, "__arrow_c_stream__")  # a RecordBatch, Polars, DuckDB
    return pyarrow.RecordBatchReader.from_stream(source) if has_stream else None


def _as_dict(row) -> dict[str, object]:
    if not hasattr(row, "keys") and not hasattr(row, "_asdict"):
        raise Refused(f"a row is a dict of columns, not {type(row).__name__}")
    return dict(row) if hasattr(row, "keys") else dict(row._asdict())


def _batches_of_items(items: Iterable[object]) -> Iterator[pyarrow.RecordBatch]:
    rows, count = [], 1
    for item in itertools.chain(items, [pyarrow.table({})]):
        reader = None if isinstance(item, dict) else _as_reader(item)
        if reader is None:
            rows.append(_as_dict(item))
        if rows and (reader is not None or len(rows) >= count):
            with columns.finding_types():
                table = pyarrow.Table.from_struct_array(pyarrow.array(rows))
            yield from table.to_batches()
            fitting = arrow_files.BATCH_SIZE * len(rows) // (table.nbytes + 1) + 1
            rows, count = [], min(2 * count, fitting, 999)
        yield from reader or ()


def _spool(source: object) -> tuple[pyarrow.Schema, Iterator[pyarrow.RecordBatch]]:
    """A late row may add a column or widen a type, so all rows are stored before any is written."""
    if isinstance(source, (str, bytes)) or not isinstance(source, Iterable):
        raise Refused(f"{source!r:.50} has no rows; `python3 -m capstan.convert' reads files")
    schema, count, spool = None, 0, tempfile.TemporaryFile()
    is_lazy = _is(source, "datasets", "IterableDataset")
    for batch in _batches_of_datasets(source) if is_lazy else _batches_of_items(source):
        schema, count = columns.unify(schema or batch.schema, batch.schema), count + 1
        with _handles.trying("write a temporary file in", tempfile.gettempdir()):
            spool.write(pickle.dumps(batch))
    spool.seek(0)
    return schema or pyarrow.schema([]), (pickle.load(spool) for _ in range(count))


def _write_shards(rows: Iterable[pyarrow.RecordBatch], schema: pyarrow.Schema, dest: Destination,
                  names: Iterator[str], shard_size: int) -> Iterator[Part]:
    step = arrow_files.BATCH_ROWS
    batches = (own.slice(first, step) for own in rows for first in range(0, len(own), step))
    for head, name in zip(batches, names):
        with dest.shard(name, name + ".part", schema) as shard:
            for batch in itertools.chain([head], batches):
                arrow_files.write_batch(shard, batch, schema, {})
                if shard.data.size >= shard_size:
                    break
        yield shard.part


def _write(source: object, dest: Destination, prefix: str, label: str | None, shard_size: int
           ) -> list[Split]:
    """Each call takes away the claims of the others, so that at most one finishes."""
    with dest.output(f"{WORK}/{prefix}.claim") as claim:
        claim.write(b"")
    for name in files.names_in(dest.work):
        if name.endswith(".claim") and not name.startswith(prefix):
            files.remove(f"{dest.work}/{name}")
    names = (f"{prefix}{number:06x}.rows" for number in itertools.count())
    splits, schemas = [], {}
    for name, rows in source.items() if isinstance(source, Mapping) else [("", source)]:
        reader = _as_reader(rows)
        schema, batches = (reader.schema, reader) if reader else _spool(rows)
        schemas[str(name)] = columns.choose(schema, {}, None)
        splits.append(Split(str(name), "table", destination.describe(schema, label), "", []))
        destination.check_splits(splits, schemas, label)
        splits[-1].parts.extend(_write_shards(batches, schema, dest, names, shard_size))
    if not splits:
        raise Refused("the mapping has no splits")
    dest.check(prefix)
    if f"{prefix}.claim" not in files.names_in(dest.work):
        raise Refused(f"{dest.path}: another process writes there too; call write() in one")
    dest.finish(prefix, splits)
    return splits


def write(source: object, path: str, label: str | None, shard_size: int, is_quiet: bool) -> None:
    prefix = "shard-" + secrets.token_hex(3)
    try:
        dest = Destination(path)
        dest.check(prefix)
        _handles.make_parents(dest.work + "/part")
        try:
            splits = _write(source, dest, prefix, label, shard_size)
        finally:
            dest.clean("" if dest.is_finished(prefix) else prefix)
    except Refused as error:
        raise _lib.Error(-errno.EINVAL, str(error)) from error
    destination.print_summary(splits, is_quiet)
