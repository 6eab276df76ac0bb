# SPDX-License-Identifier: BSD-3-Clause
"""Tables come back as PyArrow's to_pylist() gives them."""
from __future__ import annotations

import datetime
import decimal
import glob
import io
import os
import pickle
import random
import subprocess
import sys
from typing import Any

import numpy
import pandas
import pyarrow as pa
import pyarrow.compute
import pyarrow.parquet as pq

import capstan
from converting import (ROUNDS, SEED, assert_same, convert, follow, indexes, read, refused,
                        samples, values, write)

LEAVES = [pa.null(), pa.bool_(), pa.int8(), pa.uint8(), pa.int16(), pa.uint16(), pa.int32(),
          pa.uint32(), pa.int64(), pa.uint64(), pa.float16(), pa.float32(), pa.float64(),
          pa.string(), pa.large_string(), pa.binary(), pa.large_binary(), pa.binary(3),
          pa.date32(), pa.date64(), pa.time32("ms"), pa.time64("us"), pa.time64("ns"),
          pa.timestamp("s"), pa.timestamp("ms", "+05:30"), pa.timestamp("us", "Europe/Berlin"),
          pa.timestamp("ns"), pa.timestamp("ns", "UTC"), pa.duration("s"), pa.duration("ns"),
          pa.decimal128(38, 9), pa.decimal128(5, 2), pa.decimal256(60, 3), pa.uuid(),
          pa.dictionary(pa.int8(), pa.string()), pa.dictionary(pa.int32(), pa.int64())]
ARROW_ONLY = [pa.string_view(), pa.binary_view(), pa.month_day_nano_interval(), pa.bool8(),
              pa.run_end_encoded(pa.int32(), pa.string()), pa.struct([])]


def draw_type(rng: random.Random, is_parquet: bool, depth: int = 0) -> Any:
    if depth == 3 or rng.random() < 0.55:
        return rng.choice(LEAVES + ARROW_ONLY * (not is_parquet))
    item = draw_type(rng, is_parquet, depth + 1)
    return rng.choice([
        pa.list_(item), pa.large_list(item), pa.map_(pa.string(), item),
        pa.struct([("b", item), ("a.é", draw_type(rng, is_parquet, depth + 1))]),
        *[pa.list_(item, 2), pa.list_view(item)] * (not is_parquet)])


def draw_leaf(rng: random.Random, type: Any) -> Any:
    name = str(type)
    if pa.types.is_integer(type):
        limits = numpy.iinfo(name)
        return rng.choice([limits.min, limits.max, rng.randint(limits.min, limits.max)])
    if pa.types.is_floating(type):
        return rng.choice([float("nan"), float("-inf"), rng.uniform(-9, 9)])
    if pa.types.is_decimal(type):
        limit = 10 ** type.precision - 1
        return decimal.Decimal(f"{rng.randint(-limit, limit)}E-{type.scale}")
    if "string" in name:
        return "".join(rng.choices("a\0é\n😀", k=rng.choice([0, 1, 30])))
    if "binary" in name:
        return rng.randbytes(type.byte_width if "fixed" in name else rng.choice([0, 1, 300]))
    if "interval" in name:
        return pa.MonthDayNano([rng.randint(-9, 9), 3, 1 << 40])
    if name.startswith("date"):
        return rng.randint(-99999, 99999) * (86400000 if "64" in name else 1)
    if name.startswith("time") and "stamp" not in name:
        return rng.randrange(86400000)
    return {"null": None, "bool": rng.random() < 0.5}.get(name, rng.randint(-4 << 30, 4 << 30))


def draw_array(rng: random.Random, type: Any, count: int) -> Any:
    """Most are slices, so that their buffers begin elsewhere."""
    skip, share = rng.choice([0, 3, 11]), rng.choice([0, 0.3, 0.3, 1])
    count += skip
    nulls = [rng.random() < share for _ in range(count)]
    mask = pa.array(nulls, pa.bool_())
    if isinstance(type, pa.BaseExtensionType):
        array = pa.ExtensionArray.from_storage(type, draw_array(rng, type.storage_type, count))
    elif pa.types.is_dictionary(type):
        words = pa.array([draw_leaf(rng, type.value_type) for _ in range(4)], type.value_type)
        array = pa.DictionaryArray.from_arrays(
            pa.array([None if is_null else rng.randrange(4) for is_null in nulls],
                     type.index_type), words)
    elif pa.types.is_run_end_encoded(type):
        array = pyarrow.compute.run_end_encode(draw_array(rng, type.value_type, count))
    elif pa.types.is_struct(type) and type.num_fields:
        array = pa.StructArray.from_arrays([draw_array(rng, field.type, count) for field in type],
                                           fields=list(type), mask=mask)
    elif pa.types.is_struct(type):
        array = pa.array([None if is_null else {} for is_null in nulls], type)
    elif pa.types.is_fixed_size_list(type):
        array = pa.FixedSizeListArray.from_arrays(draw_array(rng, type.value_type, 2 * count), 2,
                                                  mask=mask)
    elif pa.types.is_nested(type):
        array = draw_lists(rng, type, nulls, mask)
    else:
        array = pa.array([None if is_null else draw_leaf(rng, type) for is_null in nulls], type)
    return array.slice(skip)


