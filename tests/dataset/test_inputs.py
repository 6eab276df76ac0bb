# SPDX-License-Identifier: BSD-3-Clause
"""What `capstan index` takes, leaves out and refuses among files as people have them.

    test_inputs.py DIRECTORY CAPSTAN
"""
from __future__ import annotations

import gzip
import json
import os
import pickle
import shutil
import struct
import subprocess
import sys
import warnings
from typing import Any

import numpy

import capstan
import foreign_files

directory, program = sys.argv[1:]


def write(name: str, data: bytes) -> None:
    os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
    with open(name, "wb") as file:
        file.write(data)


def index(*words: str, says: tuple[str, ...] = (), status: int = 0) -> str:
    run = subprocess.run([program, "index", *words], capture_output=True, text=True)
    said = run.stdout + run.stderr
    assert run.returncode == status and all(text in said for text in says), (words, said)
    return said


def refused(*words: str, says: str) -> None:
    index(*words, says=(says,), status=1)


def samples(path: str = ".") -> list[capstan.Sample]:
    """By MPI; a process that reads by itself has to get the same."""
    found = []
    for part in None, (0, 1, 0, 1):
        with capstan.Dataset(path, batch=50, shuffle="none", tail="short", _part=part) as data:
            found.append([sample for batch in data for sample in batch])
    assert list(map(bytes, found[0])) == list(map(bytes, found[1]))
    return found[0]


def values(path: str = ".") -> list[Any]:
    return [sample.value.tolist() if isinstance(sample.value, numpy.ndarray) else sample.value
            for sample in samples(path)]


def test_json_lines_as_they_are_saved() -> None:
    rows = [{"text": "é\u2028\n" * i, "n": [i, -1.5e-7, None]} for i in range(9)]
    rows += [{"text": "long" * (1 << 20)}, [1], "text", {"loss": float("inf")}]
    lines = [json.dumps(row, ensure_ascii=False).encode() for row in rows]
    write("a.jsonl", b"\xef\xbb\xbf" + b"\r\n".join(lines[:4]) + b"\r\n\r\n \t\n")
    write("b.ndjson", b"\r".join(lines[4:6]) + b"\r\xef\xbb\xbf" + lines[6])
    write("c.jsonl", b"")
    write("d.jsonl", b"\n" + b"\n".join(lines[7:]) + b"\n")
    write("e.jsonl.gz", gzip.compress(lines[0]))
    index(".", says=("e.jsonl.gz: compressed by gzip",))
    assert values() == rows and list(map(bytes, samples())) == lines
    assert samples()[0].key is None
    index("--keep", "grep -q loss", ".")
    assert values() == rows[-1:]


def test_json_lines_by_content_and_after_other_formats() -> None:
    write("data/c4.json", b'{"a": 1}\n{"a": 2}\n')
    write("info.json", b'{"rows": 2}\n')
    index(".", says=("left out: info.json",))
    assert values() == [{"a": 1}, {"a": 2}]
    write("about.jsonl", b"{}\n")
    numpy.save("data/rows.npy", numpy.arange(3))
    index(".", says=("about.jsonl, data/c4.json: jsonl, and a dataset has one format",))
    assert values() == [0, 1, 2]


def test_shards_of_one_line_belong_to_their_series() -> None:
    for name, numbers in ("s0", [0]), ("s10", [1, 2]), ("s2", [3]), ("s", [4]), ("t1", [5]):
        write(f"{name}.json", b"".join(b'{"a": %d}\n' % number for number in numbers))
    index(".", says=("left out: s.json, t1.json:",))
    assert sorted(value["a"] for value in values()) == [0, 1, 2, 3]


def test_lines_that_are_no_json_are_refused() -> None:
    for data, cause in ((b'{}\r\n\r\n{"a": "cu', "line 3: no JSON value, and the last line"),
                        (b'{\n  "a": 1\n}\n', "line 1: no JSON value"),
                        (b"{}\n{'a': True}\n", "line 2: no JSON value"),
                        (gzip.compress(b"{}\n"), "compressed by gzip")):
        write("a.jsonl", data)
        refused(".", says=cause)
    for encoding in "UTF-16", "UTF-32", "CP1252":
        write("a.jsonl", '{"a": "é"}\r\n'.encode(encoding))
        refused(".", says=f"iconv -f {encoding} -t UTF-8")
        assert not os.path.exists("index")
        write("a.jsonl", subprocess.check_output(["iconv", "-f", encoding, "-t", "UTF-8",
                                                  "a.jsonl"]))
        index(".")
        assert values() == [{"a": "é"}]
        os.remove("index")


