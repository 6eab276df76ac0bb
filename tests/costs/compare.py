#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Compare what operations cost now with what they did in the last release.

usage: compare.py [--update | --release] TABLE ROWS [CALLGRIND-OUT...]

ROWS holds what costs and collective print, one JSON object a line; the files of
callgrind belong to the operations of costs, in their order. A column of EXACT
must be as in the table. A column of MARGIN may be dearer by that part; cheaper by
more than CHEAPER is told as well, so that the table stays true. Columns of
COMPILED are what the table's compiler makes of the source, and are compared for
that one only.

The table's rows are the release's. Each other count stands below them, with its
reason, and may rise no further than by SLACK. --update adds such lines, and rows
for new operations. --release writes the table anew.
"""
import json
import pathlib
import re
import sys

EXACT = ["requests", "messages", "in them", "RMA", "by RMA", "registered",
         "extents"]
MARGIN = {"copied": 0.02, "allocations": 0.0, "allocated": 0.02,
          "instructions": 0.05}
CHEAPER = 0.10
SLACK = 0.01
COMPILED = ["copied", "instructions"]
COLUMNS = EXACT + list(MARGIN)
WIDTH = 48  # of an operation's name
SIMULATED = {"kv_mem.c", "pairs_mem.c"}
HEAD = """\
# What operations cost in the last release; tests/costs/test_costs.sh compares.
# A count that has changed since stands at the end, with its reason:
#     changed | OPERATION | COLUMN | COUNT | REASON
#
# On a simulated cluster of 4 targets with stripes of 64 KiB, client and servers
# together: requests that servers serve, messages both ways and the bytes in them,
# RMA transfers and their bytes, extents read and written by servers, bytes copied
# by calls of memcpy and memmove, allocations and the bytes asked for,
# instructions of our own code between call and answer. Collectives ("together"):
# all ranks, requests to a driver, messages between ranks; MPI's own are not
# counted, nor are instructions. "registered" counts registrations of memory; in
# the rows "RDMA" they pin it, as on a card. A row with RMA that registers nothing
# copies those bytes once. Where the compiler inlines a copy, only instructions show it.
"""


def is_ours(path):
    path = pathlib.PurePath(path)
    return ("src" in path.parts or "include" in path.parts) and \
        path.name not in SIMULATED and path.parent.name not in {"sim", "mem"}


def instructions(path):
    """Of our functions, without what they call in libraries."""
    names, file, total, is_callee = {}, "", 0, False
    for line in pathlib.Path(path).read_text().splitlines():
        if found := re.match(r"(c?f[lie])=\((\d+)\)(?: (.*))?$", line):
            kind, number, name = found.groups()
            if name:
                names[number] = name
            if kind == "fl":
                file = names[number]
        elif line.startswith("calls="):
            is_callee = True  # the next line is what the call cost in all
        elif found := re.match(r"[+*-]?\d* (\d+)$", line):
            if not is_callee and is_ours(file):
                total += int(found[1])
            is_callee = False
    return total


def read_rows(path, profiles):
    """{operation: {column: count}}, and the compiler."""
    rows, compiler = {}, ""
    for line in pathlib.Path(path).read_text().splitlines():
        row = json.loads(line)
        if "compiler" in row:
            compiler = row["compiler"]
        else:
            rows[row.pop("operation")] = row
    profiles = sorted(profiles, key=lambda p: int(p.rsplit(".", 1)[1]))
    for row, profile in zip(rows.values(), profiles):
        row["instructions"] = instructions(profile)
    return rows, compiler


def read_table(path):
    """The release's rows, its compiler, and {(operation, column): (count, reason)}."""
    table, compiler, changes = {}, "", {}
    for line in path.read_text().splitlines():
        if line.startswith("# compiler: "):
            compiler = line.split(": ", 1)[1]
        elif line.startswith("changed |"):
            _, name, column, count, reason = map(str.strip, line.split("|", 4))
            changes[name, column] = int(count), reason
        elif line and not line.startswith("#"):
            values = line[WIDTH:].split()
            table[line[:WIDTH].rstrip()] = {
                c: int(v) for c, v in zip(COLUMNS, values) if v != "-"}
    return table, compiler, changes


