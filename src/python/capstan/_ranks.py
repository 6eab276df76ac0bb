# SPDX-License-Identifier: BSD-3-Clause
"""Which rank of how many this process is.

A communicator that the caller gives says it; else an initialised torch.distributed; else
the launcher. Two that disagree are an error: either could be meant, and the wrong one
trains on wrong data. Of launchers that start each other the inner one counts.
"""
from __future__ import annotations

import errno
import os
import sys
import zlib
from typing import Any, NamedTuple

from capstan import _end, _mpi
from capstan._lib import Error


class Ranks(NamedTuple):
    rank: int
    size: int
    source: str  # "comm", "torch", "mpi", "launcher" or "alone"


class UnknownRank(Error):
    """There are several processes, and nothing says yet which this is. Lightning starts its
    ranks so."""


# Variables for rank and size.
_TORCHRUN = [("RANK", "WORLD_SIZE")]  # also of accelerate and deepspeed
_MPIRUN = [("OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE"), ("PMI_RANK", "PMI_SIZE"),
           ("PMIX_RANK", "SLURM_STEP_NUM_TASKS")]
_SRUN = [("SLURM_PROCID", "SLURM_STEP_NUM_TASKS")]
# They say that there are several processes: as in src/loader/reader/launch.c.
_SIZES = ["WORLD_SIZE", "SLURM_STEP_NUM_TASKS", "SLURM_NTASKS", "PMI_SIZE", "FLUX_JOB_SIZE",
          "JSM_NAMESPACE_SIZE", "HOROVOD_SIZE"]
_NAMES = {"torch": "torch.distributed", "mpi": "MPI", "launcher": "RANK and WORLD_SIZE"}


def _number(name: str) -> int:
    value = os.environ.get(name, "")
    return int(value) if value.isdecimal() else -1


def _of_variables(pairs: list[tuple[str, str]], source: str) -> Ranks | None:
    for rank, size in pairs:
        if 0 <= _number(rank) < _number(size):
            return Ranks(_number(rank), _number(size), source)
    return None


def _of_torch(group: Any = None) -> Ranks | None:
    dist: Any = sys.modules.get("torch.distributed")
    if dist is None or not dist.is_available() or not dist.is_initialized():
        return None
    if dist.get_rank(group) < 0:
        raise Error(-errno.EINVAL, "comm: this process is not in that process group")
    return Ranks(dist.get_rank(group), dist.get_world_size(group), "torch")


def _check_same(one: Ranks, other: Ranks) -> None:
    if one[:2] != other[:2]:
        raise Error(-errno.EINVAL, (
            f"this process is rank {one.rank} of {one.size} by {_NAMES[one.source]}, but "
            f"{other.rank} of {other.size} by {_NAMES[other.source]}: make them agree, or "
            "give the communicator or process group that is meant as comm="))


def _of_launcher() -> Ranks | None:
    inner, outer = _of_variables(_TORCHRUN, "launcher"), _of_variables(_MPIRUN, "mpi")
    if inner is None and outer is None and "PMIX_RANK" in os.environ:
        _mpi.start()  # only MPI can tell the size
    mpi = _mpi.loaded()
    if mpi is not None and mpi.COMM_WORLD.size > 1:
        outer = Ranks(mpi.COMM_WORLD.rank, mpi.COMM_WORLD.size, "mpi")
    if inner is None or outer is None:
        return inner or outer
    if "TORCHELASTIC_RUN_ID" in os.environ or inner.size > outer.size and \
            (outer.size == 1 or "LOCAL_RANK" in os.environ):
        return inner  # mpirun has started a launcher on each node
    if inner.size > 1:
        _check_same(inner, outer)
    return outer


def _check_alone() -> None:
    for name in _SIZES:
        # The batch script of Slurm is task 0 of SLURM_NTASKS, and alone.
        if _number(name) > 1 and (name != "SLURM_NTASKS" or _number("SLURM_PROCID") > 0):
            raise UnknownRank(-errno.EINVAL, (
                f"{name}={_number(name)}, but nothing says which of them this process is: "
                "each would have all the data. Initialise torch.distributed first, or start "
                f"the program by torchrun or `mpirun -n {_number(name)}'"))


def has_others() -> bool:
    """True if the launcher has started several ranks. Unlike find(), this never starts MPI."""
    return any(_number(name) > 1 for name in (*_SIZES, "OMPI_COMM_WORLD_SIZE")
               if name != "SLURM_NTASKS")


def _of_comm(comm: Any) -> Ranks:
    if isinstance(comm, str) and comm == "self":
        return Ranks(0, 1, "comm")
    if not hasattr(comm, "Get_rank"):
        dist = sys.modules.get("torch.distributed")
        is_group = dist is not None and (isinstance(comm, dist.ProcessGroup) or
                                         comm is dist.GroupMember.NON_GROUP_MEMBER)
        found = _of_torch(comm) if is_group else None
        if found is None:
            raise TypeError(f"comm={comm!r}: neither a communicator of mpi4py nor a process "
                            'group of torch.distributed, nor "self"')
        return found
    if comm.size == 1 and comm == _mpi.loaded().COMM_WORLD and (size := find().size) > 1:
        raise Error(-errno.EINVAL, (
            f"comm: the job has {size} ranks, but in MPI.COMM_WORLD this one is alone: each "
            "would have all the data. Leave comm out, or start the program by the "
            f"`mpirun -n {size}' of mpi4py's MPI"))
    return Ranks(comm.rank, comm.size, "comm")


def find(comm: Any = None) -> Ranks:
    """Local, and of this moment: a process group may be made later."""
    if comm is not None:
        return _of_comm(comm)
    group, launched = _of_torch(), _of_launcher()
    if group is None:
        launched = launched or _of_variables(_SRUN, "launcher")
        if launched is None:
            _check_alone()
        return launched or Ranks(0, 1, "alone")
    # A launcher may have started a process a node, and that its ranks by multiprocessing.
    if launched and launched.size > 1 and not (group.size > launched.size and _mpi.is_worker()):
        _check_same(group, launched)
    return group


def team(comm: Any) -> str:
    """A name for the ranks of find(comm), by which other groups of the job do not go."""
    if comm is None or isinstance(comm, str):
        return ""
    if hasattr(comm, "Get_rank"):
        own, world = comm.Get_group(), _mpi.loaded().COMM_WORLD.Get_group()
        members = type(own).Translate_ranks(own, range(comm.size), world)
        own.Free()
        world.Free()
    else:
        members = [sys.modules["torch.distributed"].get_global_rank(comm, rank)
                   for rank in range(comm.size())]
    return f"{zlib.crc32(repr(members).encode()):x}"


def communicator(comm: Any = None) -> Any:
    """The communicator of mpi4py that has just the ranks of find(comm), or None. In a
    rank of mpirun this starts MPI, and is collective then."""
    ranks = find(comm)
    if comm is None and not _mpi.is_worker():
        launched = _of_launcher()
        is_rank = launched is not None and launched == (*ranks[:2], "mpi")
        mpi = _mpi.start() if is_rank else _mpi.loaded()
        if mpi is not None and (mpi.COMM_WORLD.rank, mpi.COMM_WORLD.size) == ranks[:2]:
            comm = mpi.COMM_WORLD
    if not hasattr(comm, "Get_rank"):
        return None
    _end.watch()
    return comm
