# SPDX-License-Identifier: BSD-3-Clause
"""Other projects write random datasets, and Capstan gives the samples that their own readers give.

Run by test_datasets.sh in an empty directory, with a cluster and with `capstan` in PATH.
"""
import decimal
import glob
import io
import os
import pathlib
import pickle
import random
import subprocess
import sys
from typing import Any, Callable

import numpy
import streaming
import torch
import webdataset
from PIL import Image
from streaming.base.compression import decompress
from streaming.base.format.mds.encodings import get_mds_encodings
from streaming.base.util import merge_index

import capstan.torch

# The last megatron-core for Python 3.11 looks up this name, which PyTorch no longer has.
vars(torch.jit).setdefault("script", torch.compile)
from megatron.core.datasets import helpers, indexed_dataset  # noqa: E402

SEED = int(os.environ.get("CAPSTAN_SEED") or 1)
NUMBERS = [f"{kind}{bits}" for kind in ("uint", "int", "float") for bits in (8, 16, 32, 64)
           if (kind, bits) != ("float", 8)]
draw = random.Random(SEED)


def plain(value: Any) -> Any:
    """What == can compare, with all types and bits."""
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return list(map(plain, value))
    if isinstance(value, Image.Image):
        return value.mode, value.size, value.tobytes()
    if isinstance(value, (numpy.ndarray, numpy.generic)):
        return type(value), value.dtype, value.shape, value.tobytes()
    return type(value), value


def same(ours: Any, theirs: list[Any]) -> None:
    assert len(ours) == len(theirs) > 0, (len(ours), len(theirs))
    for number, wanted in enumerate(theirs):
        assert plain(ours[number]) == plain(wanted), (number, ours[number], wanted)


def run(*words: str) -> None:
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def refused(path: str, says: str) -> None:
    done = subprocess.run(["capstan", "index", path], capture_output=True, text=True)
    assert done.returncode == 1 and says in done.stderr, done


def compare(path: str, theirs: list[Any], *options: str,
            item: Callable[[capstan.Sample], Any] = lambda sample: sample.value) -> None:
    """By number where they were written, and in a shuffled epoch from the cluster."""
    url = f"capstan:///{path}-{draw.getrandbits(64)}"
    run("capstan", "put", "-r", path, url)
    for place in path, url:
        run("capstan", "index", *options, place)
    same(capstan.torch.Dataset(path, item), theirs)
    with capstan.Dataset(url, batch_size=7, tail="short", seed=SEED) as data:
        samples = [sample for batch in data for sample in batch]
    same([item(sample) for sample in sorted(samples, key=lambda sample: sample.number)], theirs)


def array(kind: Any, *shape: int) -> numpy.ndarray:
    size = numpy.dtype(kind).itemsize * int(numpy.prod(shape))
    return numpy.frombuffer(bytearray(draw.randbytes(size)), kind).reshape(shape)


def text() -> str:
    return "".join(draw.choices('ab "\\,\n\0ö猫😀\u2028', k=draw.randrange(9)))


def picture() -> Image.Image:
    pixels = array("u1", draw.randint(1, 9), draw.randint(1, 9), 3)
    return Image.fromarray(pixels).convert(draw.choice(["RGB", "L"]))


def jpeg() -> bytes:
    picture().save(file := io.BytesIO(), "JPEG")
    return file.getvalue()


def members(sample: capstan.Sample) -> dict[str, Any]:
    return {"__key__": sample.key, **{name: bytes(data) for name, data in sample.fields().items()}}


def read_tars(pattern: str) -> list[dict[str, Any]]:
    return [{name: sample[name] for name in sample.keys() - {"__url__", "__local_path__"}}
            for sample in webdataset.WebDataset(sorted(glob.glob(pattern)), shardshuffle=False)]


def write_tars(pattern: str, keys: list[str], **options: Any) -> None:
    os.mkdir(os.path.dirname(pattern))
    with webdataset.ShardWriter(pattern, maxcount=draw.randint(5, 20), verbose=0, **options) as out:
        for key in keys:
            others = {"txt": text(), "json": {"a": text()}, "left.npy": array("f4", 2, 3),
                      "pth": torch.ones(2), "txt.gz": text(), "Raw": b"", "_note": text(),
                      "bin": draw.randbytes(draw.choice([511, 512, 513, 70_000]))}
            out.write({"__key__": key, "png": picture(), "cls": draw.randrange(-1, 1000),
                       **dict(draw.sample(list(others.items()), draw.randrange(5)))})


