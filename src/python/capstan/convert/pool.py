# SPDX-License-Identifier: BSD-3-Clause
"""Runs a function on items in forked processes.

Unlike the pools of the standard library, this one knows on which item a process has died, passes
progress on, and leaves no process running when its parent is killed.
"""
from __future__ import annotations

import collections
import ctypes
import multiprocessing
import multiprocessing.connection
import os
import signal
from typing import Any, Callable, Generator, NamedTuple, Sequence

from capstan.convert.files import Refused, WriteFailed

_PR_SET_PDEATHSIG = 1


class Event(NamedTuple):
    item: int
    kind: str  # "progress", "done", "failed", or "fatal": other items would fail too
    value: Any  # a fraction, the result, or the cause


def _cause(error: Exception) -> str:
    if isinstance(error, Refused):
        return str(error)
    if isinstance(error, OSError) and error.errno:
        return f"cannot be read: {error.strerror}"
    if isinstance(error, MemoryError):
        return "out of memory, or damaged; fewer --jobs need less"
    return f"damaged, or not supported: {' '.join(str(error).split()) or repr(error)}"


def _serve(call: Callable[..., Any], items: Sequence[Any], pipe: Any, parent: int) -> None:
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    while os.getppid() == parent:
        item = pipe.recv()
        try:
            result = call(items[item], lambda done: pipe.send(Event(item, "progress", done)))
            pipe.send(Event(item, "done", result))
        except WriteFailed as error:
            pipe.send(Event(item, "fatal", str(error)))
        except Exception as error:  # a decoder's errors have many classes
            pipe.send(Event(item, "failed", _cause(error)))


class _Worker:
    def __init__(self, call: Callable[..., Any], items: Sequence[Any]):
        self.pipe, theirs = multiprocessing.Pipe()
        self.item = -1
        self._process = multiprocessing.get_context("fork").Process(
            target=_serve, args=(call, items, theirs, os.getpid()), daemon=True)
        self._process.start()
        theirs.close()

    def give(self, item: int) -> None:
        self.item = item
        self.pipe.send(item)

    def end(self) -> int | None:
        self._process.kill()
        self._process.join()
        self.pipe.close()
        return self._process.exitcode


def run(call: Callable[..., Any], items: Sequence[Any], jobs: int) -> Generator[Event, None, None]:
    """The events of call(item, report) for all items. Closing the generator ends the processes."""
    waiting = collections.deque(range(len(items)))
    workers: dict[Any, _Worker] = {}
    try:
        while waiting or workers:
            while waiting and len(workers) < jobs:
                worker = _Worker(call, items)
                workers[worker.pipe] = worker
                worker.give(waiting.popleft())
            for pipe in multiprocessing.connection.wait(list(workers)):
                worker = workers[pipe]
                try:
                    event = worker.pipe.recv()
                except (EOFError, ConnectionError):
                    yield Event(worker.item, "failed", "the process that read it has died (status "
                                f"{workers.pop(pipe).end()}): it is damaged, or memory is short, "
                                "of which fewer --jobs need less")
                    continue
                if event.kind != "progress" and waiting:
                    worker.give(waiting.popleft())
                elif event.kind != "progress":
                    workers.pop(pipe).end()
                yield event
    finally:
        for worker in workers.values():
            worker.end()
