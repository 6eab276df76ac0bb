# SPDX-License-Identifier: BSD-3-Clause
"""PyTorch's ranks as a Group: a gloo group of our own, which the program's process
groups know nothing of, whatever their backend.

Ranks find each other in the store of the default process group, or before there is one
in torchrun's. Programs also load on one rank only, so each call begins with a meeting:

    1. A rank counts itself in the open round, and waits until all are counted or
       nobody has come for PATIENCE seconds.
    2. The first rank that stops waiting sets the verdict, "together" or "alone", and the
       others take it. The next round is open then.
    3. Together, the ranks connect if this is their first time, and compare their tasks.

Possible failures: a rank that dies is an Error on the others, as soon as gloo notices. The
store dies with torchrun, as of a warning: at the next save, the ranks make one of their own.
"""
from __future__ import annotations

import atexit
import contextlib
import datetime
import errno
import functools
import hashlib
import ipaddress
import os
import pickle
import socket
import time
import warnings
from typing import Any, Callable, Iterator, Sequence

import numpy
import torch
import torch.distributed as dist

from capstan._group import Group
from capstan._lib import Error

PATIENCE = 20.0  # seconds; $CAPSTAN_JOIN_SECONDS
SAVE_PATIENCE = 30  # times as long for a save, which cannot go on alone
_TIMEOUT = datetime.timedelta(minutes=30)  # of one transfer, as in PyTorch
_INLINE = 248  # bytes of a value that travel with its length
_RADIX = 8  # ranks whose values meet in one step of an allgather
_TAG_ALLGATHER = 1  # send() and receive() have 0


@contextlib.contextmanager
def _as_error() -> Iterator[None]:
    try:
        yield
    except RuntimeError as error:
        raise Error(-errno.ECONNRESET, f"another rank cannot be reached: {error}") from error


def _wait(work: Any) -> None:
    with _as_error():
        work.wait()


def _route(host: str) -> str:
    """This host's address on the way there. Nothing is sent."""
    family, kind, _, _, address = socket.getaddrinfo(host, 1, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind) as probe:
        probe.connect(address)
        return probe.getsockname()[0]


def own_address(store: Any, rank: int, size: int, master: str | None) -> str:
    """Where the other ranks reach this one; "": as gloo thinks. gloo goes by the host's
    name, which Debian resolves to a loopback address."""
    own = ""
    with contextlib.suppress(OSError):
        own = _route(master) if master else ""
    store.set(f"address/{rank}", own or "-")
    if not own or not ipaddress.ip_address(own).is_loopback:
        return own
    for other in range(size):  # this is the master's host
        address = store.get(f"address/{other}").decode()
        if address != "-" and not ipaddress.ip_address(address).is_loopback:
            return _route(address)
    return own


def _connect(store: Any, rank: int, size: int) -> Any:
    gloo: Any = dist.ProcessGroupGloo
    address = own_address(store, rank, size, os.environ.get("MASTER_ADDR"))
    if not address or os.environ.get("GLOO_SOCKET_IFNAME"):
        return gloo(store, rank, size, _TIMEOUT)
    options = gloo._Options()
    options._timeout, options._devices = _TIMEOUT, [gloo.create_device(hostname=address)]
    return gloo(store, rank, size, options)


def _node_name() -> Any:
    """Equal where processes see each other in /proc."""
    try:
        with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
            return file.read(), os.readlink("/proc/self/ns/pid")
    except OSError:
        return socket.gethostname()


class GlooGroup(Group):
    def __init__(self, store: Any, rank: int, size: int):
        super().__init__((rank, size))
        self.rank, self.size = rank, size
        with _as_error():
            self._gloo = _connect(store, rank, size)
        first: dict[Any, int] = {}
        self._nodes = [first.setdefault(name, i)
                       for i, name in enumerate(self.allgather(_node_name()))]

    def _allgather_bytes(self, data: bytes, length: int) -> numpy.ndarray:
        """Bruck's algorithm. gloo's own goes round a ring: a round trip for each rank."""
        rows = numpy.zeros((self.size, length), numpy.uint8)  # row i: of rank + i
        rows[0, :len(data)] = numpy.frombuffer(data, numpy.uint8)
        tensor, known = torch.from_numpy(rows), 1
        while known < self.size:
            works = []
            with _as_error():
                for far in range(known, min(known * _RADIX, self.size), known):
                    count = min(known, self.size - far)
                    works += [self._gloo.recv([tensor[far:far + count]],
                                              (self.rank + far) % self.size, _TAG_ALLGATHER),
                              self._gloo.send([tensor[:count]],
                                              (self.rank - far) % self.size, _TAG_ALLGATHER)]
            for work in works:
                _wait(work)
            known *= _RADIX
        return numpy.roll(rows, self.rank, axis=0)

    def allgather(self, value: Any) -> list[Any]:
        data = pickle.dumps(value)
        rows = self._allgather_bytes(len(data).to_bytes(8, "little") + data[:_INLINE],
                                     8 + _INLINE)
        longest = int(rows[:, :8].copy().view("<u8").max())
        rows = rows[:, 8:] if longest <= _INLINE else self._allgather_bytes(data, longest)
        return [pickle.loads(row.data) for row in rows]

    def broadcast(self, value: Any) -> Any:
        data = bytearray(pickle.dumps(value) if self.rank == 0 else b"")
        data = data.ljust(self.allgather(len(data))[0])
        _wait(self._gloo.broadcast([torch.frombuffer(data, dtype=torch.uint8)]))
        return pickle.loads(data)

    def nodes(self) -> list[int]:
        return self._nodes

    def send(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        with _as_error():
            return functools.partial(_wait, self._gloo.send([torch.from_numpy(data)], rank, 0))

    def receive(self, data: numpy.ndarray, rank: int) -> Callable[[], Any]:
        with _as_error():
            return functools.partial(_wait, self._gloo.recv([torch.from_numpy(data)], rank, 0))

    def close(self) -> None:
        self._gloo = None


_groups: dict[str, GlooGroup] = {}  # by their names in the store


@atexit.register
def _close_all() -> None:
    """gloo's threads must end before the interpreter does."""
    for group in _groups.values():
        group.close()


_own_store: list[Any] = []  # once the launcher's has gone
_abandoned: list[Any] = []  # a forked child lacks the threads that closing would join


def _forget() -> None:
    _abandoned.extend(_groups.values())
    _groups.clear()
    _abandoned.extend(_own_store)
    _own_store.clear()
    _launcher_store.cache_clear()


os.register_at_fork(after_in_child=_forget)


@functools.lru_cache(None)
def _launcher_store() -> Any:
    return dist.TCPStore(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]),
                         is_master=False)