def test_tables_are_sent_to_pyarrow() -> None:
    write("p/data/train.parquet", b"PAR1" + bytes(20) + b"PAR1")
    write("a/data-00000.arrow", b"\xff\xff\xff\xff" + bytes(20))
    for path in "p", "a":
        refused(path, says="PyArrow with filesystem=")


def test_tokens_among_other_files() -> None:
    tokens = numpy.arange(60, dtype="u2")
    tokens[[0, 20]] = 0x9c78, 0x8b1f  # as zlib's and gzip's marks
    write("0", tokens[:20].tobytes())
    write("1.bin", tokens[20:40].tobytes())
    numpy.save("2.npy", tokens[40:])
    write("3.npy", tokens[:20].tobytes())  # as OLMo has them: without a header
    write("4.bin", struct.pack("<3i1012x", 20240520, 1, 20) + tokens[40:].tobytes())
    others = {"ABOUT": b"some words " * 9, "docs.csv.gz": gzip.compress(bytes(99)),
              "args.bin": b"PK\3\4" + bytes(99), "vocab.pkl": pickle.dumps([1] * 99),
              "1.bin.bak": bytes(99)}
    for name, data in others.items():
        write(name, data)
    index("--tokens", "19", "--type", "u2", ".", says=tuple(others))
    assert values() == [tokens[i:i + 20].tolist() for i in (0, 20, 40, 0, 40)]
    refused("--tokens", "4", "--type", "u4", ".", "2.npy", says="are <u2, not <u4")
    refused("--tokens", "4", "--type", "u4", ".", "4.bin", says="are <u2, not <u4")
    index("--tokens", "19", "--type", "u2", ".", "ABOUT", says=("taken because named",))
    assert len(values()) == 2


def test_text_is_tokens_of_one_byte() -> None:
    write("corpus.txt", b"abcde")
    write("README.md", b"words")
    refused("--tokens", "2", ".", says="give their --type")
    index("--tokens", "2", "--type", "u1", ".", says=("README.md",))
    assert list(map(bytes, samples())) == [b"abc", b"cde"]
    refused("--tokens", "1", "--type", "u2", ".", says="not tokens")


def test_records_among_other_files() -> None:
    rows = numpy.arange(16, dtype="f4").reshape(4, 4)
    write("part/a", rows[:2].tobytes())
    numpy.save("part/b.npy", rows[2:])
    write("part/LICENSE", bytes(32))
    for names in [], ["part"]:
        index("--type", "f4,4", ".", *names, says=("LICENSE",))
        assert values() == rows.tolist()


def test_symbolic_links_in_a_tar_lose_no_sample() -> None:
    write("tree/store/blob", b"inside")
    write("outside", b"outside")
    os.mkdir("data")
    os.mkdir("tree/cat")
    os.symlink("../store/blob", "tree/cat/1.txt")
    tar = ["tar", "--sort=name", "-C", "tree", "-cf", "data/a.tar", "."]
    subprocess.run(tar, check=True)
    index("data")
    assert [bytes(sample.fields()["txt"]) for sample in samples("data")] == [b"inside"]
    os.symlink("../../outside", "tree/cat/2.txt")
    subprocess.run(tar, check=True)
    refused("data", says="a.tar: ./cat/2.txt is a link that leads to no file in this archive")
    subprocess.run([*tar, "--dereference"], check=True)
    index("data")
    assert [bytes(sample.fields()["txt"]) for sample in samples("data")] == [b"inside", b"outside"]


