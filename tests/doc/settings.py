#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Each table of doc/settings.md has exactly the names of its table in the source."""
import os
import re
import sys
from pathlib import Path
from typing import Iterator

TOP = Path(os.environ["top_srcdir"])
FIELD = r'(?:ONE|LIST)\(\w+, (\w+)'
OPTION = r'''(?:OPT_\w+\(\s*|\{)(?:0|'\w'), "([\w-]+)"'''


def names(files: str, pattern: str, prefix: str = "", array: str = "") -> set[str]:
    """The pattern's matches in these files, or only in the initializer of that array."""
    text = "".join(path.read_text() for path in TOP.glob(files))
    if array:
        text = text.partition(f" {array}[] = {{")[2].partition("};")[0]
    found = {prefix + name for name in re.findall(pattern, text)}
    if not found:
        sys.exit(f"FAIL: no settings in {files} {array}: has the table moved?")
    return found


def source_tables() -> dict[str, set[str]]:
    """The settings, by their heading in the page."""
    def fields(array: str) -> set[str]:
        return names("src/map/cluster_fields.c", FIELD, array=array)

    def options(command: str) -> set[str]:
        return names(f"src/tools/commands/cmd_{command}.c", OPTION, "--") - {"--json"}

    return {
        "Environment variables":
            names("src/base/env.h", r"X\(([A-Z_]+), (?!SITE)", "CAPSTAN_") |
            names("src/python/*/*.py", r'"(CAPSTAN_(?!BUILD_TREE)\w+)"'),
        "MPI-IO hints": names("adio/common/hints.c", r"(?m)^    X\((\w+),"),
        "MCA parameters": names("src/mpiio/component/component.c", r'register_one\(\s*"(\w+)"',
                                "io_capstan_"),
        "Mount options": options("mount"),
        "The cluster file": fields("cluster_fields"),
        "Defaults": fields("defaults_fields"),
        "A server": fields("cluster_server_fields"),
        "A target or copy": fields("cluster_target_fields"),
        "Maintenance": options("upkeep"),
        "Server options": names("src/server/main.c", r'\{"([\w-]+)", \w+_argument', "--") -
            {"--help", "--version"},
        "S3": names("src/**/s3/*.c", r'"(AWS_\w+)"')}


def gaps(page: str, tables: dict[str, set[str]]) -> Iterator[str]:
    sections = dict(re.findall(r"(?ms)^#+ ([^\n]+)\n(.*?)(?=^#|\Z)", page))
    for heading, wanted in tables.items():
        first_cells = " ".join(re.findall(r"(?m)^\| ([^|]*)", sections.get(heading, "")))
        listed = set(re.findall(r"`([^`]+)`", first_cells))
        yield from (f"'{heading}' lacks {name}" for name in sorted(wanted - listed))
        yield from (f"'{heading}' has {name}, which the source lacks"
                    for name in sorted(listed - wanted))


assert list(gaps("## A\n| `a`, `b` | `c` |\n## B\n| `c` | |\n", {"A": {"a", "c"}})) == [
    "'A' lacks c", "'A' has b, which the source lacks"]
sys.exit("\n".join(f"doc/settings.md: {gap}" for gap in
                   gaps((TOP / "doc/settings.md").read_text(), source_tables())) or 0)
