# SPDX-License-Identifier: BSD-3-Clause
"""CSV, JSON and tar, as people save them."""
from __future__ import annotations

import bz2
import csv
import datetime
import gzip
import io
import json
import lzma
import os
import random
import re
import shlex
import subprocess
import tarfile
import unicodedata
from typing import Any, Callable

import pandas
import pyarrow as pa
import pyarrow.csv

from capstan.convert import files
from converting import (ROUNDS, SEED, assert_same, convert, read, refused, samples, values, write)

COMPRESSORS: dict[str, Callable[[bytes], bytes]] = {
    "": bytes, ".gz": lambda data: gzip.compress(data[:9]) + gzip.compress(data[9:]),
    ".zst": lambda data: b"\x50\x2a\x4d\x18\0\0\0\0" + pa.compress(data, "zstd", True),
    ".xz": lzma.compress, ".bz2": bz2.compress, ".lz4": lambda data: pa.compress(data, "lz4", True)}


def draw_text(rng: random.Random) -> str:
    return "t" + "".join(rng.choices(["a", "é", '"', ",", ";", "\t", "\n", "\r\n", " ", "1"],
                                     k=rng.choice([0, 3, 40])))


def test_random_csv_comes_back_equal() -> None:
    """Blocks and pieces are small, so that they end anywhere."""
    draws: list[Callable[[random.Random], Any]] = [
        draw_text, draw_text, lambda rng: rng.randint(-1 << 70, 1 << 70),
        lambda rng: rng.uniform(-1, 1) * 10.0 ** rng.randint(-30, 30),
        lambda rng: rng.random() < 0.5, lambda rng: datetime.date(2024, 2, rng.randint(1, 29)),
        lambda rng: datetime.datetime(1950, 1, 2, 3, 4, 5, rng.choice([0, 999]))]
    block_size = files.BLOCK_SIZE
    for round in range(ROUNDS):
        rng = random.Random(f"{SEED} {round}")
        chosen = rng.choices(draws, k=rng.randint(2, 5))
        rows = [{f"c {i}": draw(rng) if rng.random() < 0.9 else None
                 for i, draw in enumerate(chosen)} for _ in range(rng.choice([1, 30, 300]))]
        text = io.StringIO()
        writer = csv.DictWriter(text, rows[0], delimiter=rng.choice(",;\t|"))
        writer.writeheader()
        writer.writerows(rows)
        suffix = rng.choice(["", "", "", *COMPRESSORS])
        data = text.getvalue()[:rng.choice([-2, None])].encode(
            rng.choice(["utf-8", "utf-8", "utf-8-sig", "utf-16"]))
        write("a.csv" + suffix, COMPRESSORS[suffix](data))
        files.BLOCK_SIZE = rng.choice([2000, block_size])
        full = [row for row in rows if any(value is not None for value in row.values())]
        convert("a.csv" + suffix, "--shard-size", rng.choice(["2K", "1M"]), "--quotes", "doubled",
                "--header", status=0 if full else 1)
        files.BLOCK_SIZE = block_size
        assert_same(values() if full else [], full)


def test_csv_of_pyarrow_and_pandas() -> None:
    table = pa.table({"text": ["", None, "NA", "a"], "zip": ["007", "1", "2", "3"],
                      "x": [1.0, None, 2.5, float("inf")],
                      "at": pa.array([1, None, 10**18 + 1, -1], pa.timestamp("ns", "UTC"))})
    pyarrow.csv.write_csv(table, "a.csv")
    convert("a.csv")
    assert_same(values(), table.to_pylist())
    pandas.DataFrame([[1.5, "a"], [None, "b"]]).to_csv("b.csv")
    convert("b.csv")
    assert_same(values(), [{"": 0, "0": 1.5, "1": "a"}, {"": 1, "0": None, "1": "b"}])


def test_spellings_of_cells() -> None:
    utc = datetime.timezone.utc
    cells = {" +1 ": 1, "-.5e-3": -.0005, "1.": 1.0, "-Inf": float("-inf"), "TRUE": True,
             "N/A": None, "2000-02-29": datetime.date(2000, 2, 29),
             "2024-01-02T03:04": datetime.datetime(2024, 1, 2, 3, 4),
             "2024-01-02 03:04:05.6-0130": datetime.datetime(2024, 1, 2, 4, 34, 5, 600000, utc),
             "1960-01-02T03:04:05+01": datetime.datetime(1960, 1, 2, 2, 4, 5, 0, utc)}
    cells["9999-12-31 23:59:59.9999999"] = datetime.datetime.max
    cells.update((text, text) for text in (
        "0x1F", "1_0", "-", ".", "1e", "12e4567", "1.2.3", "٣", "01/02/2024", "1900-02-29",
        "0000-01-01", "2024-13-01", "2024-01-02 24:00", "2024-01-02 03:04:05.", "2024-01-02Z",
        "2024-01-02 03:04+01:", "1" * 5000))
    write("a.csv", ",".join(f"c{i}" for i in range(len(cells))) + "\n" + ",".join(cells))
    convert("a.csv")
    assert_same(list(values()[0].values()), list(cells.values()))


