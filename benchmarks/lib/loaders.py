# SPDX-License-Identifier: BSD-3-Clause
"""A first epoch and a resume by one of loader_kinds.py, for the script `loaders`.

    loaders.py LOADER MOUNT

It takes commands from its input, since the imports take seconds, and prints "done" after each:

    write     make the datasets, and print the loader's version
    choose    try its settings, and keep each job's fastest
    read      print the figures with those
    end       exit

Each epoch and each resume has a new process, forked after the imports, and empty caches. Times
begin before the dataset is opened. An epoch must have each sample once, and a resume must begin
with samples that were still to come.
"""
import atexit
import functools
import gc
import importlib
import importlib.metadata
import io
import logging
import multiprocessing
import os
import pathlib
import shutil
import sys
import time
import warnings
from typing import Any, Callable

import numpy
import torch
from PIL import Image

from loader_kinds import BATCH, CACHE, LOADERS, TOKENS, Decode

SHRINK = int(os.environ.get("SHRINK", 1))
COUNTS = {"pictures": 2048 // SHRINK, "tokens": 16384 // SHRINK}
TEXT = numpy.random.default_rng(1).integers(0, 100_000, 1 << 16, "i4")


@functools.cache
def jpeg(number: int) -> bytes:
    """About 110 KB and 500 by 375 pixels, as is usual in ImageNet."""
    pixels = numpy.random.default_rng(number).integers(0, 256, (375, 500, 3), "u1")
    Image.fromarray(pixels).save(file := io.BytesIO(), "JPEG", quality=66 + number)
    return file.getvalue()


def picture(number: int) -> dict[str, Any]:
    return {"jpg": jpeg(number % 16), "cls": number}


def tokens(number: int) -> numpy.ndarray:
    return numpy.insert(TEXT[number:][:TOKENS - 1], 0, number)


def decode(data: Any) -> torch.Tensor:
    return torch.from_numpy(numpy.array(Image.open(io.BytesIO(data)).crop((0, 0, 224, 224))))


JOBS: dict[str, tuple[str, Decode]] = {
    "decoded": ("pictures", decode), "encoded": ("pictures", bytes), "tokens": ("tokens", None)}


def numbers_of(batch: Any) -> list[int]:
    return (batch[:, 0] if torch.is_tensor(batch) else batch[1]).tolist()


def check(job: str, batch: Any) -> None:
    convert = JOBS[job][1]
    for number, got in zip(numbers_of(batch), batch[0] if convert else batch):
        wanted = convert(picture(number)["jpg"]) if convert else tokens(number)
        assert numpy.array_equal(got, wanted), "wrong bytes"


def link_bytes() -> int:
    with open("/proc/net/dev") as file:
        counts = next(line for line in file if "eth0:" in line).split(":")[1].split()
    return int(counts[0]) + int(counts[8])


def epoch(job: str, setting: str) -> tuple[dict[str, float], Any, list[int]]:
    """The figures, a state from near the middle but within a shard, and the samples after it."""
    name, convert = JOBS[job]
    count, seen, times = COUNTS[name], [], []
    stop = count // BATCH * 7 // 16
    before, start = link_bytes(), time.monotonic()
    loader.open(f"{mount}/{name}", convert, setting)
    for batch in loader.batches:
        seen += numbers_of(batch)
        times.append(time.monotonic() - start)
        if len(times) == stop:
            state = loader.state(stop)
    moved = link_bytes() - before
    assert seen != sorted(seen) == list(range(count)), "no shuffled epoch"
    check(job, batch)
    used = sum(len(picture(number)["jpg"]) if convert else 4 * TOKENS for number in seen)
    assert moved >= used, "a cache was not empty"
    return ({"": count / times[-1], ":first-batch": times[0], ":moved/used": moved / used},
            state, seen[stop * BATCH:])


def resume(job: str, setting: str, state: Any, rest: list[int]) -> float:
    name, convert = JOBS[job]
    start = time.monotonic()
    loader.open(f"{mount}/{name}", convert, setting)
    batch = next(batches := loader.resume(state))
    seconds = time.monotonic() - start
    del batches  # Ending its workers is not timed.
    assert set(numbers_of(batch)) <= set(rest), "samples come twice"
    check(job, batch)
    return seconds


def afresh(function: Callable[..., Any], *arguments: Any) -> Any:
    """Call it in a new process, with empty caches."""
    def child() -> None:
        atexit._clear()
        sender.send(function(*arguments))
        # Streaming frees its shared memory at exit, and then its threads log their failure.
        logging.disable()
        atexit._run_exitfuncs()

    for path in filter(pathlib.Path.is_file, pathlib.Path(mount).glob("[!.]*/*")):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    receiver, sender = multiprocessing.Pipe(False)
    CACHE.mkdir()
    process = multiprocessing.Process(target=child)
    process.start()
    sender.close()
    result = receiver.recv()
    process.join()
    shutil.rmtree(CACHE)
    return result


def write() -> None:
    for name, make in ("pictures", picture), ("tokens", tokens):
        afresh(loader.write, f"{mount}/{name}", make, COUNTS[name])
    print("With", loader.package, importlib.metadata.version(loader.package), file=figures)


def choose() -> None:
    for job in os.environ.get("JOBS", "").split() or JOBS:
        rates = {setting: round(afresh(epoch, job, setting)[0][""]) for setting in loader.settings
                 if job != "decoded" or not setting.startswith("inline")}
        print(job, rates, flush=True)
        choices[job] = max(rates, key=rates.__getitem__)


def read() -> None:
    for job, setting in choices.items():
        found, state, rest = afresh(epoch, job, setting)
        found[":resume"] = afresh(resume, job, setting, state, rest)
        for name, figure in found.items():
            print(f"{job}{name} {figure:.5f} {setting}", file=figures)


if __name__ == "__main__":
    system, mount = sys.argv[1:]
    choices: dict[str, str] = {}
    figures = open(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # Loaders print too.
    loader = LOADERS[system]()
    importlib.import_module(loader.module)
    warnings.filterwarnings("ignore", "The given .* is not writable")
    multiprocessing.set_start_method("fork", force=True)
    for first in range(16):  # The first calls import modules.
        decode(jpeg(first))
    list(torch.utils.data.DataLoader(torch.utils.data.TensorDataset(torch.zeros(1))))
    gc.freeze()
    for command in iter(input, "end"):
        {"write": write, "choose": choose, "read": read}[command]()
        print("done", file=figures)
    os._exit(0)  # Unloading PyTorch takes seconds.
