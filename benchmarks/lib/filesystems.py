# SPDX-License-Identifier: BSD-3-Clause
"""The table of the scripts `everyday` and `io500`, whose heads name the variables.

    filesystems.py everyday|io500 FILE

FILE has lines of JOB FIGURE SYSTEM. Of several figures the median counts. The first system is
compared with the best peer.
"""
import json
import os
import statistics
import sys

from table import print_table

PEERS = ("moosefs", "cephfs", "gluster")
Figures = dict[str, dict[str, float]]  # by job and system


def load(path: str) -> Figures:
    turns: dict[str, dict[str, list[float]]] = {}
    with open(path, encoding="utf-8") as file:
        for line in file:
            job, figure, system = line.rstrip("\n").split(" ", 2)
            turns.setdefault(job, {}).setdefault(system, []).append(float(figure))
    return {job: {system: statistics.median(figures) for system, figures in row.items()}
            for job, row in turns.items()}


def multiples(figures: Figures, systems: list[str], are_rates: bool) -> dict[str, float]:
    others = [system for system in systems[1:] if system in PEERS] or systems[1:]
    result = {}
    for job, row in figures.items():
        best = (max if are_rates else min)((row[name] for name in others if name in row), default=0)
        if best and systems[0] in row:
            result[job] = row[systems[0]] / best
    return result


def main(benchmark: str, path: str) -> bool:
    figures, are_rates = load(path), benchmark == "io500"
    systems = list(dict.fromkeys(system for row in figures.values() for system in row))
    ratios = multiples(figures, systems, are_rates)
    columns = {**{name: {job: row[name] for job, row in figures.items() if name in row}
                  for name in systems}, **({"multiple": ratios} if ratios else {})}
    print_table(["phase" if are_rates else "seconds", *columns],
                [[job, *(f"{column[job]:.3f}" if job in column else "-"
                         for column in columns.values())] for job in figures])
    if os.environ.get("JSON"):
        with open(os.environ["JSON"], "w", encoding="utf-8") as file:
            json.dump({"benchmark": benchmark, "mbit": int(os.environ.get("MBIT") or 0) or None,
                       "mount": os.environ.get("MOUNT", ""),
                       "rates" if are_rates else "seconds": figures}, file, indent=1)
    if are_rates or not ratios:
        return True
    worst = max(ratios, key=ratios.__getitem__)
    mean = statistics.geometric_mean(ratios.values())
    worst_max, mean_max = float(os.environ.get("WORST", 1.25)), float(os.environ.get("MEAN", 0.6))
    print(f"times the best peer: worst {ratios[worst]:.2f} ({worst}), mean {mean:.2f}; "
          f"want {worst_max} and {mean_max}")
    return ratios[worst] <= worst_max and mean <= mean_max


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:]))