def _replace_store() -> Any:
    """Rank 0 listens on a free port, and tells the others by the program's process group."""
    store = dist.TCPStore("127.0.0.1", 0, is_master=True,
                          wait_for_workers=False) if dist.get_rank() == 0 else None
    places: list[Any] = [None] * dist.get_world_size()
    dist.all_gather_object(places, (socket.gethostname(), store.port if store else 0))
    host, port = places[0]
    return store or dist.TCPStore("127.0.0.1" if host == socket.gethostname() else host, port,
                                  is_master=False)


def _find_store(members: Sequence[int], is_needed: bool) -> Any:
    if not dist.is_initialized():
        return _launcher_store()
    store = dist.distributed_c10d._get_default_store()
    if is_needed and not _own_store and len(members) == dist.get_world_size():
        try:
            store.add("capstan/alive", 0)
        except RuntimeError:
            _own_store.append(_replace_store())
    return _own_store[0] if _own_store else store


def members_of(process_group: Any) -> list[int]:
    """Its ranks' numbers in the default process group."""
    return [dist.get_global_rank(process_group, i) for i in range(process_group.size())]


def await_count(store: Any, key: str, size: int, times: int = 1) -> int:
    """Wait until a counter reaches `size`, or has not moved for so many times the patience.
    Returns its value."""
    given = os.environ.get("CAPSTAN_JOIN_SECONDS", "")
    patience = times * (int(given) if given.isdecimal() else PATIENCE)
    count, since = store.add(key, 0), time.monotonic()
    while count < size and (waited := time.monotonic() - since) <= patience:
        time.sleep(min(0.002 + waited / 8, 0.25))
        before, count = count, store.add(key, 0)
        if count != before:
            since = time.monotonic()
    return count


def _hold_round(store: Any, size: int, is_needed: bool) -> tuple[int, str]:
    """Its number, and the verdict: "together", or how many ranks came."""
    number = int(store.compare_set("round", "", "0"))
    store.add(f"{number}/count", 1)
    count = await_count(store, f"{number}/count", size)
    if count < size and is_needed:
        warnings.warn(f"a checkpoint waits for {size - count} of {size} ranks: all ranks must "
                      'call the save, unless it has comm="self"')
        count = await_count(store, f"{number}/count", size, SAVE_PATIENCE - 1)
    verdict = store.compare_set(f"{number}/verdict", "",
                                "together" if count >= size else str(count)).decode()
    store.compare_set("round", str(number), str(number + 1))
    if count < size:
        store.add(f"{number}/count", size)  # so that the others stop waiting
    return number, verdict


def meet(members: Sequence[int], rank: int, use: str, task: Any,
         is_needed: bool = False) -> Group | str:
    """The group of those ranks, of which this is members[rank], if all come for the same
    use. Else why not; "": their tasks differ. A task may be a function, which is asked
    again while its answers change: a rename can come between two ranks' looks at a file."""
    name = hashlib.sha256(repr((list(members), use, dist.is_initialized(), os.environ.get(
        "TORCHELASTIC_RESTART_COUNT"))).encode()).hexdigest()[:16]
    with _as_error():
        store = dist.PrefixStore(f"capstan/{name}", _find_store(members, is_needed))
        number, verdict = _hold_round(store, len(members), is_needed)
    if verdict != "together":
        return f"only {verdict} of {len(members)} ranks came"
    # The mark is in the store, so a process group that is made anew gets a new group.
    if store.add(f"connected/{rank}", 1) == 1 or name not in _groups:
        _groups[name] = GlooGroup(dist.PrefixStore(str(number), store), rank, len(members))
    group = _groups[name]
    tasks: list[Any] = []
    for _ in range(100):
        before, tasks = tasks, group.allgather(task() if callable(task) else task)
        if all(other == tasks[0] for other in tasks):
            return group
        if tasks == before:
            break
    return ""
