# SPDX-License-Identifier: BSD-3-Clause
"""What check_*.py share."""
from __future__ import annotations

import contextlib
import gc
import inspect
import multiprocessing
import multiprocessing.connection
import os
import subprocess
import sys
import tempfile
import traceback
import warnings
from typing import Any, Callable, Iterator

import torch.distributed as dist


def command(*words: str) -> None:
    subprocess.run(["capstan", *words], check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def raises(text: str) -> Iterator[None]:
    try:
        yield
    except BaseException as error:  # PyTorch's is no Exception
        assert text in str(error) and not isinstance(error, AssertionError), repr(error)
    else:
        raise AssertionError(f"no error says {text!r}")


@contextlib.contextmanager
def warns(text: str) -> Iterator[None]:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        yield
    said = [str(warning.message) for warning in caught]
    assert any(text in one for one in said), (text, said)


@contextlib.contextmanager
def without(owner: Any, name: str) -> Iterator[None]:
    value = inspect.getattr_static(owner, name)
    delattr(owner, name)
    try:
        yield
    finally:
        setattr(owner, name, value)


@contextlib.contextmanager
def variables(**values: Any) -> Iterator[None]:
    os.environ.update({name: str(value) for name, value in values.items()})
    try:
        yield
    finally:
        for name in values:
            os.environ.pop(name, None)  # Lightning removes some itself


def _rank(rank: int, size: int, store: str, call: Callable[[int], None]) -> None:
    with variables(RANK=rank, LOCAL_RANK=rank, WORLD_SIZE=size, LOCAL_WORLD_SIZE=size,
                   MASTER_ADDR="127.0.0.1"):
        dist.init_process_group("gloo", "file://" + store, rank=rank, world_size=size)
        call(rank)
        dist.barrier()


def on_ranks(size: int, call: Callable[[int], None], status: int = 0) -> None:
    """call(rank) in forked ranks. The first that fails ends all, as under torchrun."""
    store = tempfile.mkdtemp(dir=".") + "/store"
    ranks = [multiprocessing.get_context("fork").Process(
        target=_rank, args=(rank, size, os.path.abspath(store), call)) for rank in range(size)]
    for rank in ranks:
        rank.start()
    while not any(rank.exitcode for rank in ranks) and \
            (running := [rank.sentinel for rank in ranks if rank.exitcode is None]):
        multiprocessing.connection.wait(running)
    for rank in ranks:
        rank.kill()
        rank.join()
    codes = [rank.exitcode for rank in ranks]
    assert status in codes if status else not any(codes), codes


def gathered(value: Any) -> list[Any]:
    values = [None] * dist.get_world_size()
    dist.all_gather_object(values, value)
    return values


def run_checks(*modules: Any) -> None:
    """Run their test functions, or those that the command line names, and exit."""
    failed = []
    gc.freeze()
    for module in modules:
        for name, check in list(vars(module).items()):
            if name.startswith("test_") and name in (sys.argv[1:] or [name]):
                try:
                    check()
                    print(f"ok: {name}", flush=True)
                except BaseException:  # PyTorch's is no Exception
                    traceback.print_exc()
                    failed.append(name)
                gc.collect()  # else children that are forked would collect DataLoaders
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)
