# SPDX-License-Identifier: BSD-3-Clause
"""One table, written as Windows, Excel, pandas and Spark save it, gives the same rows; or a refusal
that names the line and an option, with which it gives them."""
from __future__ import annotations

import csv
import io
import json
import random
import re
import shutil
from typing import Callable

import pandas

from capstan.convert import files
from converting import ROUNDS, SEED, assert_same, convert, refused, start, values, write

Rows = list[dict[str, object]]
Export = tuple[str, bytes, list[list[str]]]  # a file's name and bytes, and options that it may need
NAMES = ["text", "label", "mass"]
SPARK_NAME = "part-00000-5c1f-c000"


def draw_rows(rng: random.Random) -> Rows:
    words = ["film", "é", " ", *rng.sample(['"', '"Jaws"', ",", ";", "\t", "\n", "\\", "|"], 3)]
    return [{"text": "".join(rng.choices(words, k=rng.choice([0, 2, 6]))).strip() + f"x{i}" +
             rng.choice(["", *words[3:]]).strip(), "label": rng.randrange(3), "mass": i + 0.5}
            for i in range(rng.choice([3, 8, 200]))]


def joined(lines: list[list[object]], delimiter: str, end: str) -> str:
    text = io.StringIO()
    csv.writer(text, delimiter=delimiter, lineterminator=end).writerows(lines)
    return text.getvalue()


def by_excel(rng: random.Random, rows: Rows) -> Export:
    """A sheet may have a title, and rows and columns that were used once."""
    delimiter, encoding = rng.choice([(",", "utf-8-sig"), (";", "utf-8-sig"), (",", "cp1252"),
                                      (";", "cp1252"), ("\t", "utf-16")])
    lines: list[list[object]] = [list(NAMES), *(list(row.values()) for row in rows)]
    options = [["--encoding", encoding], ["--quotes", "doubled"]]
    if delimiter == ";":
        lines[1:] = [[*line[:2], str(line[2]).replace(".", ",")] for line in lines[1:]]
        options.append(["--decimal-comma"])
    for _ in range(rng.choice([0, 3])):
        lines.insert(rng.choice([0, 2, len(lines)]), [""] * 3)
    if rng.random() < 0.3:
        lines[:0] = [["Films", rng.choice(["", "in May"]), ""], [""] * 3]
        options.append(["--skip-rows", "2"])
    unused = [""] * rng.choice([0, 2])
    text = joined([[*line, *unused] for line in lines], delimiter, "\r\n")
    return "a.tsv" if delimiter == "\t" else "a.csv", text.encode(encoding), options


def by_pandas(rng: random.Random, rows: Rows) -> Export:
    frame, form = pandas.DataFrame(rows), rng.choice(["csv", "tsv", "jsonl", "json", "table"])
    delimiter = "," if form == "csv" else "\t"
    if form == "table":
        text = frame.to_json(orient="table", index=False, indent=rng.choice([0, 2]))
    elif "json" in form:
        text = frame.to_json(orient="records", lines=form == "jsonl" and rng.random() < 0.7,
                             force_ascii=rng.random() < 0.5)
    else:
        text = frame.to_csv(sep=delimiter, index=False,
                            header=rng.random() < 0.8, lineterminator=rng.choice(["\n", "\r\n"]),
                            quoting=rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_NONNUMERIC]))
        if rng.random() < 0.3:  # to_csv(mode="a")
            text = "".join(own.to_csv(sep=delimiter, index=False) for own in (frame[:2], frame[2:]))
    options = {"table": [["--field", "data"]], "jsonl": [["--json", "array"]]}.get(
        form, [["--names", ",".join(NAMES)], ["--quotes", "doubled"], ["--delimiter", delimiter]])
    return "a." + form.replace("table", "json"), text.encode(), options


def by_spark(rng: random.Random, rows: Rows) -> Export:
    """It escapes with backslashes, and writes no header unless it is asked to."""
    if rng.random() < 0.3:
        return SPARK_NAME + ".json", "".join(json.dumps(row, ensure_ascii=False) + "\n"
                                             for row in rows).encode(), []

    def cell(text: str) -> str:
        return '"%s"' % re.sub(r'["\\]', r"\\\g<0>", text) if re.search('[",\n]', text) else text

    lines = [NAMES, *(row.values() for row in rows)][rng.randrange(2):]
    text = "".join(",".join(cell(str(value)) for value in line) + "\n" for line in lines)
    return SPARK_NAME + ".csv", text.encode(), [["--names", ",".join(NAMES)],
                                                ["--quotes", "backslash"], ["--delimiter", ","]]


def by_windows(rng: random.Random, rows: Rows) -> Export:
    """Notepad and PowerShell add a mark, and Python's csv in text mode a second \\r."""
    encoding = rng.choice(["utf-8-sig", "utf-16", "cp1252"])
    if rng.random() < 0.5:
        name, text = "a.jsonl", "\r\n".join(json.dumps(row, ensure_ascii=False) for row in rows)
    else:
        name, text = "a.csv", joined([list(NAMES), *(list(row.values()) for row in rows)], ",",
                                     rng.choice(["\r\n", "\r\r\n"]))
    return name, (text + rng.choice(["", "\r\n\r\n"])).encode(encoding), [["--encoding", encoding]]


