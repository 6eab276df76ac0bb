# SPDX-License-Identifier: BSD-3-Clause
"""A save in the background. Its failure is raised by wait(), or else by the next save. A failure
that neither has raised makes the program's exit status 1."""
from __future__ import annotations

import atexit
import ctypes
import multiprocessing
import multiprocessing.util
import os
import sys
import threading
from typing import Callable

from capstan import _end
from capstan._group import Group, code_of
from capstan._lib import Error

_LAST = -1000  # the priority of a finalizer that runs after multiprocessing's own


class Saving:
    """A checkpoint that may not be durable yet. Until it is, a load gives the last
    one. The program's end waits for it."""

    def __init__(self, save: Callable[[], int]):
        self._generation = 0
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._run, args=(save,), name="capstan-checkpoint")
        self._thread.start()
        _unawaited.append(self)
        _watch_forked_child()

    def _run(self, save: Callable[[], int]) -> None:
        try:
            self._generation = save()
        except BaseException as error:  # wait() raises it
            self._error = error

    def done(self) -> bool:
        """Would wait() return, or raise, at once on this rank?"""
        return not self._thread.is_alive()

    def wait(self) -> int:
        """Wait until it is durable. Returns the generation; raises what failed, the
        same on all ranks."""
        self._thread.join()
        if self in _unawaited:
            _unawaited.remove(self)
        if self._error is not None:
            raise self._error
        return self._generation


_unawaited: list[Saving] = []
os.register_at_fork(after_in_child=_unawaited.clear)


def join() -> None:
    """Wait until no save is under way."""
    for saving in list(_unawaited):
        saving._thread.join()


def _take_failures() -> list[BaseException]:
    join()
    failures = [saving._error for saving in _unawaited if saving._error is not None]
    _unawaited.clear()
    return failures


def raise_earlier(group: Group) -> None:
    """Raise, on all ranks, a failure that some rank has not waited for. Collective."""
    group.agree(next((Error(code_of(error), (
        f"the previous checkpoint was not saved, and this save has not begun: {error}"))
        for error in _take_failures()), None))


def _report() -> bool:
    """Print the failures that nobody has waited for. Returns True if there are any."""
    failures = _take_failures()
    for error in failures:
        print(f"capstan: a checkpoint was not saved: {error}", file=sys.stderr, flush=True)
    return bool(failures)


@atexit.register
def _fail_program() -> None:
    """Python lets no exit handler set the status, and os._exit() would lose what the program has
    not flushed. So libc calls exit(1) once Python has ended. glibc allows that in a handler, and
    still runs the remaining handlers."""
    if _report() and _end.status() == 0:
        libc = ctypes.CDLL(None)
        libc["__cxa_atexit"](libc.exit, ctypes.c_void_p(1), None)


def _fail_child() -> None:
    if _report():
        sys.stdout.flush()
        os._exit(1)


_watched = [0]  # the pid of the child that has the finalizer


def _watch_forked_child() -> None:
    """A child that multiprocessing has forked ends by os._exit(), without exit handlers."""
    if multiprocessing.parent_process() is not None and _watched[0] != os.getpid() and \
            multiprocessing.get_start_method() != "spawn":
        _watched[0] = os.getpid()
        multiprocessing.util.Finalize(None, _fail_child, exitpriority=_LAST)
