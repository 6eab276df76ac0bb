# SPDX-License-Identifier: BSD-3-Clause
"""Checks that ranks without MPI divide one epoch of one dataset. An index has the checksum of
each sample, so ranks with one index also notice different shards.

    1. A rank that begins an epoch notes in PyTorch's store what it reads, and in which order.
       If an earlier rank has another index at its first reading of that epoch, that is an error.
    2. Before the epoch's last step, a rank waits until every share of the epoch has been begun
       with the same index and order. If one is missing for too long, that is an error.

Ranks that have no store watch the index's name, and those with the older index fail.
"""
from __future__ import annotations

import contextlib
import datetime
import errno
import importlib
import os
import sys
import time
from typing import Any, Generator, NamedTuple, Sequence

from capstan import _alone, _join, _lib, _ranks
from capstan._lib import Error

_CONNECT = datetime.timedelta(seconds=5)
_WATCH_SECONDS = 10.0  # until the first look at the name; each further pause is twice as long
_UNSHUFFLED = 2  # CAPSTAN_SHUFFLE_NONE

handed: list[tuple[str, int]] = []  # in a spawned worker, its rank's address()


class Reading(NamedTuple):
    """One rank's part in an iteration."""
    team: str  # _ranks.team()
    rank: int
    ranks: int
    steps: range  # this process's of the first epoch; it ends with that epoch
    options: _lib.Options  # the first epoch, its order, the batch, and the group

    @property
    def has_last(self) -> bool:
        return self.steps.stop - 1 in self.steps


def _own_store() -> Any:
    store = sys.modules["torch.distributed"].distributed_c10d._get_default_store()
    while hasattr(store, "underlying_store"):
        store = store.underlying_store
    return store


