# SPDX-License-Identifier: BSD-3-Clause
"""The tables of the benchmarks that compare file systems, whose heads name the variables.

    filesystems.py BENCHMARK FILE

FILE has lines of JOB FIGURE SYSTEM, one for each turn. The median counts, and of a system that has
several engines, as in SYSTEM@ENGINE, the lowest median. A line of JOB:NAME is a count that goes
with the job's figure. The first system is compared with the best peer.
"""
import json
import os
import pathlib
import sys
from statistics import geometric_mean, median

from table import print_table

PEERS = ("orangefs", "moosefs", "cephfs", "gluster", "gluster-cached")
RATES = {"io500": "phase", "mlperf": "MiB/s, or %", "random_reads": "reads a second",
         "loaders": "samples a second", "ior_jobs": "MiB/s, or 1,000 a second"}
Turns = dict[str, dict[str, list[float]]]  # by job and system


def load(path: pathlib.Path) -> Turns:
    turns: Turns = {}
    for line in path.read_text(encoding="utf-8").splitlines():
        job, figure, system = line.split(" ", 2)
        turns.setdefault(job, {}).setdefault(system, []).append(float(figure))
    return turns


def select(turns: Turns, count: str = "") -> Turns:
    """The figures of each system's fastest engine, or one of the counts that go with them."""
    return {job: {name.split("@")[0]: turns[f"{job}:{count}" if count else job][name]
                  for name in sorted(row, key=lambda name: -median(row[name]))}
            for job, row in turns.items()
            if ":" not in job and (not count or f"{job}:{count}" in turns)}


def multiples(figures: Turns, systems: list[str], are_rates: bool) -> dict[str, float]:
    others = [system for system in systems[1:] if system in PEERS] or systems[1:]
    result = {}
    for job, row in figures.items():
        medians = [median(row[name]) for name in others if name in row]
        best = (max if are_rates else min)(medians, default=0)
        if best and systems[0] in row:
            result[job] = median(row[systems[0]]) / best
    return result


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2 if value >= 0.1 else 3}f}"


def cell(values: list[float], turns: int = 0) -> str:
    """The median and the spread, and the number of turns if some have failed."""
    if not values:
        return "-"
    spread = f" ({number(min(values))}-{number(max(values))})" if len(values) > 1 else ""
    lack = f", {len(values)} of {turns} turns" if len(values) < turns else ""
    return number(median(values)) + spread + lack


def rows(figures: Turns, systems: list[str], are_rates: bool, turns: int) -> list[list[str]]:
    ratios = multiples(figures, systems, are_rates)
    return [[job, *(cell(row.get(system, []), turns) for system in systems),
             f"{ratios[job]:.2f}" if job in ratios else "-"] for job, row in figures.items()]


def is_near_fuse(figures: Turns, systems: list[str]) -> bool:
    wanted = {"capstan": os.environ.get("WANT", 0.4),
              "preload": os.environ.get("WANT_PRELOAD", 0.6)}
    many = {job: row for job, row in figures.items() if job != "one"}
    shares = {system: min(multiples(many, [system, "fuse"], True).values(), default=0)
              for system in systems if system != "fuse"}
    for system, share in shares.items():
        print(f"{system}: {share:.2f} of FUSE alone")
    return all(share >= float(wanted.get(system, 0)) for system, share in shares.items())


def is_fast(benchmark: str, figures: Turns, systems: list[str]) -> bool:
    if "fuse" in systems:
        return is_near_fuse(figures, systems)
    if benchmark == "loaders":
        return all(1.1 * ratio >= 1 for ratio in multiples(figures, systems, True).values())
    ratios, is_near = multiples(figures, systems, False), True
    if benchmark in RATES or benchmark == "bytes" or not ratios:
        return True
    if benchmark in ("hdf5_jobs", "kernels") and "local" in systems[1:]:
        mean = geometric_mean(multiples(figures, [systems[0], "local"], False).values())
        mean_max = float(os.environ.get("LOCAL", 2))
        print(f"times local files: mean {mean:.2f}; want {mean_max}")
        is_near = mean <= mean_max
        if not set(systems) & set(PEERS):
            return is_near
    worst, mean = max(ratios, key=ratios.__getitem__), geometric_mean(ratios.values())
    worst_max, mean_max = float(os.environ.get("WORST", 1.25)), float(os.environ.get("MEAN", 0.6))
    print(f"times the best peer: worst {ratios[worst]:.2f} ({worst}), mean {mean:.2f}; "
          f"want {worst_max} and {mean_max}")
    return is_near and ratios[worst] <= worst_max and mean <= mean_max


def lines_of(path: pathlib.Path) -> list[str]:
    return path.read_text(encoding="utf-8").splitlines() if path.exists() else []


def main(benchmark: str, path: pathlib.Path) -> bool:
    turns, are_rates, timed = load(path), benchmark in RATES, int(os.environ.get("TURNS", 0))
    figures, terms = select(turns), lines_of(path.with_name("terms"))
    systems = lines_of(path.with_name("systems")) or list(
        dict.fromkeys(name.split("@")[0] for row in turns.values() for name in row))
    for count in dict.fromkeys(job.split(":")[1] for job in turns if ":" in job):
        print_table([count, *systems, "multiple"], rows(select(turns, count), systems, False, 0))
        print()
    unit = "microseconds" if benchmark == "calls" else "seconds"
    print_table([RATES.get(benchmark, unit), *systems, "multiple"],
                rows(figures, systems, are_rates, timed))
    print("Medians (least-most).", *terms, sep="\n")
    if os.environ.get("JSON"):
        medians = {job: {system: median(row[system]) for system in systems if system in row}
                   for job, row in figures.items()}
        pathlib.Path(os.environ["JSON"]).write_text(json.dumps(
            {"benchmark": benchmark, "mbit": int(os.environ.get("MBIT") or 0) or None,
             "mount": os.environ.get("MOUNT", ""), "terms": terms, "systems": systems,
             "timed": timed, "rates" if are_rates else unit: medians, "turns": turns},
            indent=1), encoding="utf-8")
    if benchmark == "calls":
        return all(median(row[systems[0]]) <= float(os.environ.get("WORST", 4))
                   for row in select(turns, "busy/idle").values() if systems[0] in row)
    return is_fast(benchmark, figures, systems)


if __name__ == "__main__":
    sys.exit(not main(sys.argv[1], pathlib.Path(sys.argv[2])))
