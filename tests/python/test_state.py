# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints of nested dictionaries, and parts of weights, with 1, 2, 4 and 7 ranks:

    test_state.py check FILES WEIGHTS    FILES: a prefix; WEIGHTS of test_weights.py
    test_state.py die FILES              a rank is killed while all of them write

Run by test_tensors.sh with 7 ranks; fewer are some of those.
"""
import errno
import math
import os
import signal
import sys

import numpy
from mpi4py import MPI

import capstan
from capstan import _commits, _mpi_file
from test_weights import LARGE

files = sys.argv[2]
world = MPI.COMM_WORLD
GRID = numpy.arange(50 * 60 * 3, dtype="<i4").reshape(50, 60, 3)


def state(n, step):
    """As an optimizer's, whose keys are numbers."""
    return {"model": {"fc.weight": numpy.full((n, 5), step, "<f4"), "none": None},
            "optimizer": {"state": {0: {"step": numpy.array(step), "avg": GRID * step},
                                    1: {}},
                          "param_groups": [{"lr": 0.1, "betas": (0.9, 0.999),
                                            "params": [0, 1], "name": "x", "on": True}]},
            "least": -math.inf, "epoch": step, "raw": b"\0\xff"}


def same(a, b):
    if isinstance(a, numpy.ndarray):
        return a.dtype == b.dtype and numpy.array_equal(a, b)
    if isinstance(a, dict):
        return list(a) == list(b) and all(same(a[key], b[key]) for key in a)
    if isinstance(a, (list, tuple)):
        return type(a) is type(b) and len(a) == len(b) and all(map(same, a, b))
    return type(a) is type(b) and a == b


def load(comm):
    return capstan.load_checkpoint(files + "state", comm)[0]


def refuses(code, text, comm, call):
    try:
        call()
    except capstan.Error as error:
        assert error.code == code and text in str(error), error
        assert set(comm.allgather(str(error))) == {str(error)}
        return
    raise AssertionError(f"no error {code}")


def check_state(comm):
    save = capstan.save_checkpoint
    save(files + "state", state(comm.size, 1), comm)
    assert same(load(comm), state(comm.size, 1))
    # Written behind the caller's back: what he changes meanwhile is not in it.
    given = state(comm.size, 2)
    saving = save(files + "state", {**given, f"own{comm.rank}": comm.rank}, comm,
                  wait=False)
    given["optimizer"]["state"][0]["avg"][:] = 0
    generation = saving.wait()
    assert saving.done() and saving.wait() == generation
    found = load(comm)
    assert [found[f"own{i}"] for i in range(comm.size)] == list(range(comm.size))
    assert same(found, {**state(comm.size, 2), f"own{comm.rank}": comm.rank})
    found, _ = capstan.load_checkpoint(files + "state", comm, rows={
        "optimizer.state.0.avg": (comm.rank, comm.rank + 2)},
        names=["epoch", "optimizer.state.0.avg"])
    assert found["epoch"] == 2 and numpy.array_equal(
        found["optimizer.state.0.avg"], 2 * GRID[comm.rank:comm.rank + 2])


def check_failures(comm):
    save, given = capstan.save_checkpoint, state(comm.size, 3)
    refuses(-errno.EINVAL, "model.f: function", comm, lambda: save(
        files + "state", {"model": {"f": refuses}}, comm))
    refuses(-errno.ENOENT, "nowhere", comm, save(
        files + "nowhere/state", given, comm, wait=False).wait)
    refuses(-errno.ENOENT, "no tensor x", comm, lambda: capstan.load_checkpoint(
        files + "state", comm, names=["x"]))
    # All is written but the record that counts.
    commit, _commits.Writing.commit = _commits.Writing.commit, lambda *_: 0
    save(files + "state", given, comm)
    _commits.Writing.commit = commit
    assert load(comm)["epoch"] == 2


def columns(comm):
    def shard(name, shape):
        if name == "layer.6/weight":
            return None
        return (slice(None), slice(comm.rank, comm.rank + 3)) if name[6] != "0" else ...

    return shard


def check_weights(comm, path):
    first, last = (1000 * (comm.rank + i) // comm.size for i in (0, 1))
    rows = capstan.load_safetensors(path + "/large", comm, bits=True, shard="rows")
    parts = capstan.load_safetensors(path + "/large", comm, shard=columns(comm))
    assert sorted(parts) == sorted(LARGE)[:-1]
    for name, i in LARGE.items():
        assert rows[name].shape == (last - first, 100) and (rows[name] == i).all()
        if i < 6:
            assert parts[name].shape == (1000, 3 if i > 0 else 100)
            assert parts[name].dtype == numpy.float32
    refuses(-errno.EINVAL, "not slices", comm, lambda: capstan.load_safetensors(
        path + "/large", comm, shard=lambda *_: 3 if comm.rank == 0 else ...))
    # What the ranks of a node share is each one's own as soon as it changes.
    found = capstan.load_safetensors(path + "/large", comm, bits=True,
                                     share=comm.size != 2)
    found["layer.3/weight"][:] += comm.rank
    comm.Barrier()
    for name, i in LARGE.items():
        assert (found[name] == i + (comm.rank if i == 3 else 0)).all(), name


def check(path):
    for n in 1, 2, 4, 7:
        comm = world.Split(world.rank < n, world.rank)
        if world.rank < n:
            check_state(comm)
            check_weights(comm, path)
        comm.Free()
        assert load(world)["model"]["fc.weight"].shape == (n, 5)
    check_failures(world)
    print("ok")


def die():
    capstan.save_checkpoint(files + "killed", state(7, 1))
    _mpi_file.WINDOW = _mpi_file.STEP = 4096
    move = _mpi_file._move_step

    def move_or_die(*arguments):
        if world.rank == 0 and arguments[1].at[0] > 30000:
            os.kill(os.getpid(), signal.SIGKILL)
        move(*arguments)

    _mpi_file._move_step = move_or_die
    capstan.save_checkpoint(files + "killed", state(7, 2))


if __name__ == "__main__":
    if sys.argv[1] == "check":
        check(sys.argv[3])
    else:
        die()
