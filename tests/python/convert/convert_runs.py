# SPDX-License-Identifier: BSD-3-Clause
"""Splits, kills, ranks, the cluster and memory."""
from __future__ import annotations

import gzip
import itertools
import multiprocessing
import os
import resource
import shutil
import signal
import subprocess
import sys
from typing import Any

import numpy
import pyarrow as pa
import pyarrow.parquet as pq

import capstan
from capstan.convert import arrow_files, columns, files, shards
from convert_texts import archive
from converting import convert, indexes, read, refused, start, values, write


def table(name: str, first: int = 0, count: int = 1) -> list[Any]:
    rows = [{"file": name, "n": n} for n in range(first, first + count)]
    os.makedirs(os.path.dirname(name), exist_ok=True)
    pq.write_table(pa.Table.from_pylist(rows), name, 20)
    return rows


def contents(directory: str) -> dict[str, bytes]:
    return {name: read(f"{directory}/{name}") for name in os.listdir(directory)}


def files_of_splits() -> dict[str, list[str]]:
    return {name: [row["file"][len("in/"):-len(".parquet")] for row in values(name)]
            for name in indexes()}


def test_splits_are_kept_apart() -> None:
    for wanted in (
            {"train": ["train-2", "train-10"], "validation": ["val"], "test": ["imdb_Test"]},
            {"train": ["a/train/1", "b/train/0"], "validation": ["a/dev/1"], "other": ["latest"]},
            {"val": ["val"], "dev": ["dev"], "train": ["trainset"], "test": ["myTest1"]},
            {"train_sft": ["data/train_sft-00000-of-00001-0a1b"],
             "train_gen": ["data/train_gen-00000-of-00001-0a1b"]},
            {"train": ["en/train-00000-of-00001"], "extra": ["en/extra-00000-of-00001"]},
            {"train": ["c4-train.00000-of-00001"], "validation": ["c4-validation.00000-of-00001"]},
            {"train": ["train/a", "train/dev_tools", "train/unit_test"], "test": ["test/train"]}):
        shutil.rmtree("in", ignore_errors=True)
        for name in itertools.chain(*wanted.values()):
            table(f"in/{name}.parquet")
        convert("in")
        found = files_of_splits()
        assert found == {f"{split}.index": own for split, own in wanted.items()}, found
    try:
        capstan.Dataset("out")
        raise AssertionError("a dataset of several splits has a default")
    except capstan.Error as error:
        assert "test.index, train.index" in str(error), error
    convert("in", "--split", "all")
    assert indexes() == ["all.index", "index"] and len(values()) == 4
    convert("in", "--include", "*/train.*")
    assert indexes() == ["index", "test.index"] and len(values()) == 1
    table("mixed/training_data/train.parquet")
    table("mixed/training_data/test.parquet")
    refused("mixed", says="test.parquet may be of the split training or test. Name its directory")
    convert("mixed/training_data")
    assert indexes() == ["test.index", "train.index"]
    refused("mixed", "--split", "a/b", says="cannot be the name")


def test_the_summary_and_a_dry_run() -> None:
    write("in/train.csv", "text,label\n" + "fine,1\n" * 700)
    write("in/test.jsonl.gz", gzip.compress(b'{"text": "dull"}\n'))
    write("in/val.tgz", gzip.compress(archive(range(3))))
    summary = convert("in", "--quiet", "--shard-size", "2K")
    assert summary == """\
test.index: 1 sample of 1 file: test.jsonl.gz
    first: {"text": "dull"}
train.index: 700 samples of 1 file: train.csv
    columns: text: string, label: int
    label: label
    first: text='fine', label=1
validation.index: 3 samples of 1 file: val.tgz
    first: '0.jpg'
capstan.convert: validation.index: 3 samples have members that lie apart, and are read in pieces
""", summary
    assert convert("in", "--quiet", "--shard-size", "2K", "--dry-run") == summary
    assert not os.path.exists("out")
    write("in/train.csv", "text,label\n" + "fine,1\n" * 700 + "cut")
    refused("in", "--dry-run", says="train.csv: line 702")
    assert not os.path.exists("out")