def test_megatron_loses_no_token() -> None:
    lengths = numpy.array([2, 1, 3, 4, 2], "i4")

    def write_idx(*table: int) -> None:
        write("t.idx", b"MMIDIDX\0\0" + struct.pack("<QBQQ", 1, 4, 5, len(table)) +
              lengths.tobytes() + ((lengths.cumsum(dtype="i8") - lengths) * 4).tobytes() +
              numpy.array(table, "i8").tobytes())
    write("t.bin", numpy.arange(12, dtype="i4").tobytes())
    write_idx(0)  # as older releases of Megatron merge files
    index(".")
    assert values() == [[0, 1], [2], [3, 4, 5], [6, 7, 8, 9], [10, 11]]
    write_idx(0, 2, 3)
    refused(".", says="ends early")
    index("--tokens", "11", ".")
    assert values() == [list(range(12))]
    refused("--tokens", "2", "--type", "u2", ".", says="are <i4, not <u2")
    write_idx(0, 2, 5)
    os.truncate("t.bin", 56)
    for options in [], ["--tokens", "2"]:
        refused(*options, ".", says="more tokens than its .idx")
    os.remove("t.idx")
    index("--tokens", "13", "--type", "i4", ".")
    assert values() == [[*range(12), 0, 0]]
    write_idx(0, 2, 5)
    os.truncate("t.bin", 40)
    for options in [], ["--tokens", "2"]:
        refused(*options, ".", says="cut short")


def test_index_json_decides() -> None:
    def labels() -> list[int]:
        return [value["label"] for value in values()]

    for group in "ab":
        os.mkdir(group)
        foreign_files.write(foreign_files.MDS, group)
    shutil.copy("a/shard.00000.mds", "a/shard.00007.mds")
    index(".", says=("left out: a/shard.00007.mds: index.json does not list it",))
    everything = labels()
    assert everything == list(range(-3, 3)) * 2

    with open("a/index.json") as file:
        shards = json.load(file)["shards"][::-1]
    for group, shard in zip("ba", shards):
        shard["raw_data"]["basename"] = f"{group}/{shard['raw_data']['basename']}"
        shard["zip_data"] = dict(shard["raw_data"], basename=shard["raw_data"]["basename"] + ".gz")
    write("index.json", json.dumps({"shards": shards, "version": 2}, sort_keys=True).encode())
    index(".")
    count = shards[1]["samples"]
    assert labels() == everything[count:6] + everything[:count]

    os.rename("a/shard.00000.mds", "a/shard.00000.mds.gz")
    refused(".", says="there only compressed: a/shard.00000.mds")
    os.remove("a/shard.00000.mds.gz")
    refused(".", says="missing: a/shard.00000.mds")
    index(".", "b/shard.00001.mds")
    assert labels() == everything[count:6]
    shutil.copy("a/shard.00001.mds", "a/shard.00000.mds")
    refused(".", says="not as index.json says: a/shard.00000.mds")
    os.truncate("index.json", 40)
    refused(".", says="index.json: no list of MDS shards, or damaged")


def test_field_names_stay_text() -> None:
    names = ["año", "it's", 'say "a"', "both '\"", "a\\b", "tab\t\xa0", "(1), 'x'"]
    for more in [], ["温度 😀\u200b\U000e0001"]:
        table = numpy.zeros(3, [(name, "u1") for name in names + more])
        table["año"] = 4, 5, 6
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # version 3 of the format
            numpy.save("table.npy", table)
        index(".")
        assert samples()[0].value.dtype == table.dtype and values() == table.tolist()


def test_fortran_order_gives_the_same_rows() -> None:
    for shape, kind in ((70, 3), "f8"), ((5, 2, 1, 3, 4), ">i2"), ((1, 3, 2), "S3"), \
            ((9, 1), "u1"), ((2, 2, 3), "S400000"):
        whole = numpy.arange(numpy.prod(shape)).astype(kind).reshape(shape)
        numpy.save("a.npy", numpy.asfortranarray(whole))
        numpy.save("b.npy", whole)
        index(".")
        assert values() == whole.tolist() * 2, shape


def test_names_with_colons() -> None:
    for name in "run2:a.npy", "s3:/b.npy":
        write(name, b"")
        numpy.save(name, numpy.arange(2))
    index(".", "run2:a.npy", "s3:/b.npy")
    assert values() == [0, 1] * 2


def test_a_row_alone_in_its_file_is_no_file() -> None:
    numpy.save("a.npy", numpy.arange(1))
    numpy.save("b.npy", numpy.arange(2))
    index(".")
    assert [sample.name for sample in samples()] == [None] * 3