def test_a_late_row_decides_the_type() -> None:
    write("in/train.csv", "a,b,c,d,d\n" + "1,2,,2024-02-28, 5\n" * 900 + "1.5,x,,2024-02-30,NA\n")
    write("in/test.csv", "a,b,c\n1,2,true\n")
    write("in/test2.csv", "a,b,c\n")
    write("in/test3.csv", "")
    refused("in", "--shard-size", "4K", says="line 902: column b has numbers, but also 'x'")
    convert("in", "--shard-size", "4K", "--text", "b", keep=True, says="done before")
    assert len(os.listdir("out")) > 6
    found = values("train.index")
    assert_same([found[0], found[-1], *values("test.index")], [
        {"a": 1.0, "b": "2", "c": None, "d": "2024-02-28", "d.1": 5},
        {"a": 1.5, "b": "x", "c": None, "d": "2024-02-30", "d.1": None},
        {"a": 1.0, "b": "2", "c": True}])


def test_csv_that_needs_an_option_names_it() -> None:
    wanted = [{"a": 1.5, "b": 2, "c": "é"}] * 3
    for text, encoding, says, *remedy in (
            ("a,b,c\n" + "1.5,2,é\n" * 3, "cp1252", "line 2: not UTF-8", "--encoding", "cp1252"),
            ("a,b,c\n" + "1.5,2,é\n" * 3, "utf-16-le", "no text", "--encoding", "utf-16-le"),
            ("Report\n\na,b,c\n" + "1.5,2,é\n" * 3, "utf-8", "a title", "--skip-rows", "2"),
            ("Report,,\na,b,c\n" + "1.5,2,é\n" * 3, "utf-8", "a title", "--skip-rows", "1"),
            ("Report, May, 2nd try\na,b,c\n" + "1.5,2,é\n" * 3, "utf-8", "like a title",
             "--skip-rows", "1"),
            ("Report\na;b;c\n" + "1.5;2;é\n" * 3, "utf-8", "one column", "--skip-rows", "1"),
            ("1.5,2,é\n" * 3, "utf-8", "no header", "--names", "a,b,c")):
        write("a.csv", text.encode(encoding))
        assert remedy[0] in refused("a.csv", says=says)
        convert("a.csv", *remedy)
        assert_same(values(), wanted)
    write("a.csv", "sep=;\r\na;b;c\r\n" + "1,5;2;é\r\n\r\n" * 3)
    refused("a.csv", says="column a has cells such as 1,5: --decimal-comma")
    convert("a.csv", "--no-decimal-comma", keep=True, says="done before")
    assert values()[0]["a"] == "1,5"
    convert("a.csv", "--decimal-comma")
    assert_same(values(), wanted)
    write("a.tsv", 'n\ttext\n1\tfine\n2\t"she said\n3\tno more\n')
    assert "--no-quotes" in refused("a.tsv", says="a.tsv: line 3: a quote is not closed")
    convert("a.tsv", "--no-quotes")
    assert [row["text"] for row in values()] == ["fine", '"she said', "no more"]
    write("a.csv", "a,b\n" + "1,2\n" * 3000 + "3")
    refused("a.csv", "--shard-size", "2K", says="a.csv: line 3002: it has 1 columns, not 2")


def test_blanks_case_and_accents_change_nothing() -> None:
    wanted = [{"Größe": 1.5, "text": 'a, "b"', "LABEL": "café"},
              {"Größe": None, "text": "c\n d", "LABEL": "thé"}]
    clean = 'Größe,text,LABEL\n1.5,"a, ""b""",café\n,"c\n d",thé\n'
    block_size = files.BLOCK_SIZE
    for text in (clean, unicodedata.normalize("NFD", clean), clean.replace("é\n", "é \n"),
                 '"Größe", "text", "LABEL"\n1.5, "a, ""b""", café\n, "c\n d", "thé"\n',
                 'Größe,text,LABEL\n1.5, "a, ""b""", café\n, "c\n d", thé\n',
                 'Größe ;text  ;LABEL\r\n1.5   ;"a, ""b""" ;café \r\n      ; "c\n d" ;thé\r\n'):
        header, _, rows = text.partition("\n")
        write("a.csv", f"{header}\n{rows * 60}")
        files.BLOCK_SIZE = random.Random(SEED).randint(700, 900)
        convert("a.csv", "--columns", "gro\u0308ße,Text, label")
        files.BLOCK_SIZE = block_size
        assert_same(values(), wanted * 60)
        assert [sample.label for sample in samples()] == ["café", "thé"] * 60
    write("a.csv", "prompt,completion\nsay, yes\nor, no\n")
    convert("a.csv")
    assert values()[0]["completion"] == " yes"
    write("a.csv", "Label,LABEL\n1,2\n")
    refused("a.csv", says="both 'Label' and 'LABEL' may be the column label")
    convert("a.csv", "--label", "LABEL")
    write("a.jsonl", '{"Label": 1, "Stars ": 3}\n{"label": 2, "LABEL": 0}\n')
    for words, labels in ([], [1, 2]), (["--label", "stars"], [3, None]):
        convert("a.jsonl", *words)
        assert [sample.label for sample in samples()] == labels