def test_a_kill_at_any_step_loses_only_that_step() -> None:
    rows = table("in/train.parquet", 0, 40)
    table("in/test.parquet")
    words = "in", "--shard-size", "1", "--jobs", "1"
    convert(*words)
    wanted = contents("out")
    for step in itertools.count():
        shutil.rmtree("out")
        count = multiprocessing.RawValue("i", 0)

        def plant() -> None:
            def kill_at_step(call: Any) -> Any:
                def counted(*arguments: Any) -> Any:
                    count.value += 1
                    if count.value > step:
                        os.kill(main, signal.SIGKILL)
                        signal.pause()  # a worker has to die with it
                    return call(*arguments)
                return counted
            main, os.replace, os.unlink = os.getpid(), *map(kill_at_step, (os.replace, os.unlink))

        status, said = start(*words, "out", before=plant)()
        if status == 0:
            break
        assert status == -signal.SIGKILL, said
        done = {name: os.stat("out/" + name).st_ino for name in
                (part.rsplit(".", 2)[0] for part in os.listdir("out/.convert")
                 if part.endswith(".part"))}
        assert "train.index" not in indexes() or values("train.index") == rows
        convert(*words, keep=True)
        assert contents("out") == wanted, step
        assert done == {name: os.stat("out/" + name).st_ino for name in done}
    assert step >= 12


def test_a_mended_file_is_converted_alone() -> None:
    write("in/a.jsonl.gz", gzip.compress(b"1\n"))
    write("in/b.jsonl.gz", gzip.compress(b"2\n{"))
    write("in/c.jsonl.gz", gzip.compress(b"3\n"))
    write("in/d.jsonl.gz", gzip.compress(b"4\n"))
    refused("in", says="b.jsonl.gz: line 2")
    write("in/b.jsonl.gz", gzip.compress(b"2\n"))
    write("in/c.jsonl.gz", gzip.compress(b"33\n"))
    os.remove("in/d.jsonl.gz")
    convert("in", says="1 of 3 shards were done before", keep=True)
    assert values() == [1, 2, 33] and len(os.listdir("out")) == 5


def test_no_dataset_is_replaced() -> None:
    rows = table("in/a.parquet")
    convert("in", says="100% of")
    before = contents("out")
    convert("in", says="converted already", keep=True)
    os.remove("out/" + max(before))
    convert("in", keep=True)
    table("in/a.parquet", 5)
    convert("in", says="Remove it, or name another DEST", status=1, keep=True)
    assert contents("out") == before and values() == rows
    os.remove("out/convert.json")
    convert("in", says="Remove it, or name another DEST", status=1, keep=True)
    assert start("in", "in")()[0] == 1
    for _ in range(2):
        assert start("in", "in/dataset")()[0] == 0 and len(values(path="in/dataset")) == 1


def test_failures_of_the_machine_are_named() -> None:
    table("in/a.parquet", 0, 500)
    limit = resource.RLIMIT_FSIZE
    status, said = start("in", "out", before=lambda: resource.setrlimit(limit, (4000, 4000)))()
    assert status == 1 and "cannot write" in said and "a.parquet" not in said, said
    status, said = start("in", "out", before=lambda: setattr(
        arrow_files, "convert", lambda *_: os.kill(os.getpid(), signal.SIGKILL)))()
    assert status == 1 and "a.parquet: the process that read it has died" in said, said
    write("a.csv", "n\n1\n")
    for source, module, name in (("in", columns, "encode"), ("in", columns, "choose"),
                                 ("a.csv", shards, "add_to_tally")):
        status, said = start(source, "new", before=lambda: setattr(
            module, name, lambda *_: int("a planted fault")))()
        assert status == 1 and "an error in Capstan" in said and "damaged" not in said, said
    refused("nowhere", says="nowhere: No such file")
    refused("s3://bucket/a", says="download the files first")


