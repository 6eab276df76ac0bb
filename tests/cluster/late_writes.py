# SPDX-License-Identifier: BSD-3-Clause
"""Change files after the host's cable is pulled, until each call has failed or is killed.

Usage: late_writes.py WORK PRELOAD_LIBRARY NAME...
"""
import os
import subprocess
import sys
import time
from pathlib import Path

# A session needs an answer before a change can leave, so each program makes one first.
PROGRAM = """
import os, sys
path = sys.argv[1]
fd = os.open(path, os.O_WRONLY)
os.pwrite(fd, b"none", 0)
print(flush=True)
sys.stdin.readline()
try:
    {call}
except OSError:
    os._exit(0)
os._exit(1)
"""
WRITE = "os.pwrite(fd, b'stale', 0)"
CALLS = {"cut": "os.ftruncate(fd, 0)", "removed": "os.unlink(path)"}


def start(work: str, preload: str, name: str) -> subprocess.Popen[bytes]:
    directory = {"killed-on-mount": f"{work}/patient", "timed-out": f"{work}/hasty"}.get(name)
    env = dict(os.environ)
    if directory is None:
        env.update(LD_PRELOAD=preload, CAPSTAN_TIMEOUT_MS="300000" if name == "killed" else "4000")
    program = subprocess.Popen([sys.executable, "-c", PROGRAM.format(call=CALLS.get(name, WRITE)),
                                f"{directory or '/capstan'}/{name}"],
                               env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert program.stdout is not None
    assert program.stdout.readline() == b"\n", f"{name} has not started"
    return program


def main(work: str, preload: str, *names: str) -> None:
    programs = {name: start(work, preload, name) for name in names}
    Path(work, "opened").touch()
    while not Path(work, "pulled").exists():
        time.sleep(0.05)
    for program in programs.values():
        assert program.stdin is not None
        program.stdin.close()
    time.sleep(1)
    for name, program in programs.items():
        if name.startswith("killed"):
            program.kill()
    for name, program in programs.items():
        assert program.wait() <= 0, f"{name}: a call has succeeded without a cable"


main(*sys.argv[1:])
