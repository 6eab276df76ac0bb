# SPDX-License-Identifier: BSD-3-Clause
"""Print those of the tests on standard input that changed files can affect.

    affected.py FILE...          in the top of the tree
    affected.py --unread         print the manual's files that none of these tests names
    affected.py --check          print what is wrong with the table

A file affects the tests of its line in affected.txt. A file outside src, adio and include also
affects the tests that name it, directly or through other files of tests.
"""
from __future__ import annotations

import collections
import functools
import os
import re
import sys
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Iterable, Iterator

TABLE = "tests/lib/affected.txt"
PRODUCT = ("src/", "adio/", "include/")
# These name files without running them.
LISTS = re.compile(r".*\.(am|txt|xz|pyc)$|tests/(run|lint\.sh|lib/(unlinted|run_.*))$")
Rule = tuple[list[str], list[str]]


def read_rules() -> list[Rule]:
    text = re.sub(r"(?m)^#.*", "", Path(TABLE).read_text())
    lines = re.sub(r"\n +", " ", text).splitlines()
    return [(line.split(":")[0].split(), line.split(":")[1].split()) for line in lines if line]


def files_below(*tops: str) -> Iterator[str]:
    for top in tops:
        for directory, _, names in os.walk(top):
            yield from (f"{directory}/{name}" for name in names)


def matching(patterns: Iterable[str], tests: list[str]) -> set[str]:
    return {test for pattern in patterns for test in tests if fnmatchcase(test, "tests/" + pattern)}


def patterns_of(path: str, rules: list[Rule]) -> list[str] | None:
    return next((tests for paths, tests in rules if any(fnmatchcase(path, p) for p in paths)), None)


@functools.cache
def read_mentions() -> dict[str, set[str]]:
    """For each `directory/name` without its suffix, the files of tests whose code has it.

    A bare name counts for the file's own directory if it is imported or has a suffix."""
    mentions = collections.defaultdict(set)
    for path in files_below("tests"):
        if LISTS.match(path):
            continue
        text = re.sub(r"(?m)^\s*(#(?!include)|/?\*).*", "", Path(path).read_text(errors="replace"))
        for directory, name in re.findall(r"(?<![\w-])(?=([\w-]+)/([\w-]+))", text):
            mentions[f"{directory}/{name}"].add(path)
        for names in re.findall(r"(?:import|from) (\w+)|(?<![\w/])/?(\w+)\.(?:py|sh|h)\b"
                                r"|\$\{?\w+\}?/(?!build\b)(\w+)", text):
            mentions[f"{Path(path).parent.name}/{''.join(names)}"].add(path)
        if "README" in text:
            mentions["/README"].add(path)
    return mentions


def users_of(changed: Iterable[str]) -> set[str]:
    mentions, found, queue = read_mentions(), set(), list(changed)
    while queue:
        path = queue.pop()
        if path not in found:
            found.add(path)
            queue += mentions[f"{Path(path).parent.name}/{Path(path).name.split('.')[0]}"]
    return found | {path[:-2] for path in found if path.endswith(".c")}


def check(rules: list[Rule], tests: list[str]) -> Iterator[str]:
    files = [*files_below("src", "adio", "include", "tests", "benchmarks", "doc", ".ci")]
    for paths, patterns in rules:
        yield from (f"{p} matches no test" for p in patterns if not matching([p], tests))
        yield from (f"{p} matches no file" for p in paths
                    if "/" in p and p[:3] != ".ci" and not any(fnmatchcase(f, p) for f in files))
    yield from (f"{path} has no line" for path in files
                if path.startswith(PRODUCT) and not patterns_of(path, rules))


def main(arguments: list[str]) -> int:
    tests, rules = sys.stdin.read().split(), read_rules()
    if arguments == ["--check"]:
        faults = [f"{TABLE}: {fault}\n" for fault in check(rules, tests)]
        sys.stdout.writelines(faults)
        return bool(faults)
    if arguments == ["--unread"]:
        pages = ["README", *files_below("doc")]
        sys.stdout.writelines(f"{page}\n" for page in pages if users_of([page]).isdisjoint(tests))
        return 0
    chosen = users_of(path for path in arguments if not path.startswith(PRODUCT))
    for path in arguments:
        # A part of a unit test's program may be named by module.am alone.
        if path.startswith("tests/") and path[-2:] == ".c" and path[:-2] not in tests:
            chosen |= {t for t in tests if Path(t).parent == Path(path).parent and "." not in t}
        chosen |= matching(patterns_of(path, rules) or [], tests)
    sys.stdout.writelines(f"{test}\n" for test in tests if test in chosen)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
