# SPDX-License-Identifier: BSD-3-Clause
"""Loaders beside a second party that publishes versions of a dataset. Each word of a sample is
its version.

    test_versions.py mpi SEED       under mpirun
    test_versions.py torch SEED     starts its own ranks
"""
from __future__ import annotations

import contextlib
import errno
import multiprocessing
import os
import random
import subprocess
import sys
import warnings
from typing import Any, Callable, Iterator
from unittest import mock

import numpy

import capstan

SHARDS = ["a", "b", "c", "d", "e", "f"]
ALL = [*SHARDS, "index"]
WORDS = 1024  # of a shard; the index is then large enough to be shared
OPTIONS: Any = {"batch": 256, "shuffle": "none", "tail": "drop"}


def run(*words: str) -> None:
    subprocess.run([os.environ["top_builddir"] + "/src/tools/capstan", *words], check=True,
                   stdout=subprocess.DEVNULL)


def publish(path: str, version: int, names: list[str] = ALL, words: int = WORDS) -> None:
    os.makedirs("next", exist_ok=True)
    for name in SHARDS:
        numpy.full(words, version, "u4").tofile(f"next/{name}")
    run("index", "--type", "u4", "next")
    if path.startswith("capstan:"):
        run("mkdir", "-p", path, "/next")
        run("put", *(f"next/{name}" for name in names), "/next")
        run("mv", *(f"/next/{name}" for name in names), path)
        return
    os.makedirs(path, exist_ok=True)
    for name in names:
        os.replace(f"next/{name}", f"{path}/{name}")


def version_of(sample: capstan.Sample) -> int:
    return int(sample.value)


def versions(batches: Any) -> set[int]:
    return {version_of(sample) for batch in batches for sample in batch}


@contextlib.contextmanager
def raises(code: int) -> Iterator[None]:
    try:
        yield
    except capstan.Error as error:
        assert error.code == -code, error
    else:
        raise AssertionError(f"no {errno.errorcode[code]}")


@contextlib.contextmanager
def says(text: str) -> Iterator[None]:
    """As raises(), for a worker's error, which changes its type."""
    try:
        yield
    except Exception as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no error that says {text}")


@contextlib.contextmanager
def warns(text: str) -> Iterator[None]:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        yield
    assert sum(text in str(warning.message) for warning in caught) == 1, caught


def check_kept(draw: random.Random, once: Callable[..., None]) -> None:
    """Whatever happens to the names at whichever step, a loader gives the version of its open."""
    for path in "capstan:/kept", os.path.abspath("kept"):
        for check in True, False:
            once(publish, path, 1)
            with capstan.Dataset(path, check=check, depth=1, **OPTIONS) as data:
                seen = versions(next(data) for _ in range(draw.randrange(4)))
                once(publish, path, 2, draw.sample(ALL, draw.randint(3, len(ALL))))
                gone = f"{path}/{draw.choice(ALL)}"
                once(*((run, "rm") if path.startswith("capstan:") else (os.remove,)), gone)
                assert seen | versions(data) == {1}, (path, check)


def check_changed(once: Callable[..., None]) -> None:
    """A shard is not that of its index. The caller looks for the warning."""
    once(publish, "capstan:/changed", 1)
    once(publish, "capstan:/changed", 2, ["c", "e"])
    with raises(errno.EBADMSG), capstan.Dataset("capstan:/changed", **OPTIONS) as data:
        versions(data)
    with capstan.Dataset("capstan:/changed", check=False, **OPTIONS) as data:
        assert versions(data) == {1, 2}


def with_mpi(draw: random.Random) -> None:
    from mpi4py import MPI

    world = MPI.COMM_WORLD

    def once(call: Callable[..., None], *arguments: Any) -> None:
        world.Barrier()
        if world.rank == 0:
            call(*arguments)
        world.Barrier()
    check_kept(draw, once)
    check_changed(once)
    if world.size > 1:
        once(publish, "node0/copy", 1)
        once(publish, "node1/copy", 2)
        os.chdir(f"node{world.rank % 2}")
        hints = MPI.Info.Create()
        hints.Set("romio_cb_read", "disable")
        with raises(errno.ESTALE):
            capstan.Dataset("copy", info=hints, **OPTIONS)


def check_without_store() -> None:
    publish("capstan:/watched", 1)
    with mock.patch.dict(os.environ, RANK="0", WORLD_SIZE="2"), raises(errno.ESTALE), \
            capstan.Dataset("capstan:/watched", **OPTIONS) as data:
        publish("capstan:/watched", 2)
        for batch in data:
            assert versions([batch]) == {1}


def expect_first(*datasets: Any) -> None:
    for samples in datasets:
        assert {int(item[0][0]) for item in samples.get(range(len(samples)))} == {1}


