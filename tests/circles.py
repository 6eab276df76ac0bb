#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Do files of different folders use each other in a circle?

A source file and its header are one unit. A unit uses another if it includes its
header or names a function or variable that the other defines, which nm tells of
the objects in $top_builddir. Units of one folder may use each other as they like.
Prints the arrows of each circle that runs through several folders.
"""
import doctest
import os
import re
import subprocess
import sys
from pathlib import Path, PurePath

Graph = dict[str, set[str]]
INCLUDE = re.compile(r'^\s*#\s*include\s*[<"]([^>"]+)', re.M)
ROOTS = ("src", "adio", "include")
# They define functions of the C library or of MPI, for programs that they are loaded into.
PRELOAD = ("src/preload/", "src/mpiio/library/dispatch")
# These rooms count as one folder: a primary's peers, forwarding, fills and
# election drive each other. layers.sh keeps the other rooms below them.
ONE_FOLDER = {f"src/server/copies/{room}": "src/server/copies"
              for room in ("data", "election", "fills")}


def circles(graph: Graph) -> list[set[str]]:
    """Sets of units that all reach each other (Tarjan 1972).

    >>> [sorted(c) for c in circles({"a": {"b"}, "b": {"c"}, "c": {"b"}})]
    [['b', 'c']]
    """
    index: dict[str, int] = {}
    low: dict[str, int] = {}
    stack: list[str] = []
    found: list[set[str]] = []

    def visit(unit: str) -> None:
        index[unit] = low[unit] = len(index)
        stack.append(unit)
        for used in graph.get(unit, set()):
            if used not in index:
                visit(used)
                low[unit] = min(low[unit], low[used])
            elif used in stack:
                low[unit] = min(low[unit], index[used])
        if low[unit] == index[unit]:
            at = stack.index(unit)
            if len(stack) - at > 1:
                found.append(set(stack[at:]))
            del stack[at:]

    sys.setrecursionlimit(10000)
    for unit in sorted(graph):
        if unit not in index:
            visit(unit)
    return found


def add_includes(graph: Graph, top: Path) -> None:
    files = [path for root in ROOTS for path in (top / root).rglob("*.[ch]")]
    for path in files:
        graph.setdefault(str(path.relative_to(top).with_suffix("")), set())
    for path in files:
        unit = str(path.relative_to(top).with_suffix(""))
        for name in INCLUDE.findall(path.read_text()):
            for prefix in ("", "src/", "include/"):
                used = prefix + name.removesuffix(".h")
                if used in graph and used != unit:
                    graph[unit].add(used)


def unit_of(path: Path, build: Path) -> str:
    """src/a/.libs/liba_la-b.o is of src/a/b."""
    folder = str(path.parent.relative_to(build)).removesuffix("/.libs")
    return f"{folder}/{path.stem.split('-', 1)[-1]}"


def add_symbols(graph: Graph, top: Path, build: Path) -> int:
    """Returns how many units have an object. Those of sources that have gone may
    lie there still."""
    objects = [path for root in ROOTS for path in (build / root).rglob("*.o")]
    told = subprocess.run(["nm", "-A", "-P", *map(str, objects)], check=True,
                          capture_output=True, text=True).stdout
    defined: dict[str, str] = {}
    wanted: list[tuple[str, str]] = []
    for line in told.splitlines():
        name, symbol, kind = line.split()[:3]
        unit = unit_of(Path(name.rstrip(":")), build)
        if unit.startswith(PRELOAD) or not (top / f"{unit}.c").exists():
            continue
        if kind == "U":
            wanted.append((unit, symbol))
        elif kind.isupper():
            defined.setdefault(symbol, unit)
    for unit, symbol in wanted:
        if defined.get(symbol, unit) != unit:
            graph[unit].add(defined[symbol])
    return len({unit for unit, _ in wanted})


def folder_of(unit: str) -> str:
    folder = str(PurePath(unit).parent)
    return ONE_FOLDER.get(folder, folder)


def main() -> int:
    top, build = (Path(os.environ[name]) for name in
                  ("top_srcdir", "top_builddir"))
    graph: Graph = {}
    is_well = doctest.testmod().failed == 0
    add_includes(graph, top)
    if add_symbols(graph, top, build) == 0:
        print(f"no objects in {build}: run make first")
        return 1
    for circle in circles(graph):
        if len({folder_of(unit) for unit in circle}) == 1:
            continue
        is_well = False
        print("a circle through several folders:")
        for unit in sorted(circle):
            for used in sorted(graph[unit] & circle):
                if folder_of(unit) != folder_of(used):
                    print(f"    {unit} uses {used}")
    return 0 if is_well else 1


if __name__ == "__main__":
    sys.exit(main())
