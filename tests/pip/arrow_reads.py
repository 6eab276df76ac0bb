# SPDX-License-Identifier: BSD-3-Clause
"""For test_arrow.sh: arrow_reads.py make|DIRECTORY... PyArrow reads 4 of 32 columns of the
tables through each directory, and the servers send little more than those."""
import json
import os
import subprocess
import sys
from typing import Any, Callable

import fsspec
import numpy
import pandas
import pyarrow.dataset
import pyarrow.parquet

import capstan.fsspec  # noqa: F401

ROWS, NAMES = 200_000, ["c3", "c4", "c17", "c30"]
TABLE = pyarrow.table({f"c{i}": numpy.arange(ROWS) * i for i in range(32)})
READERS: dict[str, Callable[[str, Any], Any]] = {
    "read_table": lambda path, fs: pyarrow.parquet.read_table(path, columns=NAMES, filesystem=fs),
    "iter_batches": lambda path, fs: pyarrow.Table.from_batches(
        pyarrow.parquet.ParquetFile(path, filesystem=fs).iter_batches(columns=NAMES)),
    "dataset": lambda path, fs: pyarrow.dataset.dataset(path, filesystem=fs).to_table(NAMES),
    "pandas": lambda path, fs: pyarrow.table(pandas.read_parquet(path, columns=NAMES))}


def sent() -> int:
    status = json.loads(subprocess.check_output(["capstan", "status", "--json"]))
    return sum(target["bytes_sent"] for target in status["targets"])


def is_cheap(reader: str, path: str) -> bool:
    fs = fsspec.filesystem("capstan") if path.startswith("capstan:") else None
    if fs is None:
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before = sent()
    assert READERS[reader](path, fs).equals(TABLE.select(NAMES)), (reader, path)
    ratio = (sent() - before) / (8 * ROWS * len(NAMES))
    print(f"{reader} of {path}: {ratio:.2f} times the columns' bytes", flush=True)
    return 0 < ratio <= 1.3


if sys.argv[1] == "make":
    for kind in "plain", "sealed":
        TABLE.to_pandas().to_parquet(f"capstan:///{kind}/table", row_group_size=25_000,
                                     use_dictionary=False, compression=None)
else:
    sys.exit(not all([is_cheap(reader, f"{top}/{kind}/table") for top in sys.argv[1:]
                      for kind in ("sealed", "plain") for reader in READERS]))
