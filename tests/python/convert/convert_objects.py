# SPDX-License-Identifier: BSD-3-Clause
"""capstan.convert.write()."""
from __future__ import annotations

import contextlib
import io
import multiprocessing
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import unittest.mock
from typing import Iterator

import datasets
import pandas
import pyarrow as pa
import pyarrow.dataset

import capstan
from capstan.convert import arrow_files, write
from converting import assert_same, indexes, samples, values

ROWS = [{"n": n, "text": f"row {n}", "label": n % 2} for n in range(1500)]


def written(source: object, **options: object) -> list[object]:
    shutil.rmtree("out", ignore_errors=True)
    write(source, "out", quiet=True, **options)
    return values()


def assert_refused(source: object, says: str, **options: object) -> None:
    try:
        written(source, **options)
        raise AssertionError(f"no refusal: {says}")
    except capstan.Error as error:
        assert says in str(error) and not os.listdir("out"), (error, os.listdir("out"))


@unittest.mock.patch.object(arrow_files, "BATCH_ROWS", 500)
def test_all_kinds_of_sources() -> None:
    table, frame = pa.Table.from_pylist(ROWS), pandas.DataFrame(ROWS)
    pyarrow.dataset.write_dataset(table, "tree", format="parquet", use_threads=False)
    tree, whole = pyarrow.dataset.dataset("tree"), datasets.Dataset(table)
    database = sqlite3.connect(":memory:")
    frame.to_sql("rows", database, index=False)
    chunks = pandas.read_sql("select * from rows", database, chunksize=700)
    database.row_factory = sqlite3.Row
    for source in (table, table.to_batches()[0], table.to_reader(99), table.to_batches(99), tree,
                   tree.scanner(), frame, frame.itertuples(index=False), chunks, ROWS, iter(ROWS),
                   database.execute("select * from rows"), whole, whole.with_format("numpy"),
                   whole.to_iterable_dataset()):
        assert written(source, shard_size=1) == ROWS, source
        assert len(os.listdir("out")) > 3 and samples()[1].label == 1
    odd = ROWS[1::2]
    for source in (tree.filter(pyarrow.dataset.field("label") == 1), frame[frame.label == 1],
                   whole.select(range(1, len(ROWS), 2)), whole.to_iterable_dataset().map(
                       lambda rows: {key: own[1::2] for key, own in rows.items()}, batched=True)):
        assert written(source) == odd, source
    assert written(frame[:1].set_index("text"))[0] == ROWS[0]


def test_arrow_datasets_give_the_rows_of_to_table() -> None:
    table, trees = pa.Table.from_pylist(ROWS), []
    for form in "parquet", "ipc", "csv":
        pyarrow.dataset.write_dataset(table, form, format=form, partitioning=["label"],
                                      partitioning_flavor="hive", max_rows_per_group=400)
        trees.append(pyarrow.dataset.dataset(form, format=form, partitioning="hive"))
    union = pyarrow.dataset.dataset([trees[0], pyarrow.dataset.dataset(table.select(["n"]))])
    for source in *trees, union:
        assert written(source) == source.to_table().to_pylist(), source


def test_splits_classes_and_the_summary() -> None:
    train = datasets.Dataset.from_dict({"kind": ["bee", "ant"]}).class_encode_column("kind")
    with contextlib.redirect_stdout(io.StringIO()) as said:
        write(datasets.DatasetDict(train=train, test=train.select([1])), "capstan:///written")
    assert said.getvalue().startswith("""train.index: 2 samples
    columns: kind: int64
    label: kind, of the classes ant, bee
    first: kind=1
test.index: 1 sample"""), said.getvalue()
    assert [sample.label for sample in samples("test.index", "capstan:///written")] == [0]
    other = datasets.Dataset.from_dict({"kind": ["bee"]}).class_encode_column("kind")
    assert_refused({"train": train, "test": other}, "stand for different classes")
    written(ROWS[:9], label="n")
    assert samples()[8].label == 8


def test_the_example_of_the_manual() -> None:
    with open("../manual_lines.py") as file:
        exec(file.read(), {})
    assert [sample.label for sample in samples(path="capstan:///stars")] == [1, 5]


def test_a_late_row_decides_the_types() -> None:
    def rows() -> Iterator[dict[str, object]]:
        row: dict[str, object] = {"a": None, "b": 0, "c": []}
        for row["b"] in range(9000):
            yield row
        yield {"a": "text", "b": 0.5, "c": [{"x": 1}], "d": True}

    found = written(rows())
    assert_same(found[-2:], [{"a": None, "b": 8999.0, "c": [], "d": None},
                             {"a": "text", "b": 0.5, "c": [{"x": 1}], "d": True}])
    assert [row["b"] for row in found[:-1]] == list(range(9000))


