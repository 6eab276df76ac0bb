# SPDX-License-Identifier: BSD-3-Clause
"""Random operations on a mount, compared with a local directory by tests/posix/model,
for benchmarks/failover.

usage: failover_model.py MODEL DIR OTHER SEED STOP

It says "ready", and runs one seed after the other in DIR until there is a file STOP.
OTHER is DIR on another host, where the result of each seed is looked at. Then it
repeats the seeds that failed, without faults. One line of JSON counts those that pass
now as `failed_seeds`, and those that fail again as `differences` from a local file
system.
"""
import json
import pathlib
import subprocess
import sys
import tempfile
import time

OPERATIONS = 200  # of a seed
REST_S = 1


def complaint(model: str, top: str, other: str, seed: int) -> str:
    """@return what differs; nothing if the seed passes."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as oracle:
        done = subprocess.run([model, top, oracle, str(seed), "1", str(OPERATIONS), other],
                              text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, check=False)
    if done.returncode == 0:
        return ""
    lines = done.stdout.splitlines() or [f"status {done.returncode}"]
    return f"model: {lines[0]}; last: {lines[-1].strip()}"


def main() -> None:
    model, top, other, first, stop = sys.argv[1:]
    said: dict[int, str] = {}
    print("ready", flush=True)
    while not pathlib.Path(stop).exists():
        seed = int(first) + len(said)
        said[seed] = complaint(model, top, other, seed)
        time.sleep(REST_S)
    failed = [seed for seed in said if said[seed]]
    errors = [said[seed] for seed in failed if not complaint(model, top, other, seed)]
    print(json.dumps({"seeds": len(said), "failed_seeds": len(errors),
                      "first_errors": errors, "differences": len(failed) - len(errors)}))


if __name__ == "__main__":
    main()
