# SPDX-License-Identifier: BSD-3-Clause
"""The ranks that load or save together: one alone, those of an MPI communicator, or
those of PyTorch (_gloo.py). _join.py chooses.

Every call but send() and receive() is collective. One thread uses a group at a time.
"""
from __future__ import annotations

import errno
import hashlib
import pickle
from typing import Any, Callable

import numpy

from capstan._lib import Error


def code_of(error: BaseException) -> int:
    if isinstance(error, Error):
        return error.code
    if isinstance(error, OSError) and error.errno:
        return -error.errno
    if isinstance(error, (TypeError, ValueError, IndexError)):
        return -errno.EINVAL  # of the caller's, on this rank
    return -errno.EIO


class Group:
    """A process alone, and what all groups have in common.

    place   rank and size in the job, which decide a rank's rows even if it reads alone
    """

    rank, size = 0, 1
    comm: Any = None  # mpi4py's

    def __init__(self, place: tuple[int, int] = (0, 1)):
        self.place = place

    def allgather(self, value: Any) -> list[Any]:
        return [value]

    def broadcast(self, value: Any) -> Any:
        """Rank 0's."""
        return self.allgather(value if self.rank == 0 else None)[0]

    def allgather_distinct(self, value: Any) -> list[tuple[list[int], Any]]:
        """The values that differ, each with the ranks that have it, by lowest rank."""
        owners: dict[bytes, list[int]] = {}
        digest = hashlib.sha256(pickle.dumps(value)).digest()
        for rank, other in enumerate(self.allgather(digest)):
            owners.setdefault(other, []).append(rank)
        if len(owners) == 1:
            return [(owners[digest], value)]
        values = self.allgather(value if owners[digest][0] == self.rank else None)
        return [(ranks, values[ranks[0]]) for ranks in owners.values()]

    def barrier(self) -> None:
        self.allgather(None)

    def nodes(self) -> list[int]:
        """For each rank the lowest rank of its node."""
        return [0]

    def send(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        """Start to send bytes; those for one rank arrive in order. Returns a function
        that waits for the end."""
        raise NotImplementedError("there is no other rank")

    def receive(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        raise NotImplementedError("there is no other rank")

    def for_thread(self) -> Group | None:
        """The same ranks, for a thread that saves; None: threads may not call."""
        return self

    def alone(self) -> Group:
        """This rank by itself, with the same means to open files. Not collective."""
        return Group()

    def agree(self, error: Exception | None) -> None:
        """Raise one rank's error on all."""
        own = None if error is None else (code_of(error), str(error) or repr(error))
        for failure in self.allgather(own):
            if failure is not None:
                raise Error(*failure) from error

    def attempt(self, call: Callable[..., Any], *arguments: Any) -> Any:
        """Call it on all ranks; what fails on one is raised on all."""
        result, error = None, None
        try:
            result = call(*arguments)
        except Exception as caught:  # whatever it is, the others have to know
            error = caught
        self.agree(error)
        return result


_keys: dict[str, int] = {}  # of the attributes that hold a communicator's duplicates


class MpiGroup(Group):
    """The ranks of an mpi4py communicator."""

    def __init__(self, comm: Any):
        super().__init__((comm.rank, comm.size))
        self.comm, self.rank, self.size = comm, comm.rank, comm.size
        self._nodes: list[int] = []
        self._messages: Any = None

    def allgather(self, value: Any) -> list[Any]:
        return self.comm.allgather(value)

    def broadcast(self, value: Any) -> Any:
        return self.comm.bcast(value)

    def nodes(self) -> list[int]:
        from mpi4py import MPI

        if not self._nodes:
            node = self.comm.Split_type(MPI.COMM_TYPE_SHARED, self.rank)
            self._nodes = self.allgather(node.bcast(self.rank))
            node.Free()
            # Here, because making it is collective and senders ask for nodes first.
            self._messages = self._duplicate("messages")
        return self._nodes

    def send(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        return self._messages.Isend(data, rank).Wait

    def receive(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        return self._messages.Irecv(data, rank).Wait

    def _duplicate(self, use: str) -> Any:
        """A communicator whose messages are not taken for the program's. The first call
        for a use is collective."""
        if use not in _keys:
            _keys[use] = self.comm.Create_keyval(
                delete_fn=lambda _comm, _key, own: own.Free())
        own = self.comm.Get_attr(_keys[use])
        if own is None:
            own = self.comm.Dup()
            self.comm.Set_attr(_keys[use], own)
        return own

    def for_thread(self) -> Group | None:
        from mpi4py import MPI

        if MPI.Query_thread() != MPI.THREAD_MULTIPLE:
            return None
        return MpiGroup(self._duplicate("thread"))

    def alone(self) -> Group:
        from mpi4py import MPI

        return MpiGroup(MPI.COMM_SELF)