def draw_lists(rng: random.Random, type: Any, nulls: list[bool], mask: Any) -> Any:
    sizes = [0 if is_null else rng.randrange(4) for is_null in nulls]
    offsets = [0, *numpy.cumsum(sizes, dtype=int).tolist()]
    if pa.types.is_map(type):
        return pa.MapArray.from_arrays(offsets, pa.array(map(str, range(offsets[-1])), pa.string()),
                                       draw_array(rng, type.item_type, offsets[-1]), mask=mask)
    items = draw_array(rng, type.value_type, offsets[-1])
    if pa.types.is_list_view(type):
        begins = [offsets[-1] - end for end in offsets[1:]]
        return pa.ListViewArray.from_arrays(pa.array(begins, pa.int32()),
                                            pa.array(sizes, pa.int32()), items, mask=mask)
    return (pa.LargeListArray if pa.types.is_large_list(type) else pa.ListArray).from_arrays(
        offsets, items, mask=mask)


def save(rng: random.Random, table: Any, name: str, is_parquet: bool) -> list[Any]:
    """The rows that PyArrow reads from the file."""
    rows = rng.choice([1, 7, 1000])
    if is_parquet:
        pq.write_table(table, name + ".parquet", rows,
                       compression=rng.choice(["none", "snappy", "zstd", "gzip"]))
        # PyArrow cannot read several row groups at once if a dictionary is nested.
        file = pq.ParquetFile(name + ".parquet")
        return [row for group in range(file.num_row_groups)
                for row in file.read_row_group(group).to_pylist()]
    new = rng.choice([pa.ipc.new_file, pa.ipc.new_stream])
    with new(name + ".arrow", table.schema) as writer:
        writer.write_table(table, rows)
    return table.to_pylist()


def test_random_tables_come_back_equal() -> None:
    for round in range(ROUNDS):
        rng, wanted = random.Random(f"{SEED} {round}"), []
        is_parquet = rng.random() < 0.5
        types = [draw_type(rng, is_parquet) for _ in range(rng.choice([1, 4, 12]))]
        os.mkdir(str(round))
        for number, count in enumerate([rng.choice([1, 40]), 0, rng.choice([0, 1, 9, 70])]):
            table = pa.table({f"c.{i}": draw_array(rng, type, count)
                              for i, type in enumerate(types)})
            wanted += save(rng, table, f"{round}/part-{number * 5}", is_parquet)
        convert(str(round), "--shard-size", rng.choice(["4K", "1M"]))
        found = samples()
        assert_same([sample.value for sample in found], wanted)
        assert all(sample.name is None and list(sample.fields()) == list(wanted[0])
                   for sample in found)


def save_feather(table: Any, name: str) -> None:
    with pa.ipc.new_file(name, table.schema,
                         options=pa.ipc.IpcWriteOptions(compression="lz4")) as writer:
        writer.write_table(table)


def test_large_batches_and_rows() -> None:
    rng = numpy.random.default_rng(SEED)
    table = pa.table({"n": range(40000), "text": [None if i % 7 == 0 else "x" * (i % 90)
                                                  for i in range(40000)],
                      "blob": [rng.bytes(3 << 20 if i == 20000 else 0) for i in range(40000)]})
    save_feather(table, "a.feather")
    pq.write_table(table, "a.parquet")
    for name in "a.feather", "a.parquet":
        convert(name)
        assert values() == table.to_pylist()


def test_fields_are_arrays_of_the_columns_types() -> None:
    pq.write_table(pa.table({
        "ids": pa.array([[1, 2, 65535]], pa.list_(pa.uint16())), "text": ["é"], "label": [7],
        "weight": pa.array([0.5], pa.float32()), "at": pa.array([1001], pa.time64("ns")),
        "none": pa.array([None], pa.int8())}), "a.parquet")
    convert("a.parquet", says="ids: list<uint16>, text: string")
    sample = samples()[0]
    fields = sample.fields()
    assert fields["ids"].dtype == "u2" and fields["ids"].tolist() == [1, 2, 65535]
    assert fields["weight"].dtype == "f4" and bytes(fields["text"]) == "é".encode()
    assert fields["at"] == numpy.timedelta64(1001, "ns") and fields["none"] is None
    assert sample.label == 7 and pickle.loads(pickle.dumps(sample)).value == sample.value
    convert("a.parquet", "--columns", "text,weight", "--label", "weight")
    assert values() == [{"text": "é", "weight": 0.5}] and samples()[0].label == 0.5
    refused("a.parquet", "--columns", "txt", says="it has no column txt, only ids, text")
    refused("a.parquet", "--label", "y", says="there is no column y")