def by_hand(rng: random.Random, rows: Rows) -> Export:
    """Corpora join cells by tabs, and never quote."""
    for row in rows:
        row["text"] = re.sub("[\t\n]", " ", str(row["text"]))
    text = "".join("\t".join(map(str, line)) + "\n" for line in [NAMES, *map(dict.values, rows)])
    if all(re.fullmatch(r'[^"]*|"([^"]|"")*"', str(row["text"])) for row in rows):
        rows[0]["text"], text = "a \"b", text.replace(str(rows[0]["text"]), "a \"b", 1)
    return "a.tsv", text.encode(), [["--no-quotes"]]


def test_exports_give_the_same_rows_or_name_an_option() -> None:
    writers: list[Callable[[random.Random, Rows], Export]] = [
        by_excel, by_excel, by_pandas, by_spark, by_windows, by_hand]
    block_size, refusals = files.BLOCK_SIZE, 0
    for round in range(2 * ROUNDS):
        rng = random.Random(f"{SEED} {round}")
        rows = draw_rows(rng)
        name, data, remedies = writers[round % len(writers)](rng, rows)
        write(name, data)
        files.BLOCK_SIZE = rng.choice([2000, block_size])
        words = [name, "--shard-size", rng.choice(["2K", "1M"]), "--quiet"]
        while True:
            shutil.rmtree("out", ignore_errors=True)
            status, said = start(*words, "out")()
            if status == 0:
                break
            remedy = next((own for own in remedies if own[0] in said and own[0] not in words), None)
            assert remedy and re.search(r"line \d|column mass", said), (round, data[:300], said)
            words, refusals = words + remedy, refusals + 1
        files.BLOCK_SIZE = block_size
        assert values() == rows, (round, words, data[:300], values()[:3])
    assert 0 < refusals < 3 * ROUNDS


def test_ambiguous_csv_is_refused() -> None:
    for name, text, says, remedy, wanted in (
            ("a.tsv", 'a\tb\n"so\t1\nit goes"\t2\n', "line 2: a cell begins with a quote",
             ["--no-quotes"], [{"a": '"so', "b": 1}, {"a": 'it goes"', "b": 2}]),
            ("a.tsv", 'a\tb\n"so\t1\nit goes"\t2\n', "--quotes doubled",
             ["--quotes", "doubled"], [{"a": "so\t1\nit goes", "b": 2}]),
            ("a.csv", 'a,b\nx,0\n"Jaws" it is,1\n', "line 3: a cell goes on behind its closing",
             ["--no-quotes"], [{"a": "x", "b": 0}, {"a": '"Jaws" it is', "b": 1}]),
            ("a.csv", '"a\\"",b\nx,1\n', "line 1: a quote is not closed", ["--quotes", "backslash"],
             [{'a"': "x", "b": 1}]),
            (SPARK_NAME + ".csv", 'a;;\\,b\n"x\\\\,",1\ny\\,2\n', "a backslash escapes",
             ["--quotes", "backslash"], [{"a;;\\": "x\\,", "b": 1}, {"a;;\\": "y\\", "b": 2}]),
            ("a.csv", "Films,\na,b\nx,y\n", "line 1 looks like a title",
             ["--skip-rows", "1"], [{"a": "x", "b": "y"}]),
            ("a.csv", "a, b|c\nx, y|1\n", "line 1: both ',' and '|'",
             ["--delimiter", "|"], [{"a, b": "x, y", "c": 1}]),
            ("a.csv", "land,1990\nx,2\n", "line 1 looks like data", ["--header"],
             [{"land": "x", "1990": 2}]),
            ("a.csv", "fine,good\ndull,good\n", "line 1 looks like data", ["--names", "a,b"],
             [{"a": "fine", "b": "good"}, {"a": "dull", "b": "good"}]),
            (SPARK_NAME + ".csv", "x,y\nz,w\n", "line 1 looks like data", ["--names", "a,b"],
             [{"a": "x", "b": "y"}, {"a": "z", "b": "w"}]),
            ("a.csv", "a,\n" + "x,\n" * 30 + "x,y\n", "a column without a name has values",
             ["--header", "--names", "a,b"],
             [{"a": "x", "b": None}] * 30 + [{"a": "x", "b": "y"}])):
        write(name, text)
        assert remedy[0] in refused(name, says=says)
        convert(name, *remedy)
        assert_same(values(), wanted)
    write("a.csv", 'land,1990,1991\n5" disk,1,2\n"a, b",3,4\n')
    convert("a.csv")
    assert [row["land"] for row in values()] == ['5" disk', "a, b"]
    write("a.csv", "a,b\nx,1\n,\na,b\na,2\n")
    convert("a.csv", says="2 rows are empty or repeat the header")
    assert_same(values(), [{"a": "x", "b": 1}, {"a": "a", "b": 2}])
    write("a.csv", "7;1,5;20,25\r\n8;3,75;21,5\r\n")
    convert("a.csv", "--names", "id,mass,heat", "--decimal-comma")
    assert values()[0] == {"id": 7, "mass": 1.5, "heat": 20.25}


def test_one_object_is_a_row_only_among_its_like() -> None:
    write("in/a.json", '{"n": 0}\n{"n": 1}\n')
    write("in/b.json", '{"n": 2}\n')
    convert("in")
    assert values() == [{"n": n} for n in range(3)]
    write("in/vocab.json", json.dumps({"n": 0, **{f"word{i}": i for i in range(9000)}}))
    refused("in", says="vocab.json: line 1: it is one JSON document")
    convert("in", "--exclude", "vocab.json")
    refused("in/b.json", says="--json lines")
    convert("in/b.json", "--json", "lines")
    assert values() == [{"n": 2}]
    refused("in/b.json", "--field", "data", says="no array at data")
