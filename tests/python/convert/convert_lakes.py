# SPDX-License-Identifier: BSD-3-Clause
"""Tables with a log are refused, and the lines that the refusal prints give their live rows."""
from __future__ import annotations

import glob
import os

import pyarrow as pa

import capstan.convert
from converting import follow, refused, values

TABLE = pa.table({"n": range(6), "place": ["a", "b"] * 3})
LIVE = [row for row in TABLE.to_pylist() if row["n"] != 2]


def check(top: str, name: str) -> None:
    """Neither a parent directory, a subdirectory nor single files get round the refusal."""
    some = glob.glob(top + "/**/*.parquet", recursive=True)[0]
    for source in ".", some, os.path.dirname(some), top:
        said = refused(source, says=f"a table of {name}")
    follow(said)
    assert sorted(values(), key=lambda row: row["n"]) == LIVE


def test_delta_lake() -> None:
    import deltalake
    deltalake.write_deltalake("it's a table", TABLE, partition_by="place")
    deltalake.DeltaTable("it's a table").delete("n = 2")
    check("it's a table", "Delta Lake")


def test_iceberg() -> None:
    from pyiceberg.catalog.sql import SqlCatalog
    catalog = SqlCatalog("own", uri="sqlite:///catalog.db", warehouse=f"file://{os.getcwd()}")
    catalog.create_namespace("all")
    table = catalog.create_table("all.rows", TABLE.schema)
    table.append(TABLE)
    table.delete("n = 2")
    check(os.path.relpath(table.location().removeprefix("file://")), "Iceberg")


def test_duckdb() -> None:
    import duckdb
    capstan.convert.write(duckdb.from_arrow(TABLE).filter("n != 2"), "out")
    assert values() == LIVE
