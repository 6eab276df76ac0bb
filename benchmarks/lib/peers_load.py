# SPDX-License-Identifier: BSD-3-Clause
"""The rows of benchmarks/peers, and the programs that make them: IOR, or
benchmarks/peers_io with the same calls."""
import argparse
import collections
import json
import pathlib
import tempfile
from typing import Any, Callable, Iterable

from lib.ranks import launch

Figure = dict[str, Any]
HARD, LARGE, SMALL = 47008, 1 << 20, 4096
# Row: its words, bytes a transfer, transfers a rank, IOR's flags.
ROWS: dict[str, tuple[str, int, int, list[str]]] = {
    "large": ("1 MiB", LARGE, 256, []),
    "large-collective": ("1 MiB, collective", LARGE, 256, ["-c"]),
    "hard": ("47008 B", HARD, 4096, []),
    "hard-collective": ("47008 B, collective", HARD, 4096, ["-c"]),
    "view": ("47008 B, file view, collective", HARD, 4096,
             ["-c", "--mpiio.useFileView"]),
    "small": ("4 KiB", SMALL, 16384, []),
    "random": ("4 KiB reads at random /s", SMALL, 16384, ["-z"]),
}
IOR_ROWS = {"small-collective": ("4 KiB, collective", SMALL, 1024, ["-c"]),
            **{f"{row}-files": (f"{ROWS[row][0]}, a file a rank", *ROWS[row][1:3], ["-F"])
               for row in ("small", "hard", "large")}}
ROWS.update(IOR_ROWS)
VERBS = ("read", "write")


def rotated(items: Iterable[Any], turn: int) -> list[Any]:
    """Another one goes first in each turn."""
    order = collections.deque(items)
    order.rotate(-turn)
    return list(order)


def speed_key(row: str, verb: str) -> str:
    """Where a figure has its speed: MiB/s, or reads a second."""
    return "reads_s" if (row, verb) == ("random", "read") else f"{verb}_mib_s"


def run_own(args: argparse.Namespace, env: dict[str, str], path: str, row: str,
            count: int) -> list[Figure]:
    program = args.build / "benchmarks/peers_io"
    if row == "random":
        launch(args.ranks, env, [program, path, "fill", count * SMALL // LARGE, 1])
    said = launch(args.ranks, env, [program, path, row, count, args.repeats + 1])
    return [json.loads(line) for line in said.splitlines()
            if line.startswith("{")]


def results(summary: pathlib.Path) -> list[Figure]:
    found: list[Figure] = json.loads(summary.read_text())["tests"][0]["Results"]
    return found


def ior(args: argparse.Namespace, env: dict[str, str], path: str,
        summary: pathlib.Path, *words: object) -> list[Figure]:
    """@return IOR's own results, in order."""
    said = launch(args.ranks, env, [
        args.ior, "-a", "MPIIO", "-i", args.repeats + 1, "-o", path,
        "-O", "summaryFormat=JSON", "-O", f"summaryFile={summary}", *words])
    if "incorrect data" in said.lower():
        raise RuntimeError(f"IOR found wrong data:\n{said}")
    return results(summary)


def run_ior(args: argparse.Namespace, env: dict[str, str], path: str, row: str,
            count: int) -> list[Figure]:
    _, size, _, flags = ROWS[row]
    shape = ["-t", size, "-b", size, "-s", count]
    with tempfile.TemporaryDirectory() as directory:
        summary = pathlib.Path(directory) / "summary"
        if row == "random":
            # Random offsets are within a block, so a rank's part is one.
            # IOR finds wrong data there on local files too: no -R.
            block = ["-b", count * size]
            ior(args, env, path, summary, "-w", "-k", "-t", LARGE, *block)
            found = ior(args, env, path, summary, "-r", "-k", "-t", size, *block,
                        *flags)
        else:
            found = ior(args, env, path, summary, "-w", "-W", "-r", "-R", "-C",
                        *shape, *flags)
    speed = {verb: [r["bwMiB"] for r in found if r["access"] == verb]
             for verb in VERBS}
    return [{"read_mib_s": read, "reads_s": read * LARGE / size,
             "write_mib_s": write}
            for read, write in zip(speed["read"], speed["write"] or
                                   [None] * len(speed["read"]))]


def pass_own(args: argparse.Namespace, row: str, path: str, count: int, verb: str,
             repeats: int) -> list[object]:
    words: list[object] = [args.build / "benchmarks/peers_io", path]
    if row == "random" and verb != "read":
        return [*words, "fill", count * SMALL // LARGE, repeats]
    return [*words, row, count, repeats, verb]


def pass_ior(args: argparse.Namespace, row: str, path: str, count: int, verb: str,
             repeats: int) -> list[object]:
    _, size, _, flags = ROWS[row]
    words = [args.ior, "-a", "MPIIO", "-o", path, "-i", repeats,
             *{"write": ["-w", "-m"], "check": ["-w", "-r", "-R", "-k"],
               "read": ["-r", "-k"]}[verb]]
    if row != "random":
        return [*words, "-C", "-t", size, "-b", size, "-s", count, *flags]
    if verb == "read":
        return [*words, "-t", size, "-b", count * size, *flags]
    return [*words, "-t", LARGE, "-b", count * size]


def run_pass(args: argparse.Namespace, start: Callable[[list[object]], str],
             row: str, path: str, count: int, verb: str,
             repeats: int) -> list[float]:
    """One step alone: `write` new files, which are removed; `check`: write one,
    compare and leave it; `read` that. `start` runs a command as ranks.
    @return MiB/s of each repeat, of random reads their number a second."""
    words = {"ior": pass_ior, "own": pass_own}[args.load](
        args, row, path, count, verb, repeats)
    key = speed_key(row, verb)
    if args.load == "own":
        return [json.loads(line).get(key) for line in start(words).splitlines()
                if line.startswith("{")]
    with tempfile.TemporaryDirectory() as directory:
        summary = pathlib.Path(directory) / "summary"
        said = start([*words, "-O", "summaryFormat=JSON",
                      "-O", f"summaryFile={summary}"])
        if "incorrect data" in said.lower():
            raise RuntimeError(f"IOR found wrong data:\n{said}")
        found = results(summary)
    return [r["bwMiB"] * (LARGE / SMALL if key == "reads_s" else 1)
            for r in found if r["access"] == verb]