def test_labels_are_the_rows_of_y() -> None:
    x = numpy.arange(7 * 6, dtype="f4").reshape(7, 2, 3)
    for names, order, y in ((("x", "y"), "C", numpy.arange(7) - 3),
                            (("X_train", "y_train"), "F", numpy.arange(7, dtype=">f4")),
                            (("a/trainX", "a/trainY"), "C", x + 1),
                            (("1_images", "1_labels"), "F", numpy.asfortranarray(x.astype("u1"))),
                            (("data", "labels"), "C", numpy.array(list("abcdefg")))):
        path = names[0].replace("/", "")
        os.makedirs(path + "/a")
        numpy.save(f"{path}/{names[0]}", numpy.asarray(x, order=order))
        numpy.save(f"{path}/{names[1]}", y)
        index(path, says=(f"taken as labels: {names[1]}.npy",))
        assert values(path) == x.tolist()
        assert [numpy.asarray(sample.label).tolist() for sample in samples(path)] == y.tolist()
        with capstan.Dataset(path, batch=1, shuffle="none", independent=False) as data:
            assert [bytes(batch[0]) for batch in data] == list(map(bytes, samples(path)))
    assert type(samples("x")[0].label) is int


def test_labels_that_do_not_fit() -> None:
    for name, first in ("x1", 0), ("y1", 10), ("x2", 3), ("y2", 13):
        numpy.save(name, numpy.arange(first, first + 3))
    index(".", says=("all pairs form one dataset",))
    assert [sample.label for sample in samples()] == [n + 10 for n in values()] == [*range(10, 16)]
    index(".", "x1.npy", "y1.npy", "x2.npy", says=("not taken as labels: y1.npy",))
    assert len(samples()) == 9 and samples()[0].label is None
    for y, cause in (numpy.arange(4), "has 4 rows, and x1.npy has 3"), \
            (numpy.zeros((3, 513)), "labels of up to 4096"):
        numpy.save("y1", y)
        refused(".", says=cause)
    index("--output", "y.index", ".", "y1.npy")
    index(".", "x1.npy")
    assert [sample.number for sample in next(capstan.Dataset(".", batch=3, seed=5))] == \
        [sample.number for sample in next(capstan.Dataset(".", batch=3, seed=5, index="y.index"))]


def test_labels_are_the_numbers_in_cls() -> None:
    for i, text in enumerate([b"7", b"-1\r\n", b"\xef\xbb\xbf 12", b"cat", b"\xff", None]):
        write(f"in/{i}.jpg", b"picture")
        if text is not None:
            write(f"in/{i}.{'CLS' if i == 1 else 'cls'}", text)
    subprocess.run([program, "pack", "in", "out"], check=True, capture_output=True)
    assert [sample.label for sample in samples("out")] == [7, -1, 12, None, None, None]
    shutil.copytree("in", "deep/part")
    assert b"remove index.classes" in subprocess.check_output([program, "pack", "deep", "both"])
    assert samples("both")[0].label == 0
    os.remove("both/index.classes")
    assert samples("both")[0].label == 7


def test_classes_of_named_directories() -> None:
    for name in "val/b/1.wav", "val/c/1.wav", "val/LICENSE", "train/a/1.wav":
        write(name, b"sound")
    index("--format", "raw", ".", "val", says=("left out: val/LICENSE",))
    assert [sample.label for sample in samples()] == [0, 1]
    write("all", b"c\r\na\r\nb\r\n")
    index("--format", "raw", "--classes", "all", ".", "val", says=("without samples: a",))
    assert [sample.label for sample in samples()] == [2, 0]


def test_what_systems_leave_is_no_sample() -> None:
    for top in "jpg", "wav":
        names = [f"a/1.{top}", f"b/1.{top}"]
        for name in names + ["a/Thumbs.db", "b/Thumbs.db", "b/desktop.ini", "b/@eaDir/1.jpg"]:
            write(f"{top}/{name}", b"bytes")
        index("--format", "raw", top, says=("left out: a/Thumbs.db",))
        assert [sample.name for sample in samples(top)] == names
        index("--format", "raw", "--select", "all", top, says=("6 samples",))


for test in [test for name, test in globals().items() if name.startswith("test_")]:
    os.makedirs(f"{directory}/{test.__name__}")
    os.chdir(f"{directory}/{test.__name__}")
    test()
    print("ok:", test.__name__)
