# SPDX-License-Identifier: BSD-3-Clause
"""test_convert.py [NAME...]: runs the checks of convert_*.py, each in a directory of its own."""
import os
import sys
import time
import traceback

import convert_runs
import convert_tables
import convert_texts
from converting import SEED

print("CAPSTAN_SEED =", SEED, flush=True)
checks = {name: check for module in (convert_runs, convert_texts, convert_tables)
          for name, check in vars(module).items() if name.startswith("test_")}
top, failed = os.getcwd(), []
for name in sys.argv[1:] or checks:
    begin = time.monotonic()
    os.mkdir(f"{top}/{name}")
    os.chdir(f"{top}/{name}")
    try:
        checks[name]()
        print(f"ok: {name} ({time.monotonic() - begin:.1f} s)", flush=True)
    except Exception:
        traceback.print_exc()
        failed.append(name)
sys.exit(f"failed: {' '.join(failed)}" if failed else 0)
