# SPDX-License-Identifier: BSD-3-Clause
"""The end of a program: one rank that fails ends the job.

A rank that ends by an exception leaves the others in collectives that it never
joins, and waits for them in MPI_Finalize: the job hangs. `python3 -m mpi4py`
prevents that by MPI_Abort; here plain `python3` does the same.

Python ends a program in this order:

    1. An exception that nothing caught: sys.last_value is set and sys.excepthook
       called, whoever has set it. A SystemExit: its `code` is read.
    2. threading's own functions; then threads that are not daemons are joined.
    3. Functions of atexit, the last registered first.
    4. MPI_Finalize, by mpi4py.

So the job is aborted in 3, or in 2 if threads might never end. Python tells no hook
the status of a SystemExit, so sys.exit() is replaced. A `raise SystemExit(1)` is seen only
by `python3 -m mpi4py`. That would abort in 4, but open loaders wait for the other ranks
in 3, so its set_abort_status() is wrapped too.
"""
from __future__ import annotations

import _sitebuiltins
import atexit
import functools
import os
import signal
import sys
import threading
from typing import Any

from capstan import _hooks, _mpi

_pid = os.getpid()
_exit_status = 0  # of the sys.exit() that ends the program


def _note_exit(code: Any) -> None:
    global _exit_status
    _exit_status = code & 255 if isinstance(code, int) else int(code is not None)


def _set_abort_status(original: Any, status: Any) -> None:
    _note_exit(status.code if isinstance(status, SystemExit) else status)
    original(status)


class _Exit(SystemExit):
    """A SystemExit that knows when it ends the program: the interpreter asks for
    its code then, with no Python frame around it."""

    @property
    def code(self):
        code = SystemExit.code.__get__(self)
        try:
            sys._getframe(1)
        except ValueError:
            _note_exit(code)
        return code

    @code.setter
    def code(self, value):
        SystemExit.code.__set__(self, value)

    def __reduce__(self):  # other processes may not have this module
        return SystemExit, self.args


_Exit.__name__ = _Exit.__qualname__ = "SystemExit"


def _exit(status=None, /):
    """Exit the interpreter by raising SystemExit(status), as sys.exit()."""
    if threading.current_thread() is not threading.main_thread():
        raise SystemExit(status)  # ends the thread alone
    raise _Exit(status)


def _is_interactive() -> bool:
    return hasattr(sys, "ps1") and sys.stdin is not None and sys.stdin.isatty()


def status() -> int:
    """How the program ends: 0, or why other ranks would wait in vain."""
    traceback = getattr(sys, "last_traceback", None)
    # Shells within a program set it too, from frames further in.
    if traceback is None or traceback.tb_frame.f_back is not None:
        return _exit_status
    is_interrupt = isinstance(sys.last_value, KeyboardInterrupt)
    return 128 + signal.SIGINT if is_interrupt else 1


def has_others() -> bool:
    """Are there other ranks? A child that was forked is none itself."""
    mpi = _mpi.loaded()
    return os.getpid() == _pid and mpi is not None and mpi.COMM_WORLD.size > 1


def abort_failed() -> None:
    """End all ranks if this one has failed; return if it has not, or is alone."""
    if status() == 0 or _is_interactive() or not has_others():
        return
    for stream in sys.stdout, sys.stderr:
        try:
            stream.flush()
        except (AttributeError, OSError, ValueError):
            pass  # closed, or none
    _mpi.loaded().COMM_WORLD.Abort(status())


def _abort_before_threads() -> None:
    main = threading.main_thread()
    if any(thread is not main and not thread.daemon
           for thread in threading.enumerate()):
        abort_failed()


@functools.lru_cache(None)
def _install() -> None:
    if "exit" in _hooks.ENABLED:
        sys.exit = _exit
        setattr(_sitebuiltins, "SystemExit", _Exit)  # that exit() and quit() raise
        runner: Any = sys.modules.get("mpi4py.run")
        if hasattr(runner, "set_abort_status"):
            runner.set_abort_status = functools.partial(_set_abort_status, runner.set_abort_status)
    atexit.register(abort_failed)
    if hasattr(threading, "_register_atexit"):
        threading._register_atexit(_abort_before_threads)


def watch() -> None:
    """From here on, a rank that fails ends all. Only for jobs of MPI: other launchers
    do that themselves."""
    if _mpi.is_launched() or has_others():
        _install()
