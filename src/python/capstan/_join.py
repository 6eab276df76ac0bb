# SPDX-License-Identifier: BSD-3-Clause
"""Chooses the group of a load or a save, by `comm` and by how the process was started.

    comm                      the group
    "self"                    this process alone
    of mpi4py                 its ranks
    of torch.distributed      its ranks, over gloo
    None                      MPI's world under mpirun; else PyTorch's default process
                              group; else torchrun's ranks; else this process alone

Without MPI, ranks meet before each call (_gloo.py). A load whose ranks do not all come,
or want different things, is done by each for itself. A save is an error then.

The meeting takes a few round trips. It is needed because programs under torchrun load on one
rank as often as on all, and nothing tells which.
"""
from __future__ import annotations

import errno
import os
import sys
import threading
import warnings
from typing import Any

from capstan import _handles, _mpi, _ranks
from capstan._group import Group, MpiGroup
from capstan._lib import Error

ALONE = 'give comm="self" to a rank that works alone, on a file of its own'

_inherited: Any = None  # the process group of the parent that forked this process


def torch_world() -> Any:
    """PyTorch's default process group, if there is one."""
    dist = sys.modules.get("torch.distributed")
    if dist is None or not dist.is_available() or not dist.is_initialized():
        return None
    return dist.group.WORLD


def _note_fork() -> None:
    global _inherited
    _inherited = torch_world()


os.register_at_fork(after_in_child=_note_fork)


def _is_self(comm: Any) -> bool:
    if isinstance(comm, str) and comm != "self":
        raise Error(-errno.EINVAL, f'comm={comm!r} is neither "self" nor a group of ranks')
    return isinstance(comm, str)


def _meant(comm: Any) -> Any:
    """MPI's world of one process stands for all ranks, whoever started them."""
    mpi = _mpi.loaded()
    is_world = mpi is not None and isinstance(comm, mpi.Comm) and comm == mpi.COMM_WORLD
    return None if is_world and comm.size == 1 else comm


def known(comm: Any) -> Group | None:
    """The group, where ranks need not meet."""
    if isinstance(comm, Group):
        return comm
    if _is_self(comm):
        return Group()
    comm = _meant(comm)
    try:
        own = _ranks.communicator(comm)
    except _ranks.UnknownRank:
        return None
    if own is not None:
        return MpiGroup(own)
    return Group() if _ranks.find(comm).size == 1 else None


def _meet(comm: Any, use: str, task: Any, is_needed: bool) -> Group | str:
    """The group, or why there is none."""
    ranks = _ranks.find(comm)
    world = torch_world()
    if world is _inherited and (world is not None or _mpi.is_worker()):
        return "a worker process has no part in its rank's collectives"
    if world is None and (ranks.source != "launcher" or
                          os.environ.get("TORCHELASTIC_USE_AGENT_STORE") != "True"):
        return (f"the {ranks.size} ranks cannot reach each other: call "
                "torch.distributed.init_process_group() first")
    from capstan import _gloo

    members = range(ranks.size) if comm is None else _gloo.members_of(comm)
    return _gloo.meet(members, ranks.rank, use, task, is_needed)


def to_load(comm: Any, path: str | os.PathLike, *task: Any,
            needs_rank: bool = False) -> Group:
    """`task`: what else must be equal on ranks that load together. needs_rank: what this
    process gets depends on which it is."""
    group = known(comm)
    if group is not None:
        return group
    comm = _meant(comm)
    try:
        met = _meet(comm, load_use(), lambda: (_handles.identify(path), task), False)
        ranks = _ranks.find(comm)
    except _ranks.UnknownRank:
        if needs_rank:
            raise
        met, ranks = "there is no process group yet", _ranks.Ranks(0, 1, "alone")
    if isinstance(met, Group):
        return met
    if met and not (_mpi.is_worker() and torch_world() is _inherited):
        warnings.warn(f"{os.fsdecode(path)}: this rank reads it for itself: {met}",
                      stacklevel=4)
    return Group((ranks.rank, ranks.size))


def load_use() -> str:
    """Threads that load at the same time have a group each."""
    return "load/" + threading.current_thread().name


def to_save(comm: Any, path: str | os.PathLike, use: str = "save") -> Group:
    group = known(comm) or _meet(_meant(comm), use, os.fsdecode(path), True)
    if isinstance(group, Group):
        return group
    raise Error(-errno.EINVAL, f"{os.fsdecode(path)}: all ranks save a checkpoint together, "
                               f"but {group or 'they name different files'}; or {ALONE}")
