# SPDX-License-Identifier: BSD-3-Clause
"""export_model.py CAPSTAN FAULTS.SO STYLE SEED [OPTION...]: a program saves beside sync --watch.

It runs with the preload library. Its repository (repository_preload.c) is so slow that each
export lasts three saves; then it is full, and then the watcher is killed at a rename. The
repository must advance all the same, and each checkpoint that it shows must be whole.
"""
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Callable

import capstan
import numpy

program, library, style, seed, *options = sys.argv[1:]
rng = random.Random(seed + style)
SIZE = rng.randrange(600_000, 2_400_000)
run, repository, faults = Path("/capstan", style), Path(style), Path(style + ".faults").absolute()
report, log = faults / "report", faults / "log"
saved = 0


def weights(step: int) -> bytes:
    return step.to_bytes(4, "little") * (SIZE // 4)


def step_of(data: bytes) -> int:
    step = int.from_bytes(data[:4], "little")
    assert step > 0 and data == weights(step), f"step {step} is torn"
    return step


def save() -> None:
    global saved
    saved += 1
    data = weights(saved)
    if style == "commits":
        capstan.save_checkpoint(f"capstan:/{style}/state", {"w": numpy.frombuffer(data, "u1")},
                                meta=saved, comm="self")
    elif style == "renamed":
        Path("/capstan/next").write_bytes(data)
        os.rename("/capstan/next", run / "last.ckpt")
    elif style == "rewritten":
        (run / "last.ckpt").write_bytes(data)
    else:
        folder = run / (f"step-{saved}" if style == "rotated" else "last")
        folder.mkdir(exist_ok=True)
        (folder / ".metadata").unlink(missing_ok=True)
        for name in "ab":
            (folder / name).write_bytes(data)
        Path(f"/capstan/{style}.marker").write_text(str(saved))
        os.rename(f"/capstan/{style}.marker", folder / ".metadata")
    if style == "rotated":
        (run / "latest").write_text(folder.name)
        if saved > 1:
            os.rename(run / f"step-{saved - 1}", "/capstan/old")
            shutil.rmtree("/capstan/old")


def newest(top: Path) -> int:
    """Check all checkpoints of a tree at rest. Return the step that a program would load."""
    if style == "commits":
        name = str(top / "state").replace("/capstan/", "capstan:/")
        state, step = capstan.load_checkpoint(name, comm="self")
        assert step_of(state["w"].tobytes()) == step
        return step
    if style in ("renamed", "rewritten"):
        return step_of((top / "last.ckpt").read_bytes())
    for marker in top.glob("[!.]*/.metadata"):
        for name in "ab":
            assert step_of((marker.parent / name).read_bytes()) == int(marker.read_text()), marker
    folder = (top / "latest").read_text() if style == "rotated" else "last"
    return int((top / folder / ".metadata").read_text())


def sync(*words: str, preload: str = "") -> None:
    with log.open("a") as out:
        subprocess.run([program, "sync", *words], stdout=out, stderr=out, check=True,
                       env={**os.environ, "LD_PRELOAD": preload, "FAULTS": str(faults)})


def has_exported(before: int) -> bool:
    if style == "rotated":
        return (repository / "latest").read_text() != f"step-{before}"
    lines = [json.loads(line) for line in report.read_text().split("\n")[:-1]]
    return any(line["complete"] and line["bytes"] > SIZE / 2 for line in lines)


def has_ended(pid: int) -> bool:
    try:
        return all(") Z" in (task / "stat").read_text()
                   for task in Path(f"/proc/{pid}/task").iterdir())
    except OSError:
        return not Path(f"/proc/{pid}").exists()


def until(is_done: Callable[[], bool], act: Callable[[], None] = lambda: None) -> None:
    deadline = time.monotonic() + 200
    while not is_done():
        assert time.monotonic() < deadline, "the export gets nowhere"
        act()
        time.sleep(0.1)


def outrun() -> None:
    if (faults / "waiting").exists():
        for _ in range(3):
            save()
        (faults / "waiting").unlink()


def never_rest() -> None:
    save()
    time.sleep(rng.uniform(0.5, 1))


def episode(fault: str, before: int) -> int:
    """Export under a fault, kill the watcher, and return the step that the next job finds."""
    print(f"{style}: {fault}, from step {before}", flush=True)
    renames = {"rotated": 8, "shards": 8}.get(style, 4)
    is_deleting = bool(rng.randrange(2))
    report.write_text("")
    sync("--watch", "--interval=1000", "--report", str(report), *options,
         *["--delete"] * is_deleting, f"capstan:/{style}", style, preload=library)
    pid = int(re.findall(r"process (\d+) exports", log.read_text())[-1])
    try:
        (faults / fault).write_bytes(bytes(rng.randrange(renames)))
        save()
        if fault == "full":
            until(lambda: '"complete": false' in report.read_text())
        elif fault == "kill":
            until(lambda: has_ended(pid))
        else:
            until(lambda: has_exported(before), outrun if fault == "slow" else never_rest)
    finally:
        if not has_ended(pid):
            os.kill(pid, signal.SIGKILL)
    until(lambda: has_ended(pid))
    (faults / fault).unlink(missing_ok=True)
    sync(style, f"capstan:/{style}.{fault}")
    step = newest(Path(f"/capstan/{style}.{fault}"))
    assert step == newest(repository)
    assert step >= before + (fault in ("slow", "restless")), (step, before)
    return step


def main() -> None:
    run.mkdir()
    faults.mkdir()
    save()
    sync(f"capstan:/{style}", style)
    if style == "commits":
        whole = (run / "state").read_bytes()
        (run / "state").write_bytes(bytes(8192) + weights(1))  # a first save that was killed
        assert subprocess.run([program, "sync", f"capstan:/{style}", style]).returncode == 1
        assert newest(repository) == saved
        (run / "state").write_bytes(whole)
        sync(f"capstan:/{style}", style)
    # A file that is written anew in place is known to be whole only when it rests.
    kinds = ["slow", "full", "kill"] + ["restless"] * (style not in ("rewritten", "shards"))
    step = saved
    for fault in rng.sample(kinds, len(kinds)):
        step = episode(fault, step)
    save()
    sync("--report", str(report), f"capstan:/{style}", style)
    assert newest(repository) == saved
    line = json.loads(report.read_text().splitlines()[-1])
    names = {"commits": "state", "rotated": f"step-{saved}", "shards": "last"}
    assert line["last"] and line["checkpoint"] == names.get(style, "last.ckpt"), line
    assert not list(repository.rglob(".capstan-stage-*")), "staged files stay"
    sync("--verify", "--report", str(report), f"capstan:/{style}", style)
    assert json.loads(report.read_text().splitlines()[-1])["files"] == 0
    if style == "commits":
        data = (repository / "state").read_bytes()
        assert line["bytes"] < SIZE + 20000 and weights(saved - 1)[:64] not in data


main()
