#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Print the rows of a benchmark as one table, or as one JSON document.

usage: table.py demo|datatypes table|json FILE
       table.py demo summary FILE

FILE holds one JSON object a line. A table has one line a row, columns aligned,
numbers to the right; a value that a row does not have is a dash.
"""
import json
import sys


def big(value):
    return "-" if value is None else f"{value:,}"


def rate(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"


def demo_row(row):
    info = row["info"]
    collective = row["mode"] == "collective"
    work = "samples" if row["group"] == 1 else "shared samples"
    if row["compute_ms"]:
        work = f"samples, {row['compute_ms']} ms"
    if row["slice_bytes"]:
        work = f"{row['slice_bytes']} B slices"
    return [
        work,
        row["mode"],
        info.get("capstan_last_strategy", "-") if collective else "-",
        row["path"],
        f"{row['seconds']:.2f}",
        rate(row["mib_per_s"]),
        *("-" if row[key] is None else rate(row[key] / 2**20)
          for key in ("bytes_read", "bytes_left", "bytes")),
    ]


DEMO_HEAD = ["ranks read", "calls", "strategy", "through", "time s", "MiB/s",
             "disk MiB", "sent MiB", "used MiB"]


def demo_summary(rows: list[dict]) -> str:
    """Say in a few sentences what Capstan's rows show."""
    _, _, shared, blocking, ahead, alone, together = rows[:7]
    return (f"Shared samples: each byte that left a server reached "
            f"{shared['bytes'] / shared['bytes_left']:.1f} ranks.\n"
            f"With {ahead['compute_ms']} ms of computation in each step, blocking reads took "
            f"{blocking['seconds']:.2f} s, and nonblocking ones {ahead['seconds']:.2f} s.\n"
            f"Slices: the servers read each byte {alone['bytes_read'] / alone['bytes']:.1f} times "
            f"for independent calls, and {together['bytes_read'] / together['bytes']:.1f} for "
            f"collective ones.")


def datatypes_row(row):
    """Of a piece where it grows with them: nanoseconds, bytes."""
    def per_piece(key):
        return f"{row[key] / row['pieces']:.2f}"
    return [
        row["storage"], row["pattern"], big(row["pieces"]),
        f"{row['view_ns'] / 1e6:.2f}", big(row["view_bytes"]),
        per_piece("view_bytes"), per_piece("alone_ns"),
        big(row["requests"]) if row["requests"] >= 0 else "-",
        per_piece("all_ns"), big(row["all_bytes"]), big(row["messages"]),
        big(row["exchanged"]),
    ]


DATATYPES_HEAD = ["storage", "pattern", "pieces a rank", "view ms",
                  "view memory B", "B a piece", "read ns a piece",
                  "read requests", "read_all ns a piece", "its memory B",
                  "messages", "sent B"]


def is_number(text: str) -> bool:
    return text[:1].isdigit() or text == "-"


def print_table(head: list[str], lines: list[list[str]]) -> None:
    widths = [max(len(line[i]) for line in [head, *lines])
              for i in range(len(head))]
    right = [all(is_number(line[i]) for line in lines)
             for i in range(len(head))]
    for line in [head, ["-" * width for width in widths], *lines]:
        cells = (cell.rjust(width) if is_right else cell.ljust(width)
                 for cell, width, is_right in zip(line, widths, right))
        print("  ".join(cells).rstrip())


def main():
    if len(sys.argv) != 4 or \
            sys.argv[1] not in ("demo", "datatypes") or \
            sys.argv[2] not in ("table", "json", "summary"):
        sys.exit(__doc__)
    with open(sys.argv[3], encoding="utf-8") as file:
        rows = [json.loads(line) for line in file if line.strip()]
    if not rows:
        sys.exit("table.py: no rows")
    if sys.argv[2] == "json":
        print(json.dumps({"benchmark": sys.argv[1], "rows": rows}, indent=1))
    elif sys.argv[1:3] == ["demo", "summary"]:
        print(demo_summary(rows))
    elif sys.argv[1] == "demo":
        print_table(DEMO_HEAD, [demo_row(row) for row in rows])
    else:
        print_table(DATATYPES_HEAD, [datatypes_row(row) for row in rows])


if __name__ == "__main__":
    main()
