# SPDX-License-Identifier: BSD-3-Clause
"""The table of the scripts below, whose heads name the variables.

    filesystems.py everyday|hdf5_jobs|kernels|training_jobs|bytes|io500|mlperf FILE

FILE has lines of JOB FIGURE SYSTEM. Of several figures the median counts, and of a system
that has several engines, as in SYSTEM@ENGINE, the lowest median. The first system is
compared with the best peer. After several turns, its least and its greatest figure are too.
"""
import json
import os
import statistics
import sys
from typing import Callable

from table import print_table

PEERS = ("moosefs", "cephfs", "gluster")
TITLES = {"io500": "phase", "mlperf": "MiB/s, or %", "bytes": "bytes over used"}  # no times
Figures = dict[str, dict[str, float]]  # by job and system


def load(path: str, pick: Callable[[list[float]], float] = statistics.median) -> Figures:
    turns: dict[str, dict[str, list[float]]] = {}
    with open(path, encoding="utf-8") as file:
        for line in file:
            job, figure, system = line.rstrip("\n").split(" ", 2)
            turns.setdefault(job, {}).setdefault(system, []).append(float(figure))
    picked: Figures = {job: {} for job in turns}
    for job, row in turns.items():
        for name, figures in row.items():
            system, figure = name.split("@")[0], pick(figures)
            picked[job][system] = min(figure, picked[job].get(system, figure))
    return picked


def multiples(figures: Figures, systems: list[str], are_rates: bool) -> dict[str, float]:
    others = [system for system in systems[1:] if system in PEERS] or systems[1:]
    result = {}
    for job, row in figures.items():
        best = (max if are_rates else min)((row[name] for name in others if name in row), default=0)
        if best and systems[0] in row:
            result[job] = row[systems[0]] / best
    return result


def spread(path: str, systems: list[str], are_rates: bool) -> dict[str, dict[str, float]]:
    figures, first = load(path), systems[0]
    ends = {"least": load(path, min), "most": load(path, max)}
    return {name: multiples({job: row | {first: end[job][first]} for job, row in figures.items()
                             if first in row}, systems, are_rates)
            for name, end in ends.items() if end != figures}


def is_near_local(figures: Figures, system: str) -> bool:
    mean = statistics.geometric_mean(multiples(figures, [system, "local"], False).values())
    mean_max = float(os.environ.get("LOCAL", 2))
    print(f"times local files: mean {mean:.2f}; want {mean_max}")
    return mean <= mean_max


def main(benchmark: str, path: str) -> bool:
    figures, are_rates = load(path), benchmark in ("io500", "mlperf")
    systems = list(dict.fromkeys(system for row in figures.values() for system in row))
    ratios = multiples(figures, systems, are_rates)
    columns = {**{name: {job: row[name] for job, row in figures.items() if name in row}
                  for name in systems}, **({"multiple": ratios} if ratios else {})}
    if ratios:
        columns |= spread(path, systems, are_rates)
    print_table([TITLES.get(benchmark, "seconds"), *columns],
                [[job, *(f"{column[job]:.3f}" if job in column else "-"
                         for column in columns.values())] for job in figures])
    if os.environ.get("JSON"):
        with open(os.environ["JSON"], "w", encoding="utf-8") as file:
            json.dump({"benchmark": benchmark, "mbit": int(os.environ.get("MBIT") or 0) or None,
                       "mount": os.environ.get("MOUNT", ""),
                       "rates" if are_rates else "seconds": figures}, file, indent=1)
    if benchmark in TITLES or not ratios:
        return True
    if benchmark in ("hdf5_jobs", "kernels") and "local" in systems[1:]:
        is_near = is_near_local(figures, systems[0])
        if not is_near or not set(systems) & set(PEERS):
            return is_near
    worst = max(ratios, key=ratios.__getitem__)
    mean = statistics.geometric_mean(ratios.values())
    worst_max, mean_max = float(os.environ.get("WORST", 1.25)), float(os.environ.get("MEAN", 0.6))
    print(f"times the best peer: worst {ratios[worst]:.2f} ({worst}), mean {mean:.2f}; "
          f"want {worst_max} and {mean_max}")
    return ratios[worst] <= worst_max and mean <= mean_max


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:]))
