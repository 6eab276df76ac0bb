#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Processor time and memory of capstan.convert, beside PyArrow's to_pylist() on the same file.

    convert.py DIRECTORY [SCALE [SHAPE...]]

The files are made in DIRECTORY. The command's time is all of it, with its start and its workers.
PyArrow's is that of reading and to_pylist(); its start is shown apart.
"""
from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import sys
from typing import Any

MEASURE = """import resource, subprocess, sys
said = subprocess.run([sys.executable, *sys.argv[1:]], check=True, stdout=subprocess.PIPE).stdout
used = resource.getrusage(resource.RUSAGE_CHILDREN)
print(used.ru_utime + used.ru_stime, used.ru_maxrss / 1024, said.split()[-1].decode())"""
BASELINE = """import sys, time, pyarrow.csv, pyarrow.json, pyarrow.parquet
name, begin = sys.argv[1], time.process_time()
read = pyarrow.csv.read_csv if ".csv" in name else pyarrow.json.read_json if ".json" in name \\
    else (lambda name: pyarrow.ipc.open_stream(name).read_all()) if ".arrow" in name \\
    else lambda name: pyarrow.parquet.ParquetFile(name).read()
rows = read(name).to_pylist()
print(time.process_time() - begin)"""
ROWS = {"text.parquet": 100000, "tokens.parquet": 4000, "numbers.parquet": 500000,
        "wide.parquet": 4000, "pictures.parquet": 4000, "numbers.csv": 500000,
        "text.arrow": 100000, "pictures.arrow": 4000, "text.csv": 100000, "text.jsonl.gz": 50000}


def draw(shape: str, rows: int) -> Any:
    import numpy
    import pyarrow as pa

    rng = numpy.random.default_rng(1)

    def runs(kind: Any, size: int, data: Any) -> Any:
        offsets = numpy.arange(rows + 1, dtype="i4") * size
        return pa.Array.from_buffers(kind, rows, [None, *map(pa.py_buffer, (offsets, data))])

    if shape == "text":
        words = rng.integers(97, 123, (5000, 8), "u1")
        words[:, 7] = 32
        return pa.table({"id": numpy.arange(rows), "score": rng.random(rows), "text": runs(
            pa.string(), 2000, words[rng.zipf(1.2, rows * 250) % 5000])})
    if shape == "tokens":
        return pa.table({"input_ids": pa.ListArray.from_arrays(
            numpy.arange(rows + 1, dtype="i4") * 1024, rng.integers(0, 50000, rows * 1024, "i4"))})
    if shape == "pictures":
        return pa.table({"label": rng.integers(0, 1000, rows), "image": pa.StructArray.from_arrays(
            [runs(pa.binary(), 100000, rng.bytes(rows * 100000)), pa.repeat("a.jpg", rows)],
            ["bytes", "path"])})
    return pa.table({f"c{i}": rng.random(rows) if i % 2 else rng.integers(0, 1 << 20, rows)
                     for i in range(1000 if shape == "wide" else 6)})


def make(name: str, scale: int) -> None:
    import pyarrow.csv
    import pyarrow.parquet

    table = draw(name.split(".")[0], ROWS[name] // 4)
    if name.endswith(".gz"):
        lines = "".join(json.dumps(row) + "\n" for row in table.to_pylist())
        with open(name, "wb") as file:
            file.write(gzip.compress(lines.encode(), 1) * 4 * scale)
        return
    new = {"csv": pyarrow.csv.CSVWriter, "parquet": pyarrow.parquet.ParquetWriter,
           "arrow": pyarrow.ipc.new_stream}[name.split(".")[1]]
    with new(name, table.schema) as writer:
        for _ in range(4 * scale):  # datasets saves batches of 1000 rows
            writer.write_table(table, *[1000] * name.endswith(".arrow"))


def measure(*words: str) -> list[str]:
    return subprocess.check_output([sys.executable, "-c", MEASURE, *words], text=True).split()


def main() -> None:
    os.makedirs(sys.argv[1], exist_ok=True)
    os.chdir(sys.argv[1])
    print(f"{'file':17} {'MB':>6} {'convert s':>10} {'peak MiB':>9} {'to_pylist s':>12} "
          f"{'its start':>10} {'ratio':>6}")
    for name in sys.argv[3:] or ROWS:
        make(name, int(sys.argv[2]) if sys.argv[2:] else 1)
        dest = name + ".converted"
        own, peak = map(float, measure("-m", "capstan.convert", "--quiet", name, dest)[:2])
        shutil.rmtree(dest)
        whole, _, theirs = map(float, measure("-c", BASELINE, name))
        print(f"{name:17} {os.path.getsize(name) / 1e6:6.0f} {own:10.2f} {peak:9.0f} "
              f"{theirs:12.2f} {whole - theirs:10.2f} {own / theirs:6.2f}", flush=True)
        os.remove(name)


if __name__ == "__main__":
    main()