def test_loading_needs_no_pyarrow() -> None:
    pq.write_table(pa.table({"at": pa.array([1000, 1001], pa.timestamp("ns"))}), "a.parquet")
    convert("a.parquet")
    hide = "import sys; sys.modules.update(pyarrow=None, pandas=None)\n"
    subprocess.run([sys.executable, "-c", hide + """import capstan, datetime, numpy
found = [sample.value["at"] for sample in next(capstan.Dataset("out", batch=2, shuffle="none"))]
assert found == [datetime.datetime(1970, 1, 1, 0, 0, 0, 1), numpy.datetime64(1001, "ns")]"""],
                   check=True)
    said = subprocess.run([sys.executable, "-c", hide + "import runpy; runpy.run_module("
                           "'capstan.convert', run_name='__main__')", "a.parquet", "new"],
                          capture_output=True, text=True)
    assert said.returncode == 1 and "pip install 'pyarrow>=" in said.stderr, said


def test_frames_of_pandas() -> None:
    frame = pandas.DataFrame({
        "kind": pandas.Categorical(["a", None, "b"]), "n": pandas.array([1, None, 3], "Int64"),
        "at": pandas.to_datetime(["2024-03-31 01:00:00.000000001", None, "1900-01-01 00:00:00.0"],
                                 utc=True).tz_convert("America/New_York"),
        "vector": [numpy.ones(2, "f4"), None, numpy.zeros(0, "f4")], "year": [2024, 2024, 9],
        "place": ["a/b", "a/b", "7"]}, index=pandas.Index(["x", "y", "z"], name="key"))
    os.mkdir("plain")
    frame.to_parquet("plain/1.parquet.gzip", compression="gzip")
    pandas.DataFrame().to_parquet("plain/2.parquet")
    frame[:0].to_parquet("plain/3.parquet")
    convert("plain")
    wanted = pq.read_table("plain/1.parquet.gzip").to_pylist()
    assert_same(values(), wanted)
    frame.to_parquet("parted", partition_cols=["year", "place"])
    convert("parted")
    assert sorted(values(), key=lambda row: row["key"]) == wanted
    refused("plain/2.parquet", says="the files have no rows")


def test_types_that_differ_between_files() -> None:
    os.mkdir("in")
    pandas.DataFrame({"a": [None], "n": [1], "l": [[]]}).to_parquet("in/1.parquet")
    pandas.DataFrame({"n": [1.5], "l": [[{"x": 1}]], "a": ["text"]}).to_parquet("in/2.parquet")
    pandas.DataFrame({"n": [None], "l": [None], "a": ["more"]}).to_parquet("in/3.parquet")
    wanted = [{"a": None, "n": 1.0, "l": []}, {"a": "text", "n": 1.5, "l": [{"x": 1}]},
              {"a": "more", "n": None, "l": None}]
    convert("in")
    assert_same(values(), wanted)
    for row, cause in (({"a": ["t"], "n": [2**60 + 1], "l": [None]}, "do not fit into float64"),
                       ({"a": ["t"], "n": ["1"], "l": [None]}, "Field n has incompatible types"),
                       ({"a": ["t"]}, "only one has the column l, n")):
        pandas.DataFrame(row).to_parquet("in/4.parquet")
        assert "in/4.parquet: " in refused("in", says=cause)
        convert("in", "--columns", "a")
        assert values() == [{"a": text} for text in (None, "text", "more", "t")]
    union = pa.UnionArray.from_sparse(pa.array([0], pa.int8()), [pa.array([1])])
    save_feather(pa.table({"u": union, "n": [1]}), "u.arrow")
    refused("u.arrow", says="is not supported; --columns")
    convert("u.arrow", "--columns", "n")


def test_timestamps_of_spark_and_impala() -> None:
    """Both write INT96, which PyArrow reads in nanoseconds unless it is told otherwise."""
    far = [datetime.datetime(2024, 5, 1, 12), datetime.datetime(9999, 12, 31),
           datetime.datetime(1600, 1, 1)]
    for array in (pa.array(far), pa.array([[moment] for moment in far]),
                  pa.array([1001, None], pa.timestamp("ns"))):
        pq.write_table(pa.table({"at": array}), "a.parquet", use_deprecated_int96_timestamps=True,
                       store_schema=False)
        convert("a.parquet")
        assert [row["at"] for row in values()] == array.to_pylist()


def picture(shade: int) -> bytes:
    from PIL import Image
    data = io.BytesIO()
    Image.new("L", (2, 2), shade).save(data, "png")
    return data.getvalue()


