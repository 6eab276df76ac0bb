# SPDX-License-Identifier: BSD-3-Clause
"""This process's MPI, if it has one, and libcapstan_loader on it.

The process's MPI is mpi4py's. A loader is loaded only if the library that it was linked
with is in the process already, so there is never a second MPI.
"""
from __future__ import annotations

import contextlib
import ctypes
import functools
import glob
import importlib
import importlib.util
import multiprocessing
import os
import re
import sys
from typing import Any

from capstan import _find

_LOADER = "libcapstan_loader.so.0"
_COMPONENT = "mca_io_capstan.so"
_COMPONENT_TABLE = "mca_io_capstan_component_multifile_5"  # base/multifile.h
_MPI_LIBRARY = re.compile(r"libmpi\w*\.so")
_MPICH_LIBRARY = re.compile(r"libmpi\w*\.so\.12$")  # of MPICH and its descendants
_TEXT_MAX = 768  # CAPSTAN_LAUNCH_TEXT_MAX


def is_launched() -> bool:
    """Has a launcher of MPI started this process, or one of its ancestors?"""
    return any(name in os.environ
               for name in ("OMPI_COMM_WORLD_SIZE", "PMI_SIZE", "PMIX_RANK"))


def is_worker() -> bool:
    """A child of multiprocessing is no rank of MPI, though it has a rank's environment.
    One that is spawned has no parent_process() while it imports the main module."""
    return multiprocessing.parent_process() is not None or \
        getattr(multiprocessing.current_process(), "_inheriting", False)


def keep_from_children() -> None:
    """Children that import mpi4py must not call MPI_Init as this rank: they would die."""
    if is_launched() and loaded() is not None:
        os.environ["MPI4PY_RC_INITIALIZE"] = "false"


def loaded() -> Any:
    """The module mpi4py.MPI while MPI is initialised, else None."""
    module = sys.modules.get("mpi4py.MPI")
    if module is None or not module.Is_initialized() or module.Is_finalized():
        return None
    return module


def start() -> Any:
    """As loaded(), but imports mpi4py first, which calls MPI_Init: collective under a
    launcher. Not in a worker, and not an MPI that this launcher cannot start."""
    if "mpi4py.MPI" not in sys.modules and not is_worker():
        try:
            spec = importlib.util.find_spec("mpi4py.MPI")
            names = _find.needed(spec.origin or "") if spec else []
            if "OMPI_COMM_WORLD_SIZE" not in os.environ or \
                    not any(map(_MPICH_LIBRARY.match, names)):
                importlib.import_module("mpi4py.MPI")
        except (ImportError, RuntimeError):  # no mpi4py, or it finds no MPI
            return None
    return loaded()


def handle(thing: Any) -> int | None:
    """The C handle behind an mpi4py object: a pointer in Open MPI, an int in MPICH."""
    module = sys.modules["mpi4py.MPI"]
    kind: Any = ctypes.c_uint if module._sizeof(thing) == 4 else ctypes.c_void_p
    return kind.from_address(module._addressof(thing)).value


def _is_in_process(name: str) -> bool:
    try:
        ctypes.CDLL(name, os.RTLD_NOLOAD)
    except OSError:
        return False
    return True


def _loaders() -> list[str]:
    """Their files: there may be one for each MPI."""
    beside = os.path.dirname(_find.find("libcapstan_samples.so.0"))
    if not beside:  # the dynamic linker has found it
        with open("/proc/self/maps", encoding="utf-8", errors="surrogateescape") as maps:
            beside = next((os.path.dirname(line[line.index("/"):]) for line in maps
                           if "/libcapstan_samples.so" in line), "")
    return [os.environ.get("CAPSTAN_LOADER_LIBRARY") or _find.find(_LOADER),
            *sorted(glob.glob(glob.escape(beside) + "/libcapstan_loader*.so.0"))]


@functools.lru_cache(None)
def loader() -> ctypes.CDLL | None:
    """libcapstan_loader for the MPI that is loaded. None: it was built for another."""
    from capstan import _lib

    for path in _loaders():
        names = list(filter(_MPI_LIBRARY.match, _find.needed(path)))
        if names and all(map(_is_in_process, names)):
            return _lib.declare_loader(ctypes.CDLL(path))
    return None


def _loads_component() -> bool:
    """A quick yes: capstan_launch_check() has Open MPI load all its components, which takes
    a quarter of a second. An open loads those for files alone."""
    module = loaded()
    if module.get_vendor()[0] != "Open MPI" or \
            module.FILE_NULL.Get_errhandler() != module.ERRORS_RETURN:
        return False
    with contextlib.suppress(module.Exception):
        module.File.Open(module.COMM_SELF, "/proc/self/no-file", module.MODE_RDONLY)
    try:
        component = ctypes.CDLL(_COMPONENT, os.RTLD_NOLOAD)
        return bool(ctypes.c_void_p.in_dll(component, _COMPONENT_TABLE).value)
    except (OSError, ValueError):  # it is not loaded, or of another release
        return False


@functools.lru_cache(None)
def has_capstan() -> bool:
    """Does MPI_File_open of the MPI that is loaded know "capstan:"?"""
    library = loader()
    return library is not None and (_loads_component() or library.capstan_launch_check(
        handle(loaded().COMM_NULL), b"capstan:", ctypes.create_string_buffer(_TEXT_MAX)) == 0)