def check_children() -> None:
    """Workers take the version of their parent, from a shared index and from a small one."""
    from capstan import _alone

    opened = []
    for words in WORDS, 4:
        publish("capstan:/parent", 1, words=words)
        opened.append(_alone.Samples("capstan:/parent"))
    publish("capstan:/parent", 2)
    for method in "fork", "spawn":
        context: Any = multiprocessing.get_context(method)
        child = context.Process(target=expect_first, args=opened)
        child.start()
        child.join()
        assert child.exitcode == 0, method


def iterables(path: str, **options: Any) -> list[Any]:
    options.update(OPTIONS, transform=version_of)
    return [capstan.torch.IterableDataset(path, **options),
            capstan.torch.Mixture({path: 1}, epoch=1, **options)]


def check_replaced_after_plan() -> None:
    for data in iterables("capstan:/planned"):
        def plan_and_publish(*arguments: Any, plan: Any = data._next_span) -> Any:
            span = plan(*arguments)
            publish("capstan:/planned", 2)
            return span
        publish("capstan:/planned", 1)
        data._next_span = plan_and_publish
        with raises(errno.ESTALE):
            next(iter(data))


def first_item(data: Any, start: str | None = None) -> int:
    """Read in this process, or in workers that are started in this way."""
    import torch.utils.data

    items = iter(torch.utils.data.DataLoader(data, batch_size=None, sampler=[0],
                                             num_workers=1 if start else 0,
                                             multiprocessing_context=start))
    try:
        return next(items)
    finally:
        list(items)  # ends the worker, so that no later fork inherits a live iterator


def check_map_without_store() -> None:
    """Only one of several ranks minds a replaced index, also after its first read."""
    from capstan import _versions

    for size, comm, start in ("1", None, None), ("2", "self", None), ("2", None, None), \
            ("2", None, "fork"):
        with mock.patch.dict(os.environ, RANK="0", WORLD_SIZE=size), \
                mock.patch.object(_versions, "time") as clock:
            clock.time.return_value = 1000.0
            publish("capstan:/map", 1)
            data = capstan.torch.Dataset("capstan:/map", version_of, comm=comm)
            assert first_item(data, start) == 1
            publish("capstan:/map", 2)
            clock.time.return_value += 60
            with says("was replaced") if (size, comm) == ("2", None) else contextlib.nullcontext():
                assert first_item(data, start) == 1


def as_late_rank(rank: int) -> None:
    """The datasets are opened and read before the process group exists. Hosts differ in one."""
    import torch.distributed as dist

    os.chdir(f"host{rank}")
    same, other, own = (capstan.torch.Dataset(path, version_of, comm=comm) for path, comm in (
        ("capstan:/map", None), ("copy", None), ("copy", "self")))
    assert other[0] == rank + 1
    dist.init_process_group("gloo", "tcp://127.0.0.1:29501", rank=rank, world_size=2)
    if rank == 1:
        dist.barrier()
    for start in "fork", "fork", "spawn" if rank == 1 else None, None:
        with says("another version") if rank == 1 else contextlib.nullcontext():
            first_item(other, start)
    assert first_item(same, "fork") == same[0] == 2 and own[0] == rank + 1
    if rank == 0:
        dist.barrier()
    dist.barrier()


def as_rank(rank: int) -> None:
    """Rank 0 begins with version 1, and rank 1 with version 2."""
    import torch.distributed as dist

    dist.init_process_group("gloo", "tcp://127.0.0.1:29500", rank=rank, world_size=2)
    if rank == 1:
        dist.barrier()
    publish("capstan:/ranks", rank + 1)
    publish("capstan:/workers", rank + 1)
    for data in iterables("capstan:/ranks") + iterables("capstan:/workers", workers=2):
        try:
            assert set(next(iter(data)).tolist()) == {1}
        except Exception as error:  # a worker's error changes its type
            assert rank == 1 and "another version" in str(error), error
    capstan.torch.Dataset("capstan:/ranks", comm="self")
    with raises(errno.ESTALE) if rank == 1 else contextlib.nullcontext():
        capstan.torch.Dataset("capstan:/ranks")
    if rank == 0:
        dist.barrier()
    dist.barrier()
    for data in iterables("capstan:/ranks"):  # all have the new one now
        assert set(next(iter(data)).tolist()) == {2}
    capstan.torch.Dataset("capstan:/ranks")
    dist.barrier()


def with_torch(draw: random.Random) -> None:
    def once(call: Callable[..., None], *arguments: Any) -> None:
        call(*arguments)
    check_kept(draw, once)
    with warns("may now mix versions"):
        check_changed(once)
    check_without_store()
    check_children()
    import capstan.torch  # noqa: F401
    import torch.multiprocessing

    check_replaced_after_plan()
    check_map_without_store()
    publish("host0/copy", 1)
    publish("host1/copy", 2)
    for program in as_rank, as_late_rank:
        torch.multiprocessing.start_processes(program, nprocs=2, start_method="fork")


if __name__ == "__main__":
    warnings.simplefilter("error", RuntimeWarning)
    {"mpi": with_mpi, "torch": with_torch}[sys.argv[1]](random.Random(sys.argv[2]))