def write_table(path, rows, compiler, changes):
    widths = [max(len(c), 12) if c in MARGIN else max(len(c), 8)
              for c in COLUMNS]
    lines = [HEAD + f"#\n# compiler: {compiler}\n#",
             "#".ljust(WIDTH) + " ".join(
                 c.replace(" ", "_").rjust(w) for c, w in zip(COLUMNS, widths))]
    for name, row in rows.items():
        lines.append(name.ljust(WIDTH) + " ".join(
            str(row.get(c, "-")).rjust(w) for c, w in zip(COLUMNS, widths)))
    lines += [f"changed | {name} | {column} | {count} | {reason}".rstrip()
              for (name, column), (count, reason) in changes.items()]
    path.write_text("\n".join(lines) + "\n")


def verdict(column, was, now, margin):
    """What is wrong with a count, or None."""
    if now > was * (1 + margin):
        return "dearer"
    if now < was * (1 - (CHEAPER if column in MARGIN else 0)):
        return "cheaper"
    return None


def differing(rows, table, changes, skipped):
    """Yield (operation, column, count in the table, count now, verdict)."""
    for name, row in rows.items():
        for column in COLUMNS:
            if column in skipped or column not in row or \
                    column not in table.get(name, {}):
                continue
            was, margin = table[name][column], MARGIN.get(column, 0)
            if (name, column) in changes:
                count = changes[name, column][0]
                was, margin = count, min(margin, SLACK if count > was else margin)
            if word := verdict(column, was, row[column], margin):
                yield name, column, was, row[column], word


def update(rows, table, changes, skipped):
    """A rise gets no reason: the test fails until somebody has written one."""
    for name, column, _, now, _ in list(differing(rows, table, changes, skipped)):
        word = verdict(column, table[name][column], now, MARGIN.get(column, 0))
        changes.pop((name, column), None)
        if word:
            changes[name, column] = now, "cheaper" if word == "cheaper" else ""
    return {name: table.get(name, row) for name, row in rows.items()}


def compare(rows, table, changes, skipped):
    """Print what is wrong. @return how many."""
    wrong = [f"{name}: only in {'the table' if name in table else 'the run'}"
             for name in sorted(set(rows) ^ set(table))]
    wrong += ["%s: %s: was %d, is %d: %s" % found
              for found in differing(rows, table, changes, skipped)]
    wrong += [f"{name}: {column}: the table gives no reason for {count}"
              for (name, column), (count, reason) in changes.items() if not reason]
    print(*wrong, sep="\n")
    return len(wrong)


def main():
    args = sys.argv[1:]
    mode = args.pop(0) if args[:1] in (["--update"], ["--release"]) else None
    if len(args) < 2:
        sys.exit(__doc__)
    path = pathlib.Path(args[0])
    rows, compiler = read_rows(args[1], args[2:])
    if mode == "--release":
        write_table(path, rows, compiler, {})
        return
    table, table_compiler, changes = read_table(path)
    skipped = COMPILED if compiler != table_compiler else []
    if skipped:
        print(f"left out: {', '.join(skipped)}: built by {compiler}, the table is of "
              f"{table_compiler}")
    if mode == "--update":
        table = update(rows, table, changes, skipped)
        write_table(path, table, table_compiler, changes)
    wrong = compare(rows, table, changes, skipped)
    print(f"{len(rows)} operations, {wrong} counts that are not the table's")
    if wrong:
        sys.exit("if that is meant: COSTS_UPDATE=1 tests/run tests/costs/test_costs.sh, "
                 "and write each rise's reason into tests/costs/costs.txt")


if __name__ == "__main__":
    main()