def test_separators_of_thousands() -> None:
    def follow_option(text: str, says: str) -> None:
        write("a.csv", text)
        said = refused("a.csv", says="a.csv: " + says)
        convert("a.csv", *shlex.split(re.findall(r"--thousands \S+", said)[0]), keep=True)
    for cell, plain in (("1,250.25", "1.5"), ("1.250,25", "1,5"), ("1'250.25", "1.5"),
                        ("1\u2019250.25", "1.5"), ("1 250.25", "1.5"), ("1\u202f250.25", "1.5")):
        follow_option(f'text\tprice\n"a\nb"\t{plain}\n1,000\t{cell}\nc\t-3\nd\t\n',
                      f"line 4: column price has numbers such as {cell}")
        assert_same([row["price"] for row in values()], [1.5, 1250.25, -3.0, None])
        assert values()[1]["text"] == "1,000"
    for delimiter, cells, wanted in (
            (",", ['"1,250"', "7"], [1250, 7]), (";", ["1.250", "7"], [1250, 7]),
            (",", ['"12,50,000"', '"-1,250,000"'], [1250000, -1250000]),
            (",", ['"1,250"', "1.5"], [1250.0, 1.5])):
        follow_option("".join(f"{name}{delimiter}{cell}\n" for name, cell in
                              zip("abc", ["n", *cells])), "line 2: column n has")
        assert_same([row["n"] for row in values()], wanted)
    write("a.csv", "a,n\nb,1.250\nc,7\n")
    convert("a.csv")
    assert values()[0]["n"] == 1.25


def test_formatted_numbers_make_no_column_text() -> None:
    for cell in "(2,000.00)", "$5", "12 %", "7-", "\u22123", "1,5 \u20ac":
        write("a.csv", "name\tamount\n" + "a\t1\n" * 3 + f"b\t{cell}\n" * 5)
        refused("a.csv", says=f"line 5: column amount has numbers, but also {cell!r}. Save")
        convert("a.csv", "--text", "amount")
        assert values()[-1]["amount"] == cell


def test_units_and_totals_are_no_samples() -> None:
    header, rows = "name,mass,size\n", ["ant,1,2.5\n", "bee,2,4\n", "cat,4,1\n"]
    write("a.csv", header + "".join(rows))
    convert("a.csv")
    wanted = values()
    write("a.csv", header + ",kg,[m]\n" + "".join(rows))
    for says, *words in (("line 2 like units, ',kg,[m]'",),
                         ("line 2: column mass has numbers, but also 'kg'", "--header")):
        assert "--skip-units 1" in refused("a.csv", *words, says=says)
        convert("a.csv", *words, "--skip-units", "1")
        assert_same(values(), wanted)
    for end in ("Total,7,7.5\n", "GRAND TOTAL:,,7.5\n\n,,\n", ",7,\n", "Razem,7,7.5\n",
                "Sum,7,7.5\nSource: a survey,,\n"):
        write("a.csv", header + "".join(rows) + end)
        assert "--totals drop" in refused("a.csv", says="a.csv: line 5: ")
        convert("a.csv", "--totals", "drop", says="rows are totals or notes")
        assert_same(values(), wanted)
        convert("a.csv", "--totals", "keep")
        assert len(values()) > 3
    write("a.csv", header + "".join(rows) * 500 + "Subtotal,1,1\n" + "".join(rows) + "Total,2,2\n")
    refused("a.csv", "--shard-size", "4K", says="line 1502: 'Subtotal, 1, 1' looks like totals")
    convert("a.csv", "--shard-size", "4K", "--totals", "drop")
    assert_same(values(), wanted * 501)
    write("a.csv", "text,label\ntotal,1\nfine,1\ndull,2\n")
    convert("a.csv")
    write("a.csv", header)
    refused("a.csv", says="the files have no rows")


