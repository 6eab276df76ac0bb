# SPDX-License-Identifier: BSD-3-Clause
"""Runs a function on items in forked processes.

Unlike the pools of the standard library, this one knows on which item a process has died, passes
progress on, and leaves no process running when its parent is killed.
"""
from __future__ import annotations

import ctypes
import errno
import multiprocessing
import os
import signal
import traceback
from multiprocessing.connection import Connection, wait
from typing import Callable, Generator

from capstan._lib import Error
from capstan.convert.files import Refused
from capstan.convert.pieces import Report

Call = Callable[[int, Report], object]
_PR_SET_PDEATHSIG = 1


def _serve(call: Call, pipe: Connection, parent: int) -> None:
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    while os.getppid() == parent:
        item = pipe.recv()
        try:
            pipe.send(call(item, pipe.send))
        except (Refused, Error) as error:
            pipe.send(error)
        except OSError as error:
            pipe.send(Refused(f"cannot be read: {error.strerror or error}"))
        except MemoryError:
            pipe.send(Refused("out of memory; fewer --jobs need less"))
        except Exception:
            pipe.send(Error(-errno.EIO, f"an error in Capstan itself:\n{traceback.format_exc()}"))


class _Worker:
    def __init__(self, call: Call, item: int):
        self.pipe, theirs = multiprocessing.Pipe()
        self._process = multiprocessing.get_context("fork").Process(
            target=_serve, args=(call, theirs, os.getpid()), daemon=True)
        self._process.start()
        theirs.close()
        self.give(item)

    def give(self, item: int) -> None:
        self.item = item
        self.pipe.send(item)

    def end(self) -> int | None:
        self._process.kill()
        self._process.join()
        self.pipe.close()
        return self._process.exitcode


def run(call: Call, count: int, jobs: int) -> Generator[tuple[int, object], None, None]:
    """Run call(item, report) for the items 0 to count - 1. Yields an item with each fraction
    that it reports, and then with its result or Refused. Closing the generator ends all."""
    waiting = list(reversed(range(count)))
    workers: dict[object, _Worker] = {}
    try:
        while waiting or workers:
            while waiting and len(workers) < jobs:
                worker = _Worker(call, waiting.pop())
                workers[worker.pipe] = worker
            for pipe in wait([worker.pipe for worker in workers.values()]):
                worker, item = workers[pipe], workers[pipe].item
                try:
                    answer = worker.pipe.recv()
                except (EOFError, ConnectionError):
                    yield item, Refused("the process that read it has died (status "
                                        f"{workers.pop(pipe).end()}); memory may be short")
                    continue
                if isinstance(answer, Error):
                    raise answer
                if not isinstance(answer, float) and waiting:
                    worker.give(waiting.pop())
                elif not isinstance(answer, float):
                    workers.pop(pipe).end()
                yield item, answer
    finally:
        for worker in workers.values():
            worker.end()