def test_streams_give_the_rows_that_they_yield() -> None:
    text, number = datasets.Value("string"), datasets.Value("float64")
    for own, kind in ((["a", None, "b"], text), ([None, None, "b"], text), ([1, 1.5, 2], number),
                      ([[1.5], [], None], datasets.Sequence(number)),
                      ([{"x": None}, {"x": "a"}, {"x": "b"}], {"x": text})):
        rows = [{"v": value} for value in own]
        numbers = datasets.Dataset.from_dict({"i": [0, 1, 2]}).to_iterable_dataset()
        for features in None, datasets.Features(v=kind):
            made = datasets.IterableDataset.from_generator(lambda: iter(rows), features)
            for source in made, made.filter(bool), made.take(3), numbers.map(
                    lambda row: rows[row["i"]], remove_columns="i", features=features):
                assert written(source) == list(source) == rows, (rows, features)


def test_the_format_chooses_the_columns() -> None:
    whole = datasets.Dataset.from_list(ROWS[:3])
    for source in (whole.with_format(columns=["label", "n"]), whole.with_format("numpy", ["n"]),
                   whole.with_format("numpy", ["n"], output_all_columns=True)):
        assert written(source) == list(source), source.format


def test_wrong_sources_leave_nothing() -> None:
    transformed = datasets.Dataset.from_list(ROWS[:1]).with_transform(dict)
    for source, says in (([*ROWS, {"n": "text"}], "no common type"),
                         ([{"n": 1 << 70}], "no common type"),
                         ([{"n": (1 << 60) + 1}, {"n": 0.5}], "do not fit"),
                         ([(1, 2)], "not tuple"), ("a.csv", "python3 -m capstan.convert"),
                         ([], "no columns"), ({}, "no splits"), ({"a/b": ROWS[:1]}, "'a/b' cannot"),
                         ({"n": [1, 2]}, "not int"), (transformed, "has a transform")):
        assert_refused(source, says)
    assert_refused(ROWS[:1], "there is no column y", label="y")


def test_failures_kills_and_two_writers() -> None:
    table = pa.Table.from_pylist(ROWS[:5])

    def reader(action: str) -> pa.RecordBatchReader:
        def batches() -> Iterator[pa.RecordBatch]:
            yield from table.to_batches(1)
            if action == "kill":
                os.kill(os.getpid(), signal.SIGKILL)
            if action == "fail":
                raise ZeroDivisionError
            write(ROWS[:2], "out", quiet=True)
        return pa.RecordBatchReader.from_batches(table.schema, batches())

    with contextlib.suppress(ZeroDivisionError):
        write(reader("fail"), "out", shard_size=1)
    assert not os.listdir("out")
    killed = multiprocessing.get_context("fork").Process(
        target=lambda: write(reader("kill"), "out", shard_size=1))
    killed.start()
    killed.join()
    assert killed.exitcode == -signal.SIGKILL and not indexes() and len(os.listdir("out")) > 4
    for source in reader("write"), table:  # the second finds the dataset of the inner call
        try:
            write(source, "out", shard_size=1)
            raise AssertionError("a dataset was replaced")
        except capstan.Error as error:
            assert source is not table or "it holds a dataset" in str(error), error
        assert values() == ROWS[:2] and len(os.listdir("out")) == 3


def test_memory_of_write_is_level() -> None:
    """The larger sources have 180 MB more."""
    for source in ("({'text': 'x' * 10000} for _ in range(1000 * scale))",
                   "pyarrow.dataset.dataset([f'{i % 2}.parquet' for i in range(5 * scale)])",
                   "pyarrow.dataset.dataset('groups.parquet')"):
        peaks = [int(subprocess.check_output([sys.executable, "-c", f"""
import capstan.convert, os, pyarrow.dataset, pyarrow.parquet, re, shutil
scale = {scale}
table = pyarrow.table({{"data": [os.urandom(2000) for _ in range(1000)]}})
for name, groups in (0, 1), (1, 1), ("groups", 5 * scale * {"groups" in source}):
    with pyarrow.parquet.ParquetWriter(f"{{name}}.parquet", table.schema) as writer:
        for _ in range(groups):
            writer.write_table(table)
capstan.convert.write({source}, "out", quiet=True)
shutil.rmtree("out")
print(re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1])"""]))
                 for scale in (2, 20)]
        assert peaks[1] < peaks[0] + 64 * 1024, (source, peaks)
