# SPDX-License-Identifier: BSD-3-Clause
"""Finds ranks without MPI that have read different indexes of one dataset. An index has the
checksum of each sample, so ranks with one index also notice different shards.

No rank waits for another. The first one that begins an epoch leaves its index's sum in PyTorch's
store, and the others compare theirs. A difference is an error at the first reading of that epoch.
Later it is a warning, since a rank may have made some of those readings alone.

Ranks that have no store watch the index's name, and those with the older index warn.
"""
from __future__ import annotations

import contextlib
import datetime
import errno
import os
import sys
import time
import warnings
from typing import Any, Generator, Sequence

from capstan import _alone, _join, _ranks
from capstan._lib import Error

_CONNECT = datetime.timedelta(seconds=5)
_WATCH_SECONDS = 10.0  # until the first look at the name; each further pause is twice as long


def _store() -> Any:
    """The job's store, or None. A forked worker must not use its rank's socket."""
    dist: Any = sys.modules.get("torch.distributed")
    if _join.torch_world() is not None:
        store = dist.distributed_c10d._get_default_store()
        while isinstance(store, dist.PrefixStore):
            store = store.underlying_store
        if _join.torch_world() is not _join._inherited or not isinstance(store, dist.TCPStore):
            return store
        host, port = store.host, store.port
    elif dist is not None and os.environ.get("TORCHELASTIC_USE_AGENT_STORE") == "True":
        host, port = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
    else:
        return None
    return dist.TCPStore(host, port, is_master=False, timeout=_CONNECT)


def compare(sources: Sequence[_alone.Samples], ranks: int = 0, epoch: int | None = None) -> bool:
    """Compare indexes with those of the other ranks. Returns False if that is not possible.
    Unless all ranks of the job share the epoch, a difference may be meant, and is a warning."""
    restart, differing = os.environ.get("TORCHELASTIC_RESTART_COUNT"), []
    try:
        if (store := _store()) is None:
            return False
        job = _ranks.find()
        for samples in sources:
            key = ascii(("capstan/index", restart, samples.index_path, ranks, epoch))
            nth, own = store.add(f"{key}/rank/{job.rank}", 1), str(samples.index_sum)
            if store.compare_set(f"{key}/{nth}", "", own).decode() != own:
                differing.append((samples.index_path, nth))
    except (RuntimeError, Error):  # the store has ended with its rank, or ranks are not known
        return False
    for path, nth in differing:
        text = (f"{path}: rank {job.rank} has another version of it than a rank before: it was "
                "replaced while they opened it, or hosts have different copies")
        if nth == 1 and ranks == job.size:
            raise Error(-errno.ESTALE, text)
        warnings.warn(text, RuntimeWarning)
    return True


def _warn_of_replaced(sources: Sequence[_alone.Samples]) -> None:
    for samples in sources:
        with contextlib.suppress(Error):  # no rank gets a removed one
            if _alone.summary(samples.path, samples.index)[1] != samples.index_sum:
                warnings.warn(f"{samples.index_path} was replaced. This rank keeps the old one, "
                              "but ranks that opened it later read other samples", RuntimeWarning)


def guard(steps: Generator[Any, None, None], sources: Sequence[_alone.Samples], ranks: int,
          epoch: int) -> Generator[Any, None, None]:
    """The steps of one of so many ranks. A rank's first worker compares for all its workers."""
    is_finalizing = sys.is_finalizing  # at the program's end the module may be gone
    data: Any = sys.modules.get("torch.utils.data")
    worker = data and data.get_worker_info()
    with contextlib.closing(steps):
        if ranks == 1 or (worker and worker.id > 0) or compare(sources, ranks, epoch):
            yield from steps
            return
        begin, due = time.monotonic(), _WATCH_SECONDS
        for step in steps:
            if time.monotonic() - begin > due:
                due *= 2
                _warn_of_replaced(sources)
            try:
                yield step
            except GeneratorExit:
                break
    if not is_finalizing():
        _warn_of_replaced(sources)