def test_webdataset() -> None:
    forms = ["{}", "cat/{}", "v1.2/{}", "./{}", "/top/{}", "a b/猫{}", "d" * 120 + "/{}", "{}.v2",
             "__meta__/{}", "a/__b__/{}", "a//{}", "../{}", "_{}", "{:091}", "{}__"]
    for name, more, options in (("default", [], {}), ("meta", [], {"keep_meta": True}),
                                ("gnu", ["{:0300}"], {"format": "GNU_FORMAT"}),
                                ("pax", ["{:0300}"], {"format": "PAX_FORMAT"})):
        keys = [form.format(i) for i, form in enumerate((forms + more) * 3)]
        write_tars(f"{name}/%03d.tar", draw.sample(keys, len(keys)), **options)
        compare(name, read_tars(f"{name}/*.tar"), item=members)


def test_webdataset_with_keys_that_come_again() -> None:
    write_tars("again/%03d.tar", list("abc" * 20))
    compare("again", read_tars("again/*.tar"), item=members)


def test_webdataset_compressed_and_decoded() -> None:
    write_tars("zipped/%03d.tar.gz", list(map(str, range(30))))
    run(sys.executable, "-m", "capstan.convert", "zipped", "capstan:///unzipped")
    same(capstan.torch.Dataset("capstan:///unzipped", members), read_tars("zipped/*"))
    theirs = webdataset.WebDataset(sorted(glob.glob("zipped/*")), shardshuffle=False)
    same(capstan.torch.ImageFolder("capstan:///unzipped"),
         list(theirs.decode("pil", only=["png", "cls"]).to_tuple("png", "cls")))


def test_webdataset_reads_what_was_packed() -> None:
    keys = ["cat/1", "cat/猫 2", "v1.2/3", f"{'d' * 200}/{'n' * 200}"]
    for key in keys:
        os.makedirs(os.path.dirname(f"tree/{key}"), exist_ok=True)
        for field in "JPG", "seg.png", "txt":
            pathlib.Path(f"tree/{key}.{field}").write_bytes(jpeg())
    run("capstan", "pack", "--shards", "2", "tree", "packed")
    theirs = read_tars("packed/*.tar")
    assert sorted(sample["__key__"] for sample in theirs) == sorted(keys)
    same(capstan.torch.Dataset("packed", members), theirs)


def mds_row() -> dict[str, Any]:
    """A value for each encoding."""
    shape = draw.choice([(1,), (2, 3, 4), (256, 1), (65536,)])
    return {
        "bytes": draw.randbytes(draw.randrange(3)), "str": text(), "json": [text(), None, 0.1],
        "int": int(array("i8")), "str_int": -draw.getrandbits(90), "str_float": draw.random(),
        "str_decimal": decimal.Decimal(draw.random()), "pkl": {text()},
        "ndarray": array(draw.choice(NUMBERS), *shape), "ndarray:int16": array("i2", *shape).T,
        "ndarray:float64:2,3": array("f8", 2, 3), "jpeg_array": [jpeg(), jpeg()],
        "jpegarray": [jpeg()], **{kind: array(kind)[()] for kind in NUMBERS},
        **{kind: picture() for kind in ("pil", "jpeg", "png")},
        **{f"list[{kind}]": [picture() for _ in range(draw.randrange(3))]
           for kind in ("pil", "jpeg", "png")}}


def write_rows(path: str, columns: dict[str, str], **options: Any) -> None:
    with streaming.MDSWriter(out=path, columns=columns, **options) as out:
        for _ in range(draw.randint(10, 20)):
            row = mds_row()
            out.write({name: row[encoding] for name, encoding in columns.items()})


def read_rows(path: str, **options: Any) -> list[Any]:
    data = streaming.StreamingDataset(local=path, batch_size=1, allow_unsafe_types=True, **options)
    return [data[number] for number in range(data.size)]


def test_mds_encodings() -> None:
    columns = {encoding: encoding for encoding in mds_row()}
    assert get_mds_encodings() <= columns.keys()
    columns.update({'猫, "compression": ': "str", "compression": "int"})
    write_rows("all", columns, size_limit=100_000, hashes=["sha1", "xxh64"])
    compare("all", read_rows("all"),
            item=lambda sample: {**sample.value, "pkl": pickle.loads(sample.value["pkl"])})