def test_what_datasets_writes() -> None:
    import datasets
    datasets.disable_progress_bars()
    features = datasets.Features({
        "image": datasets.Image(), "kind": datasets.ClassLabel(names=["cat", "dog", "a/b"]),
        "grid": datasets.Array2D((2, 2), "int16"),
        "turns": [{"role": datasets.Value("string")}]})
    whole = datasets.Dataset.from_list([
        {"image": {"bytes": picture(i), "path": None}, "kind": i % 3, "grid": [[i, 1], [2, 3]],
         "turns": [{"role": "user"}] * (i % 3)} for i in range(12)], features)
    splits = datasets.DatasetDict(train=whole.select(range(8)).shuffle(1),
                                  held_out=whole.select(range(8, 12)))
    splits.save_to_disk("saved", num_shards={"train": 3, "held_out": 1})
    datasets.load_from_disk("saved").map(lambda row: {"kind": 0})  # it leaves caches there
    os.makedirs("repo/data")
    for name, split in splits.items():
        split.to_parquet(f"repo/data/{name}-00000-of-00001.parquet")
    for source in "saved", "repo":
        convert(source)
        assert indexes() == ["held_out.index", "train.index"]
        for name, split in splits.items():
            wanted = split.cast_column("image", datasets.Image(decode=False)).to_list()
            assert_same(values(name + ".index"), wanted)
            assert [sample.label for sample in samples(name + ".index")] == list(split["kind"])
        assert capstan.Dataset("out", index="train.index", batch=1).classes == ["cat", "dog", "a/b"]
    convert("saved/held_out")
    assert indexes() == ["index"] and values()[0]["image"]["bytes"] == picture(8)
    first = samples()[0]
    assert bytes(first._type.picture(first.array)) == picture(8)  # for capstan.torch.image()
    os.remove("saved/train/data-00001-of-00003.arrow")
    refused("saved", says="train: missing: data-00001-of-00003.arrow")
    write("folder/train/a.png", picture(1))
    write("folder/train/metadata.csv", "file_name,text\na.png,grey\n")
    follow(refused("folder", says="its metadata describe files such as train/a.png"))
    assert values() == [{"image": {"bytes": picture(1), "path": "a.png"}, "text": "grey"}]
    pq.write_table(pa.table({"image": [{"bytes": None, "path": "/a.png"}]}), "paths.parquet")
    convert("paths.parquet", says="1 pictures or sounds have a path, but no bytes")


def test_damaged_tables_are_named() -> None:
    table = pa.table({"n": range(5000), "text": [f"row {i}" for i in range(5000)]})
    os.mkdir("in")
    pq.write_table(table, "in/a.parquet", write_page_checksum=True, compression="none")
    whole = read("in/a.parquet")
    with pa.ipc.new_stream("stream", table.schema) as writer:
        writer.write_table(table, 1000)
    stream = read("stream")
    offsets = numpy.array([0, 5, 10], "<i4").tobytes()
    for name, data in (("b.parquet", whole[:-100]), ("b.parquet", b""), ("b.parquet", b"<html>"),
                       ("b.parquet", whole.replace(b"row 77", b"row 78", 1)),
                       ("b.parquet", b"version https://git-lfs.github.com/spec/v1\n"),
                       ("b.arrow", stream[:-1000]),
                       ("b.arrow", stream.replace(b"row 77", b"row \xff7", 1)),
                       ("b.arrow", stream.replace(offsets, offsets[:-1] + b"\x7f", 1))):
        write("in/" + name, data)
        assert "a.parquet:" not in refused("in", says=f"in/{name}: ")
        os.remove("in/" + name)


def test_public_files_of_parquet() -> None:
    top = os.environ.get("PARQUET_TESTING")
    if not top:
        print("left out: apache/parquet-testing, for PARQUET_TESTING names no checkout")
        return
    counts = {"equal": 0, "refused, as by PyArrow": 0}
    for path in sorted(glob.glob(top + "/*data/**/*.parquet*", recursive=True)):
        if path.endswith(".json") or "large_string_map" in path:  # a row of 2 GB
            continue
        try:
            wanted = pq.ParquetFile(path, page_checksum_verification=True).read().to_pylist()
        except (OSError, pa.ArrowException):
            refused(path, says=os.path.basename(path))
            counts["refused, as by PyArrow"] += 1
            continue
        except (ValueError, OverflowError) as error:
            print(f"to_pylist() fails on {path}: {error}")
            convert(path)
            assert len(values()) == pq.read_metadata(path).num_rows
            continue
        convert(path, says="" if wanted else "it has no samples")
        if "INT96" not in str(pq.ParquetFile(path).schema).upper():
            assert_same(values() if wanted else [], wanted)
        counts["equal"] += 1
    print(counts)
    assert counts["equal"] > 50
