# SPDX-License-Identifier: BSD-3-Clause
"""What check_*.py share."""
from __future__ import annotations

import contextlib
import inspect
import multiprocessing
import multiprocessing.connection
import os
import subprocess
import tempfile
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
            del os.environ[name]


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