def test_mds_of_several_writers() -> None:
    """A sample beyond the limit leaves an empty shard."""
    for part, limit in (9, None), (10, 400), (2, 1):
        write_rows(f"parts/{part}", {"n": "int", "x": "ndarray:float64:2,3"}, size_limit=limit)
    merge_index("parts", keep_local=True)
    compare("parts", read_rows("parts"))


def test_mds_compressed() -> None:
    for method in "zstd:7", "gz", "br", "bz2", "snappy":
        path = method.partition(":")[0]
        write_rows(path, {"text": "str"}, compression=method, size_limit=300)
        theirs = read_rows(f"{path}-cache", remote=path)
        refused(path, "first unpack them")
        for shard in pathlib.Path(path).glob("*.mds.*"):
            shard.with_suffix("").write_bytes(decompress(method, shard.read_bytes()))
        compare(path, theirs)


def test_mds_pictures() -> None:
    for column, encoding, label in ("image", "jpeg", "class"), ("x", "pil", "label"):
        write_rows(encoding, {"about": "bytes", column: encoding, label: "uint8"})
        run("capstan", "index", encoding)
        theirs = [(row[column].convert("RGB"), int(row[label])) for row in read_rows(encoding)]
        same(ours := capstan.torch.ImageFolder(encoding), theirs)
        assert ours.targets == [target for _, target in theirs]


def test_streamings_json() -> None:
    with streaming.JSONWriter(out="lines", columns={"text": "str"}, size_limit=200) as out:
        for length in 0, 0, 0, 300, 0, 0, 300:  # A long row has a shard to itself.
            out.write({"text": text() + "x" * length})
    compare("lines", read_rows("lines"))


def write_documents(prefix: str, kind: Any, has_modes: bool = False) -> None:
    os.makedirs(os.path.dirname(prefix), exist_ok=True)
    out = indexed_dataset.IndexedDatasetBuilder(f"{prefix}.bin", kind, has_modes)
    for sentences in [1, *draw.choices(range(4), k=30), 2]:
        lengths = [draw.randrange(sentences < 3, 40) for _ in range(sentences)]
        if draw.randrange(2):
            out.add_document(array(kind, sum(lengths)), lengths, [1] * sentences)
            continue
        for length in lengths:
            out.add_item(torch.from_numpy(array(kind, length)))
        out.end_document()
    out.finalize(f"{prefix}.idx")


def read_documents(prefix: str, has_modes: bool = False) -> list[numpy.ndarray]:
    data = indexed_dataset.IndexedDataset(prefix, has_modes)
    parts = [data[i][0] if has_modes else data[i] for i in range(len(data))]
    edges = data.document_indices
    return [numpy.concatenate([parts[0][:0], *parts[a:b]]) for a, b in zip(edges, edges[1:])]


def test_megatron_documents() -> None:
    for name in indexed_dataset.DType.__members__:
        files = (f"{name}/a.v1_text_document", False), (f"{name}/b", True)
        for prefix, has_modes in files:
            write_documents(prefix, getattr(numpy, name), has_modes)
        compare(name, [document for file in files for document in read_documents(*file)])


def test_megatron_sequences_of_merged_files() -> None:
    """GPTDataset's own index of samples cuts the documents, which are not shuffled here."""
    os.mkdir("merged")
    out = indexed_dataset.IndexedDatasetBuilder("merged/all.bin", numpy.uint16)
    for prefix in "single/a", "single/b":
        write_documents(prefix, numpy.uint16)
        out.add_index(prefix)
    out.finalize("merged/all.idx")
    compare("merged", read_documents("merged/all"))
    data = indexed_dataset.IndexedDataset("merged/all")
    total = int(data.sequence_lengths.sum())
    for length in draw.randint(2, 100), total // 2, total - 1:
        edges = helpers.build_sample_idx(data.sequence_lengths, numpy.arange(len(data), dtype="i4"),
                                         length, 1, total).tolist()
        compare("merged", [
            numpy.concatenate([*map(data.get, range(first, last)), data[last][:end + 1]])[begin:]
            for (first, begin), (last, end) in zip(edges, edges[1:])], "--tokens", str(length))


if __name__ == "__main__":
    print(f"CAPSTAN_SEED={SEED}", flush=True)
    for test in sys.argv[1:] or [name for name in globals() if name.startswith("test_")]:
        draw.seed(f"{SEED} {test}")
        globals()[test]()
        print("ok:", test, flush=True)
