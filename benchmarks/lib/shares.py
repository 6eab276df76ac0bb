# SPDX-License-Identifier: BSD-3-Clause
"""shares.py WANT: turn lines of ROW SYSTEM RATE into a table of medians.

The last column is the first system's share of the best other one but fio. The status is 1 if one
is below WANT."""
import sys
from statistics import median
from typing import Dict, List


def main() -> int:
    rows: Dict[str, Dict[str, List[float]]] = {}
    for words in map(str.split, sys.stdin):
        if len(words) != 3:
            sys.exit(f"{' '.join(words)}: no result")
        rows.setdefault(words[0], {}).setdefault(words[1], []).append(float(words[2]))
    is_slow = False
    print(" " * 26 + "".join(f"{name[-17:]:>18}" for name in next(iter(rows.values()))))
    for row, systems in rows.items():
        first, *others = (median(rates) for name, rates in systems.items() if name != "fio")
        cells = "".join(f"{median(rates):18,.0f}" for rates in systems.values())
        print(f"{row:26}{cells}" + (f"{first / max(others):7.2f}" if others else ""))
        is_slow |= first < float(sys.argv[1]) * max(others, default=0)
    return is_slow


if __name__ == "__main__":
    sys.exit(main())
