# SPDX-License-Identifier: BSD-3-Clause
"""The table of benchmarks/links, and its JSON.

    links_table.py LINES JSON SETTING=NUMBER...     LINES: those of links_io; JSON: a
                                                    file to write, or ''

The least time of an access is the longer of two: its distinct bytes pass the servers'
links, of a write once for each copy; and a host's distinct bytes pass its own link.
"""
import json
import pathlib
import statistics
import sys
from typing import Any

from table import print_table

Row = dict[str, Any]


def summarize(turns: list[Row], settings: dict[str, int]) -> Row:
    row = dict(turns[-1])
    for key in ("seconds", "received", "sent"):
        row[key] = statistics.median(turn[key] for turn in turns)
    if settings["link_bytes_per_s"] > 0:
        copies = settings["copies"] if row["pattern"].startswith("write") else 1
        least = max(row["bytes"] * copies / settings["servers"],
                    row["host_bytes"]) / settings["link_bytes_per_s"]
        row["share"] = least / row["seconds"]
        row["shares"] = sorted(least / turn["seconds"] for turn in turns)
    return row


def cells(row: Row) -> list[str]:
    share = "-"
    if "share" in row:
        share = f"{row['share']:.2f} ({row['shares'][0]:.2f}-{row['shares'][-1]:.2f})"
    return [row["pattern"], row["way"], row["strategy"], f"{row['seconds']:.3f}",
            share, f"{row['received']:.2f}", f"{row['sent']:.2f}"]


def main() -> None:
    settings = {word.split("=")[0]: int(word.split("=")[1]) for word in sys.argv[3:]}
    turns: dict[tuple[str, str], list[Row]] = {}
    for line in pathlib.Path(sys.argv[1]).read_text(encoding="utf-8").splitlines():
        turn = json.loads(line)
        turns.setdefault((turn["pattern"], turn["way"]), []).append(turn)
    rows = [summarize(same[-settings["turns"]:], settings) for same in turns.values()]
    print_table(["pattern", "way", "strategy", "time s", "share of the links",
                 "a host receives", "sends"], [cells(row) for row in rows])
    print("Medians (least-most). Receives, sends: the most of any host, in times the "
          "bytes that its ranks want.")
    print(f"The ways alternate, for 1 untimed turn and {settings['turns']} timed ones.")
    if sys.argv[2]:
        pathlib.Path(sys.argv[2]).write_text(json.dumps(
            {"benchmark": "links", **settings, "rows": rows}, indent=1) + "\n",
            encoding="utf-8")


if __name__ == "__main__":
    main()
