# SPDX-License-Identifier: BSD-3-Clause
"""Ranks share the writing of replicated tensors.

    replicas.py model SEED   threads stand for ranks on random nodes; NumPy's slices are the oracle
    replicas.py links WAY    on four hosts, by MPI-IO (mpi) or without MPI (gloo)
"""
from __future__ import annotations

import concurrent.futures
import os
import pickle
import random
import sys
import threading
from typing import Any

import numpy

import capstan
from capstan import _commits, _per_rank, _replicas, checkpoint
from capstan._group import Group


class Rank(Group):
    def __init__(self, rank: int, nodes: list[int], barrier: Any, values: list[bytes]):
        self.rank, self.size = rank, len(nodes)
        self._nodes, self._barrier, self._values = nodes, barrier, values

    def allgather(self, value: Any) -> list[Any]:
        self._values[self.rank] = pickle.dumps(value)
        self._barrier.wait()
        values = list(map(pickle.loads, self._values))
        self._barrier.wait()
        return values

    def nodes(self) -> list[int]:
        return self._nodes


def plan(nodes: list[int], states: list[dict[str, Any]], path: str) -> list[Any]:
    """What each rank writes."""
    barrier, values = threading.Barrier(len(nodes), timeout=240), [b""] * len(nodes)

    def run(rank: int) -> Any:
        group, given = Rank(rank, nodes, barrier, values), checkpoint._pack(states[rank])[1]
        table = _commits.Table(group, path.format(rank), given,
                               _per_rank.compare(group, given).holders)
        table.take()
        return table.mine

    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(run, range(len(nodes))))


def draw_tensor(rng: random.Random) -> numpy.ndarray:
    shape = [rng.choice([0, 1, 2, 3, 5, 9, 14]) for _ in range(rng.randint(0, 3))]
    return numpy.random.default_rng(rng.getrandbits(32)).integers(
        1, 100, shape, rng.choice(["u1", "i2", "i8"])).T


def scatter(rng: random.Random, name: str, tensor: Any, states: list[dict[str, Any]]) -> None:
    """Give a tensor, or halves of it, to some ranks. The first has the right values. Halves
    always have them, since a save refuses parts that differ."""
    ranks = sorted(rng.sample(range(len(states)), rng.randint(1, len(states))))
    halves = 2 if tensor.ndim and len(tensor) > 1 and len(ranks) > 1 and rng.randrange(2) else 1
    for i, rank in enumerate(ranks):
        value = tensor if i == 0 or halves == 2 or rng.randrange(3) else numpy.zeros_like(tensor)
        if halves == 2:
            begin, end = (len(value) * (i % 2 + j) // 2 for j in (0, 1))
            value = capstan.Part(value[begin:end], begin, len(value))
        states[rank][name] = value


def check_written(wanted: dict[str, Any], planned: list[Any]) -> None:
    counts = {name: numpy.zeros(tensor.shape, int) for name, tensor in wanted.items()}
    for name, part in sum(planned, []):
        index = tuple(slice(at, at + n) for at, n in zip(part.start, part.lengths))
        assert part.data.flags.c_contiguous and numpy.array_equal(part.data, wanted[name][index])
        counts[name][index] += 1
    assert all((count == 1).all() for count in counts.values())


def check_model(rng: random.Random) -> None:
    nodes = [rng.randrange(4) for _ in range(rng.choice([1, 2, 4, 7]))]
    wanted = {f"t{i}": draw_tensor(rng) for i in range(rng.randint(1, 8))}
    states: list[dict[str, Any]] = [{} for _ in nodes]
    for name, tensor in wanted.items():
        scatter(rng, name, tensor, states)
    _replicas.SHARE_MIN = rng.choice([1, 30, 1000])
    check_written(wanted, plan(nodes, states, "capstan:/file"))

    _replicas.SHARE_MIN = 1
    states = [dict(rng.sample(list(wanted.items()), len(wanted))) for _ in nodes]
    planned, loads = plan(nodes, states, "capstan:/file"), dict.fromkeys(nodes, 0)
    check_written(wanted, planned)
    for node, mine in zip(nodes, planned):
        loads[node] += sum(part.data.nbytes for _, part in mine)
    assert max(loads.values()) <= sum(loads.values()) / len(loads) + 8, loads
    check_written(wanted, plan(nodes, states, rng.choice(["/local", "capstan:/{}"]))[:1])


def link_bytes() -> numpy.ndarray:
    with open("/proc/net/dev") as lines:
        words = next(line for line in lines if "eth0:" in line).split(":")[1].split()
    return numpy.array([int(words[0]), int(words[8])])


def count_steps() -> list[int]:
    """Make MPI's steps small, and list this rank's bytes in each."""
    from capstan import _mpi_file

    steps, move = [], _mpi_file._move_step
    _mpi_file.WINDOW, _mpi_file.STEP = 1 << 20, 4 << 20
    _mpi_file._move_step = lambda file, runs, *rest: (steps.append(runs.size.sum()),
                                                      move(file, runs, *rest))
    return steps


def check_links(way: str) -> None:
    rank, steps = int(os.environ["OMPI_COMM_WORLD_RANK" if way == "mpi" else "RANK"]), []
    rng = numpy.random.default_rng(1)
    state = {f"w{i}": rng.random(shape, "f4")
             for i, shape in enumerate([(3, 1001, 2003), *[(301, 333)] * 20, ()])}
    size, path = sum(tensor.nbytes for tensor in state.values()), f"capstan:///{way}"
    given: dict[str, Any] = dict(state)
    if way == "mpi":
        steps = count_steps()
    else:
        import torch.distributed

        torch.distributed.init_process_group("gloo")
        given = {name: torch.from_numpy(tensor).requires_grad_() for name, tensor in state.items()}
    for per_rank in None, True:
        steps.clear()
        before = link_bytes()
        capstan.save_checkpoint(path, {**given, "own": numpy.full(3, rank * bool(per_rank))},
                                per_rank=per_rank, wait=False).wait()
        most = max(link_bytes() - before) / size
        print(f"{way}, rank {rank}: {most:.2f} of the bytes on its link", flush=True)
        assert 0.1 < most <= 0.3
        assert way != "mpi" or steps[0] > 0 and len(steps) <= 3, "ranks write one after the other"
    loaded, _ = capstan.load_checkpoint(path)
    assert list(loaded["own"]) == [rank] * 3
    assert all(numpy.array_equal(loaded[name], state[name]) for name in state)
    if way != "mpi":
        torch.distributed.barrier()


if sys.argv[1] == "links":
    check_links(sys.argv[2])
else:
    for seed in range(int(sys.argv[2]), int(sys.argv[2]) + 100):
        print("seed", seed, flush=True)
        check_model(random.Random(seed))
