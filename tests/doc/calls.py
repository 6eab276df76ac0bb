#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Each call of the headers that doc/html/c.rst lists for programs describes its parameters and
its result. A comment that begins with "As capstan_...()" leaves that to the other call."""
import os
import re
import sys
from pathlib import Path
from typing import Iterator

CALL = re.compile(r"^(?:/\*\*((?:(?!\*/).)*)\*/\n)?(?!typedef)([a-z][\w *]*\n?)\b(capstan_\w+)"
                  r"\(([^;]*)\);", re.M | re.S)
HANDLES = {"void", "session", "file", "dir", "lock", "background", "loader", "sample"}


def gaps(header: str) -> Iterator[str]:
    for comment, result, name, parameters in CALL.findall(header):
        if not comment:
            yield f"{name}: no comment"
        # The calls of batch.h are all alike, and its head describes them.
        elif not re.match(r"[\s*]*As capstan_", comment) and not name.startswith("capstan_batch_"):
            for parameter in re.findall(r"(\w+)(?:,|$)", parameters):
                if parameter not in HANDLES and f"@param {parameter} " not in comment:
                    yield f"{name}: no @param {parameter}"
            if result == "int " and name != "capstan_errno" and "@return" not in comment:
                yield f"{name}: no @return"


assert len(list(gaps("/** Open. */\nint capstan_a(int x);\nvoid capstan_b(void);\n"))) == 3
top = Path(os.environ["top_srcdir"])
headers = re.findall(r"<c/(\w+)>", (top / "doc/html/c.rst").read_text())
assert "file" in headers
sys.exit("\n".join(gap for header in headers
                   for gap in gaps((top / f"include/capstan/{header}.h").read_text())) or 0)
