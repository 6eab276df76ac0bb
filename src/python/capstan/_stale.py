# SPDX-License-Identifier: BSD-3-Clause
"""Compares an index with its files, without MPI. src/loader/plan/stale.c does the work.

The first rank that opens an index lists the files, and leaves the result in PyTorch's store. The
other ranks wait for that result, and list the files only to word a failure. A rank without a store
cannot hear from another, so it compares for itself.
"""
from __future__ import annotations

import contextlib
import ctypes
import datetime
import errno
import os
import sys
import warnings
from typing import TYPE_CHECKING, Any, Callable

from capstan import _client, _lib

if TYPE_CHECKING:
    from capstan._alone import Samples

_WAIT = datetime.timedelta(minutes=5)  # for a rank that may have been killed
_TEXT_MAX = 1024
_pointer = ctypes.c_void_p
_LIST = ctypes.CFUNCTYPE(ctypes.c_int, _pointer, ctypes.c_char_p, _pointer, _pointer)
_READ = ctypes.CFUNCTYPE(ctypes.c_int, _pointer, ctypes.c_char_p, ctypes.c_uint64, _pointer,
                         ctypes.c_size_t, ctypes.POINTER(ctypes.c_uint64))


class _Sources(ctypes.Structure):
    _fields_ = [("dataset", ctypes.c_char_p), ("index", ctypes.c_char_p), ("list", _LIST),
                ("read", _READ), ("ctx", _pointer)]


_check = _lib.library.capstan_samples_check_sources
_check.argtypes = [_pointer, ctypes.POINTER(_Sources), ctypes.c_char_p]


def _compare(samples: Samples, handle: ctypes.c_void_p, open_file: Callable[[str], Any]) -> None:
    escaped: list[BaseException] = []

    def for_c(call: Callable[..., None]) -> Callable[..., int]:
        def guarded(_: object, path: bytes, *arguments: Any) -> int:
            try:
                call(os.fsdecode(path), *arguments)
                return 0
            except OSError as error:
                return -(error.errno or errno.EIO)
            except BaseException as error:  # it cannot pass through C
                escaped.append(error)
                return -errno.EINTR
        return guarded

    def scan(path: str, each: int, ctx: int) -> None:
        _client.session().call("dir_scan", _client.strip(path), each, ctx)

    def read(path: str, offset: int, buffer: int, length: int, size: Any) -> None:
        with open_file(path) as file:
            size[0] = file.seek(0, os.SEEK_END)
            if length > 0:
                file.seek(offset)
                file.readinto((ctypes.c_char * length).from_address(buffer))

    text = ctypes.create_string_buffer(_TEXT_MAX)
    rc = _check(handle, _Sources(os.fsencode(samples.path), os.fsencode(samples.index or "index"),
                                 _LIST(for_c(scan)), _READ(for_c(read))), text)
    if escaped:
        raise escaped[0]
    if rc != 0:
        raise _lib.Error(rc, os.fsdecode(text.value))


def _take_turn(samples: Samples) -> Callable[[bool], None] | None:
    """None if another rank has found the files right. Else a function that takes this rank's
    result. The n-th open of one rank goes with the n-th open of the others."""
    from capstan import _ranks, _versions  # they import this module

    with contextlib.suppress(RuntimeError):  # the store has ended, or ranks are not known
        if (store := _versions._store()) is not None:
            key = ascii(("capstan/sources", os.environ.get("TORCHELASTIC_RESTART_COUNT"),
                         samples.index_path, samples.index_sum))
            key += f"/{store.add(f'{key}/rank/{_ranks.find().rank}', 1)}"
            if store.add(f"{key}/ranks", 1) == 1:
                return lambda is_right: store.set(key, "right" if is_right else "wrong")
            store.wait([key], _WAIT)
            if store.get(key) == b"right":
                return None
    return lambda is_right: None


def check(samples: Samples, handle: ctypes.c_void_p, open_file: Callable[[str], Any],
          is_strict: bool) -> None:
    """Refuse a stale index. A rank's first worker does that for all its workers."""
    data: Any = sys.modules.get("torch.utils.data")
    worker = data and data.get_worker_info()
    if worker and worker.id > 0 or (report := _take_turn(samples)) is None:
        return
    is_right = False
    try:
        _compare(samples, handle, open_file)
        is_right = True
    except _lib.Error as error:
        if is_strict or error.code != -errno.ESTALE:
            raise
        warnings.warn(str(error), RuntimeWarning)
    finally:
        with contextlib.suppress(RuntimeError):  # the others have ended
            report(is_right)
