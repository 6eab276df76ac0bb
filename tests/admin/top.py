# SPDX-License-Identifier: BSD-3-Clause
"""top.py CHECK LOAD TOP...: run the shell command LOAD while the command TOP... prints JSON.

CHECK is a Python expression. It sees the sums of all tables: `rows` by (uid, job), uid or host,
each with ops, read and written.
"""
import json
import pwd
import subprocess
import sys
import time
from collections import defaultdict
from dataclasses import dataclass
from typing import IO, Any, Dict, Iterator


@dataclass
class Sum:
    ops: int = 0
    read: int = 0
    written: int = 0

    def add(self, row: Dict[str, int]) -> None:
        assert row["wait_ns"] < 300e9 and (row["wait_ns"] > 0 or not row["bytes_written"]), row
        self.ops += row["operations"]
        self.read += row["bytes_read"]
        self.written += row["bytes_written"]


def tables(stream: IO[str]) -> Iterator[Dict[str, Any]]:
    text = ""
    for line in stream:
        text += line
        if line == "}\n":
            yield json.loads(text)
            text = ""


def key_of(row: Dict[str, Any]) -> Any:
    if "host" in row:
        return row["host"]
    uid = int(row["user"]) if row["user"].isdigit() else pwd.getpwnam(row["user"]).pw_uid
    return (uid, row["job"]) if "job" in row else uid


def main(check: str, load: str, *command: str) -> None:
    rows: Dict[Any, Sum] = defaultdict(Sum)
    started = time.monotonic()
    top = subprocess.Popen([*command, "--json", "--timeout", "60"],
                           stdout=subprocess.PIPE, text=True)
    assert top.stdout is not None
    try:
        stream = tables(top.stdout)
        first = next(stream)
        subprocess.run(["sh", "-ec", load], check=True, stdin=subprocess.DEVNULL)
        # The tables begin after `started`, so they reach beyond the load once they span this.
        left_ms = (time.monotonic() - started) * 1000 - first["interval_ms"]
        for table in stream:
            assert table["is_complete"], table
            weights = [row["operations"] * 65536 + row["bytes_read"] + row["bytes_written"]
                       for row in table["rows"]]
            assert weights == sorted(weights, reverse=True), table
            for row in table["rows"]:
                rows[key_of(row)].add(row)
            left_ms -= table["interval_ms"]
            if left_ms < 0:
                break
    finally:
        top.terminate()
        top.wait()
    print(dict(rows))
    assert eval(f"({check})", {"rows": rows, "M": 1 << 20}), check


if __name__ == "__main__":
    main(*sys.argv[1:])
