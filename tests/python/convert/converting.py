# SPDX-License-Identifier: BSD-3-Clause
"""What convert_*.py share."""
from __future__ import annotations

import os
import random
import shutil
import sys
import tempfile
import traceback
import warnings
from typing import Any, Callable

import capstan
from capstan.convert import __main__ as command, run  # noqa: F401 (imported before the forks)

SEED = int(os.environ.get("CAPSTAN_SEED") or random.randrange(1 << 32))
ROUNDS = 25 if os.environ.get("CAPSTAN_TEST_SHORT") else 300
warnings.filterwarnings("ignore", ".*multi-threaded", DeprecationWarning)


def write(name: str, data: bytes | str) -> None:
    os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
    with open(name, "wb") as file:
        file.write(data.encode() if isinstance(data, str) else data)


def read(name: str) -> bytes:
    with open(name, "rb") as file:
        return file.read()


def start(*words: str, before: Callable[[], Any] = tuple) -> Callable[[], tuple[int, str]]:
    """The command in a fork, which saves the imports. The result waits for status and output."""
    output = tempfile.TemporaryFile("a+")
    sys.stdout.flush()
    pid = os.fork()
    if pid == 0:
        status: Any = 99
        try:
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
            sys.argv[1:] = words
            before()
            status = command.main()
        except SystemExit as exit:
            status = exit.code
        except BaseException:
            traceback.print_exc()
        finally:
            sys.stdout.flush()
            os._exit(status)

    def wait() -> tuple[int, str]:
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        with output:
            output.seek(0)
            return status, output.read()
    return wait


def convert(*words: str, says: str = "", status: int = 0, keep: bool = False) -> str:
    """Convert into "out", which is made anew unless `keep`."""
    if not keep:
        shutil.rmtree("out", ignore_errors=True)
    found, said = start(*words, "out")()
    assert found == status and says in said and "Traceback" not in said, (words, found, said)
    return said


def refused(*words: str, says: str) -> str:
    said = convert(*words, says=says, status=1)
    assert not indexes(), said
    return said


def follow(said: str) -> None:
    """Run the three lines of Python that a refusal ends with."""
    lines = said.split("In Python:\n")[1].splitlines()
    assert len(lines) == 3, said
    exec("\n".join(map(str.strip, lines)), {"DEST": "out"})


def indexes() -> list[str]:
    return sorted(name for name in (os.listdir("out") if os.path.isdir("out") else ())
                  if name.endswith("index"))


def samples(index: str | None = None, path: str = "out") -> list[capstan.Sample]:
    with capstan.Dataset(path, index=index, batch=500, shuffle="none", tail="short") as data:
        return [sample for batch in data for sample in batch]


def values(index: str | None = None, path: str = "out") -> list[Any]:
    return [sample.value for sample in samples(index, path)]


def is_same(one: Any, other: Any) -> bool:
    """Equal and of one type, at all depths. NaN is the same as NaN."""
    if isinstance(one, dict) and isinstance(other, dict):
        return is_same(list(one.items()), list(other.items()))
    if isinstance(one, tuple) and isinstance(other, tuple) or type(one) is type(other) is list:
        return len(one) == len(other) and all(map(is_same, one, other))
    return type(one) is type(other) and (one == other or one != one and other != other) and \
        (not hasattr(one, "utcoffset") or one.utcoffset() == other.utcoffset())


def assert_same(found: list[Any], wanted: list[Any]) -> None:
    for number, (one, other) in enumerate(zip(found, wanted)):
        assert is_same(one, other), (number, one, other)
    assert len(found) == len(wanted), (len(found), len(wanted))