def test_processes_work_at_the_same_time() -> None:
    rows, cores = table("in/a.parquet", 0, 60), min(len(os.sched_getaffinity(0)), 3)
    barrier, count = multiprocessing.Barrier(cores), multiprocessing.Value("i", 0)
    original = files.Output.__init__

    def meet(output: Any, path: str, work: str) -> None:
        with count.get_lock():
            count.value += path.endswith(".rows")
            must_wait = path.endswith(".rows") and count.value <= cores
        if must_wait:
            barrier.wait(200)
        original(output, path, work)

    status, said = start("in", "out", "--shard-size", "1",
                         before=lambda: setattr(files.Output, "__init__", meet))()
    assert status == 0 and values() == rows, said


def test_ranks_share_the_work() -> None:
    table("in/train.parquet", 0, 130)
    table("in/test.parquet", 0, 30)
    words = "in", "--shard-size", "1"
    convert(*words)
    wanted = contents("out")
    convert(*words, "--rank", "2", "--ranks", "3", says="the other ranks have 6 shards left")
    convert(*words, "--rank", "0", "--ranks", "3", says="have 3 shards left", keep=True)
    assert not indexes()
    convert(*words, "--rank", "1", "--ranks", "3", says="train.index: 130 samples", keep=True)
    assert contents("out") == wanted
    for ranks, names in (2, ("RANK", "WORLD_SIZE")), (12, ("SLURM_PROCID", "SLURM_STEP_NUM_TASKS")):
        shutil.rmtree("out")
        for wait in [start(*words, "out", before=lambda: os.environ.update(
                zip(names, (str(rank), str(ranks))))) for rank in range(ranks)]:
            status, said = wait()
            assert status == 0 and "of 9 shards" not in said, said
        assert contents("out") == wanted


def test_the_manual_and_the_cluster() -> None:
    rows = table("reviews/data/train-00000-of-00001.parquet", 0, 64)
    table("reviews/data/test-00000-of-00001.parquet")
    said = subprocess.run(["sh", "-e", "../manual_lines.sh"], capture_output=True, text=True)
    assert said.returncode == 0 and all(str(row) in said.stdout for row in rows), said
    write("more/a.csv.gz", gzip.compress(b"n\n1\n"))
    write("more/a.jsonl.zst", pa.compress(b'{"n": 1}', "zstd", True))
    for directory in "reviews", "more":
        subprocess.run(["capstan", "put", "-r", directory, "/raw_" + directory], check=True)
    for source, wanted in (("reviews", rows), ("more/a.csv.gz", [{"n": 1}]),
                           ("more/a.jsonl.zst", [{"n": 1}])):
        for dest in f"capstan:///new/{source}", f"local/{source}":
            status, text = start("capstan:///raw_" + source, dest)()
            assert status == 0 and values("train.index" * (wanted is rows), dest) == wanted, text


def test_index_and_pack_name_the_command() -> None:
    table("parquet/a.parquet")
    write("csv/a.csv", "n\n1\n")
    write("jsonl/a.jsonl.gz", gzip.compress(b"{}\n"))
    for name in "parquet/a.parquet", "csv/a.csv", "jsonl/a.jsonl.gz":
        directory = os.path.dirname(name)
        for words in ["index", directory], ["pack", directory, "packed"], ["pack", name, "packed"]:
            said = subprocess.run(["capstan", *words], capture_output=True, text=True).stderr
            assert "python3 -m capstan.convert SOURCE DEST" in said, (words, said)
        convert(directory)
        assert len(values()) == 1
    said = subprocess.run(["capstan", "index", "out"], capture_output=True, text=True).stderr
    assert "shards of all splits" in said, said


def test_memory_is_level() -> None:
    """The larger file's index alone would take 48 MB."""
    group = pa.table({"n": numpy.arange(100000), "text": pa.repeat("some words", 100000)})
    peaks = []
    for groups in 3, 30:
        with pq.ParquetWriter("a.parquet", group.schema) as writer:
            for _ in range(groups):
                writer.write_table(group)
        # A process of its own, for a child begins with the peak of its parent.
        peaks.append(int(subprocess.check_output([sys.executable, "-c", """
import resource, subprocess, sys
subprocess.run([sys.executable, "-m", "capstan.convert", *sys.argv[1:]], check=True,
               capture_output=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)""", "a.parquet", str(groups)])))
    assert peaks[1] < peaks[0] + 16 * 1024, peaks