def address() -> list[tuple[str, int]]:
    """The host and port of the job's store, or its file and 0. Empty if it has neither."""
    if _join.torch_world() is not None:
        store = _own_store()
        if hasattr(store, "port"):
            return [(store.host, store.port)]
        return [(store.path, 0)] if hasattr(store, "path") else []
    if "torch.distributed" in sys.modules and \
            os.environ.get("TORCHELASTIC_USE_AGENT_STORE") == "True":
        return [(os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"]))]
    return []


def _store() -> Any:
    """The job's store, or None. A forked worker must not use its rank's socket."""
    if _join.torch_world() is not None and \
            (_join.torch_world() is not _join._inherited or not hasattr(_own_store(), "port")):
        return _own_store()
    dist: Any = sys.modules.get("torch.distributed")
    for name, port in handed or address():
        return dist.TCPStore(name, port, is_master=False, timeout=_CONNECT) if port else \
            dist.FileStore(name, -1)
    return None


def _key(*facts: Any) -> str:
    return "capstan/" + ascii((os.environ.get("TORCHELASTIC_RESTART_COUNT"), *facts))


def _is_first_worker() -> bool:
    """True also outside a DataLoader's workers."""
    data: Any = sys.modules.get("torch.utils.data")
    worker = data and data.get_worker_info()
    return not worker or worker.id == 0


def _other_version(samples: _alone.Samples) -> Error:
    return Error(-errno.ESTALE, (
        f"{samples.index_path}: this rank has another version of it than a rank before: it was "
        "replaced while they opened it, or hosts have different copies. Index before the ranks "
        'open it, or give comm="self" to a dataset that each rank has for itself'))


def _compare(store: Any, samples: _alone.Samples, key: str) -> tuple[int, bool]:
    """How often this rank has come here, and whether the first to come as often had this index."""
    nth, own = store.add(f"{key}/rank/{_ranks.find().rank}", 1), str(samples.index_sum)
    return nth, store.compare_set(f"{key}/{nth}", "", own).decode() == own


class Watch:
    """The check for a dataset without epochs. It compares indexes at the open, or else at the
    first read that has a process group. Until then, reads watch the index's name."""

    def __init__(self, samples: _alone.Samples, comm: Any) -> None:
        """Refuse an index that no other rank has, if another rank had a different one at the same
        open. A rank may have made earlier opens alone."""
        self._team, self._is_settled, is_other = "", True, False
        self._begin, self._due = time.time(), 0.0
        with contextlib.suppress(RuntimeError):  # the store has ended, or ranks are not known
            if (store := _store()) is None:
                self._team = _ranks.team(comm)
                self._is_settled = comm is not None and _ranks.find(comm).size == 1
            elif _ranks.find(comm).size > 1:
                key = _key("index", _ranks.team(comm), samples.index_path)
                is_new = store.add(f"{key}/sum/{samples.index_sum}", 1) == 1
                is_other = not _compare(store, samples, key)[1] and is_new
        if is_other:
            raise _other_version(samples)

    def _is_other(self, samples: _alone.Samples) -> bool:
        """Each epoch's workers come here anew, so this comparison counts no opens."""
        with contextlib.suppress(RuntimeError):  # the store has ended, or ranks are not known
            if _ranks.find().size > 1:
                key, own = _key("late", self._team, samples.index_path), str(samples.index_sum)
                return _store().compare_set(key, "", own).decode() != own
        return False

    def check(self, samples: _alone.Samples) -> None:
        """Call this before a read. A rank's first worker checks for all its workers."""
        if self._is_settled or not _is_first_worker():
            return
        if _join.torch_world() is not None:
            if self._is_other(samples):
                raise _other_version(samples)
            self._is_settled = True
        elif (now := time.time()) >= self._due:
            if _ranks.has_others():
                _refuse_replaced([samples])
            self._due = now + max(_WATCH_SECONDS, now - self._begin)


def announce(paths: Sequence[str], comm: Any) -> None:
    """Note that the first rank has these datasets. It often comes late, from writing logs or
    checkpoints, so the others will wait longer for it."""
    with contextlib.suppress(RuntimeError):  # the store has ended, or ranks are not known
        rank, ranks, _ = _ranks.find(comm) if address() else (0, 1, "")
        if rank == 0 < ranks - 1 and (store := _store()) is not None:
            for path in paths:
                store.add(_key("made", _ranks.team(comm), path), 1)


class _Shares:
    """The shares of an epoch that ranks have begun. Programs read one epoch many times, so each
    reading that a rank ends needs one more beginning of every share."""

    def __init__(self, store: Any, sources: Sequence[_alone.Samples], reading: Reading):
        self._store, self._sources, self._reading = store, sources, reading
        options, group = reading.options, reading.options.group or 1
        order = () if options.shuffle == _UNSHUFFLED else \
            (options.shuffle, options.window, options.seed, options.epoch)
        self._key = _key("epoch", reading.team, [samples.index_sum for samples in sources],
                         options.batch, group, order)
        self._count = reading.ranks // group
        if reading.has_last:
            nth = store.add(f"{self._key}/begun/{reading.rank}", 1)
            if store.add(f"{self._key}/{nth}/{reading.rank // group}", 1) == 1:
                store.add(f"{self._key}/{nth}", 1)

    def _await(self) -> int:
        """Returns how many shares have been begun."""
        gloo, store = importlib.import_module("capstan._gloo"), self._store
        ended = f"{self._key}/ended/{self._reading.rank}"
        key = f"{self._key}/{store.add(ended, 0) + 1}"
        count = gloo.await_count(store, key, self._count)
        if count < self._count and store.add(f"{key}/0", 0) == 0 and \
                store.add(_key("made", self._reading.team, self._sources[0].path), 0) > 0:
            count = gloo.await_count(store, key, self._count, gloo.SAVE_PATIENCE - 1)
        store.add(ended, int(count >= self._count))
        return count

    def check(self) -> None:
        count = self._count
        with contextlib.suppress(RuntimeError):  # the store has ended with its rank
            count = self._await() if self._count > 1 else count
        if count < self._count:
            raise Error(-errno.ETIMEDOUT, (
                f"{self._sources[0].path}: this rank has read one of {self._count} shares of epoch "
                f"{self._reading.options.epoch}, and only {count} of them have been begun. If "
                'not all ranks read, give the dataset comm="self", or the group of those that do. '
                "If all read, give them the same index, seed, epoch and batch, and raise "
                "CAPSTAN_JOIN_SECONDS for ranks that come late"))


def _begin(sources: Sequence[_alone.Samples], reading: Reading, compares: bool) -> _Shares | None:
    """None if there is no store. After an epoch's first reading, another index proves nothing:
    a rank may have peeked alone."""
    try:
        if (store := _store()) is None:
            return None
        shares = _Shares(store, sources, reading)
        others = [samples for samples in sources if compares and (1, False) == _compare(
            store, samples, _key("index", reading.team, samples.index_path, reading.options.epoch))]
    except RuntimeError:  # the store has ended with its rank, or ranks are not known
        return None
    if others:
        raise _other_version(others[0])
    return shares


def _refuse_replaced(sources: Sequence[_alone.Samples]) -> None:
    for samples in sources:
        index_sum = samples.index_sum
        with contextlib.suppress(Error):  # no rank gets a removed one
            index_sum = _alone.summary(samples.path, samples.index)[1]
        if index_sum != samples.index_sum:
            raise Error(-errno.ESTALE, (
                f"{samples.index_path} was replaced, and ranks that opened it later read other "
                "samples: start again, and index only while no rank has it open, or call "
                "torch.distributed.init_process_group(), so that ranks can compare their indexes"))


def guard(steps: Generator[Any, None, None], sources: Sequence[_alone.Samples],
          reading: Reading) -> Generator[Any, None, None]:
    """The steps of _alone.walk(). A caller that knows their number asks for no more, so the checks
    come before an epoch's last step. Of a rank's workers, the first compares indexes, and the one
    with that step counts as the rank's share."""
    is_first = _is_first_worker()
    with contextlib.closing(steps):
        if reading.ranks == 1 or not (is_first or reading.has_last):
            yield from steps
            return
        shares, begin, due = _begin(sources, reading, is_first), time.monotonic(), _WATCH_SECONDS
        for step in steps:
            is_last = step[:2] == (reading.options.epoch, reading.steps.stop - 1)
            if shares is not None and is_last:
                shares.check()
            if shares is None and (is_last or time.monotonic() - begin > due):
                due = max(due, 2 * (time.monotonic() - begin))
                _refuse_replaced(sources)
            yield step