def test_json_as_it_is_saved() -> None:
    rng = random.Random(SEED)
    rows = [{"text": draw_text(rng), "n": [i, 1 << 70, None, 1e-9]} for i in range(200)]
    rows += [{"other": "long" * 2000}]
    lines = "\r\n".join(json.dumps(row, ensure_ascii=False) for row in rows)
    block_size, files.BLOCK_SIZE = files.BLOCK_SIZE, rng.randint(500, 2000)
    for name, data in (*((f"a.jsonl{suffix}", compress(lines.encode()))
                         for suffix, compress in COMPRESSORS.items()),
                       ("a.json.gz", gzip.compress(lines.encode("utf-8-sig"))),
                       ("a.ndjson", lines.encode("utf-16")), ("a.json", json.dumps(rows).encode()),
                       ("a.json", json.dumps(rows, indent=1, ensure_ascii=False).encode())):
        write(name, data)
        convert(name, "--shard-size", "4K")
        assert_same(values(), rows)
    for name, data, cause in (
            ("a.jsonl", lines[:-5].encode(), "line 201: no JSON value"),
            ("a.jsonl", '{}\n{"a": "é"}'.encode("cp1252"), "line 2: not UTF-8; --encoding"),
            ("a.json", json.dumps(rows).encode()[:-1], "line 1: no JSON, or cut short"),
            ("a.json", b'{"a": {"0": 1, "1": 2}}', "line 1: it is one JSON document")):
        write(name, data)
        refused(name, "--shard-size", "4K", says=f"{name}: {cause}")
    files.BLOCK_SIZE = block_size
    write("one.jsonl.gz", gzip.compress(b"{}"))
    convert("one.jsonl.gz")
    assert [(sample.value, sample.name) for sample in samples()] == [({}, None)]


def archive(keys: range) -> bytes:
    """The labels lie apart from their pictures, and one picture is a hard link."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for extension, key in ((extension, key) for extension in ("jpg", "cls") for key in keys):
            member, content = tarfile.TarInfo(f"{key}.{extension}"), b"%d\n" % key
            if (extension, key) == ("jpg", keys[-1]):
                member.type, member.linkname, content = tarfile.LNKTYPE, f"{keys[0]}.jpg", b""
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return data.getvalue()


def test_archives_load_as_if_they_were_unpacked() -> None:
    for i, (suffix, compress) in enumerate(COMPRESSORS.items()):
        write(f"plain/{i}.tar", archive(range(5 * i, 5 * i + 5)))
        write(f"in/{i}.tar{suffix}", compress(read(f"plain/{i}.tar")))
    write("in/0.csv", "url\nhttps://example.org\n")
    write("in/9.tgz", gzip.compress(bytes(1024)))
    subprocess.run(["capstan", "index", "plain"], check=True, capture_output=True)
    refused("in", says="0.csv and 0.tar have different formats; --include or --exclude")
    convert("in", "--exclude", "*.csv")
    assert list(map(bytes, samples())) == list(map(bytes, samples(path="plain")))
    assert [sample.label for sample in samples()] == list(range(30))


def test_damaged_streams_are_named() -> None:
    for name, data in ("a.tar", archive(range(50))), ("a.jsonl", b'{"a": 1}\n' * 900), \
            ("a.csv", b"a,b\n" + b"1,2\n" * 900):
        for suffix, compress in list(COMPRESSORS.items())[1:]:
            write(name + suffix, compress(data)[:-5])
            refused(name + suffix, says=f"{name}{suffix}: damaged")
        packed = bytearray(gzip.compress(data))
        packed[-6] ^= 1
        write(name + ".gz", packed)
        refused(name + ".gz", says=f"{name}.gz: damaged")
    for size, cause in (1537, "about byte"), (2000, "damaged: the archive is cut short"):
        write("a.tgz", gzip.compress(archive(range(50))[:size]))
        refused("a.tgz", says="a.tgz: " + cause)
    write("a.tgz", gzip.compress(archive(range(50))[1024:]))  # without the link's file
    refused("a.tgz", says="49.jpg is a link that leads to no file in this archive")
    write("a.tgz", gzip.compress(archive(range(50))[:2048]))
    convert("a.tgz", says="no end mark, and may be cut short: a.tgz")


def test_labels_of_json_and_of_spaced_headers() -> None:
    write("a.jsonl", '{"x": 5}\n{"label": 1, "stars": 4}\n{"label": "cat"}\n[1]\n')
    write("b.json", '{"rows": [{"stars": 2}, {"stars": 3}]}')
    write("c.csv", "text, label, stars\nfine, 1, 5\ndull, 0, 2\n")
    for words, labels in (("a.jsonl", [None, 1, "cat", None]), ("c.csv", [1, 0]),
                          ("--label stars a.jsonl", [None, 4, None, None]),
                          ("--label stars --field rows b.json", [2, 3]),
                          ("--label stars c.csv", [5, 2])):
        convert(*words.split())
        assert [sample.label for sample in samples()] == labels, words
    refused("--label", "star", "a.jsonl", says="no key star")
    convert("a.jsonl")
    convert("--label", "stars", "a.jsonl", says="other files or options", status=1, keep=True)
