# SPDX-License-Identifier: BSD-3-Clause
"""test_convert.py TOPIC,... [NAME...]: runs the checks of convert_TOPIC.py, each in a directory
of its own."""
import importlib
import os
import sys
import time
import traceback

from converting import SEED

print("CAPSTAN_SEED =", SEED, flush=True)
checks = {name: check for topic in sys.argv[1].split(",")
          for name, check in vars(importlib.import_module("convert_" + topic)).items()
          if name.startswith("test_")}
top, failed = os.getcwd(), []
for name in sys.argv[2:] or checks:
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
