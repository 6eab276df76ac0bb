# SPDX-License-Identifier: BSD-3-Clause
"""The structs and calls of capstan/samples.h and capstan/loader.h, through ctypes.

`library` is libcapstan_samples, which needs no MPI; _mpi.py loads the loader. ctypes gives
the interpreter's lock up during each call.
"""
import ctypes
import os
import struct

import numpy

from capstan import _find


class Error(RuntimeError):
    """What failed: `code` is a negative errno, the text names object and cause."""

    def __init__(self, code, text):
        super().__init__(text or os.strerror(-code))
        self.code = code

    def __reduce__(self):
        return type(self), (self.code, str(self))


class Options(ctypes.Structure):
    _fields_ = [
        ("batch", ctypes.c_uint64),
        ("epochs", ctypes.c_uint64),
        ("epoch", ctypes.c_uint64),
        ("step", ctypes.c_uint64),
        ("seed", ctypes.c_uint64),
        ("shuffle", ctypes.c_int),
        ("tail", ctypes.c_int),
        ("window", ctypes.c_uint32),
        ("weight", ctypes.c_uint32),
        ("group", ctypes.c_uint32),
        ("depth", ctypes.c_uint32),
        ("memory_max", ctypes.c_uint64),
        ("files_max", ctypes.c_uint32),
        ("reserved", ctypes.c_uint32),
        ("progress", ctypes.c_int),
        ("is_unchecked", ctypes.c_int),
        ("is_independent", ctypes.c_int),
        ("index", ctypes.c_char_p),
        ("info", ctypes.c_void_p),
    ]


class CSample(ctypes.Structure):
    _fields_ = [
        ("data", ctypes.c_void_p),
        ("length", ctypes.c_size_t),
        ("number", ctypes.c_uint64),
        ("is_padding", ctypes.c_int),
    ]


# An array of CSample, for NumPy.
SAMPLE_ROW = numpy.dtype([("data", "u8"), ("length", "u8"), ("number", "u8"),
                          ("is_padding", "i4")], align=True)
SAMPLE_STRUCT = struct.Struct("PNQi4x")  # one, for Python


class CBatch(ctypes.Structure):
    _fields_ = [
        ("epoch", ctypes.c_uint64),
        ("step", ctypes.c_uint64),
        ("steps", ctypes.c_uint64),
        ("count", ctypes.c_size_t),
        ("samples", ctypes.POINTER(CSample)),
    ]


class Stats(ctypes.Structure):
    _fields_ = [
        ("steps", ctypes.c_uint64),
        ("samples", ctypes.c_uint64),
        ("bytes", ctypes.c_uint64),
        ("reads", ctypes.c_uint64),
        ("opens", ctypes.c_uint64),
        ("wait_seconds", ctypes.c_double),
        ("first_wait_seconds", ctypes.c_double),
    ]


def declare_loader(library: ctypes.CDLL) -> ctypes.CDLL:
    """MPI's handles go as pointers, also where they are ints: in the same register."""
    pointer = ctypes.c_void_p
    signatures = {
        "open": (ctypes.c_int, [pointer, ctypes.c_char_p,
                                ctypes.POINTER(Options),
                                ctypes.POINTER(pointer)]),
        "next": (ctypes.c_int, [pointer, ctypes.POINTER(CBatch)]),
        "keep": (ctypes.c_int, [pointer, ctypes.POINTER(pointer),
                                ctypes.POINTER(ctypes.c_size_t)]),
        "progress": (None, [pointer]),
        "error": (ctypes.c_char_p, [pointer]),
        "close": (None, [ctypes.POINTER(pointer)]),
        "samples": (ctypes.c_uint64, [pointer]),
        "steps": (ctypes.c_uint64, [pointer]),
        "stats": (None, [pointer, ctypes.POINTER(Stats)]),
        "type": (ctypes.c_char_p, [pointer]),
        "name": (ctypes.c_char_p, [pointer, ctypes.c_uint64]),
        "index_sum": (ctypes.c_uint32, [pointer]),
    }
    for name, (result, arguments) in signatures.items():
        call = getattr(library, "capstan_loader_" + name)
        call.restype, call.argtypes = result, arguments
    library.capstan_launch_check.restype = ctypes.c_int
    library.capstan_launch_check.argtypes = [pointer, ctypes.c_char_p,
                                             ctypes.c_char_p]
    return library


def _load() -> ctypes.CDLL:
    library = _find.load("libcapstan_samples.so.0")
    pointer, size_p = ctypes.c_void_p, ctypes.POINTER(ctypes.c_size_t)
    samples_p, u32, u64 = ctypes.POINTER(CSample), ctypes.c_uint32, ctypes.c_uint64
    for name, result, arguments in (
            ("room", ctypes.c_size_t, [ctypes.c_size_t]),
            ("prepare", ctypes.c_int, [pointer, ctypes.c_size_t]),
            ("attach", ctypes.c_int, [pointer, ctypes.POINTER(Options), u32, u32,
                                      ctypes.POINTER(pointer)]),
            ("close", None, [ctypes.POINTER(pointer)]),
            ("count", u64, [pointer]),
            ("steps", u64, [pointer]),
            ("share", ctypes.c_size_t, [pointer]),
            ("step", ctypes.c_int, [pointer, u64, u64, samples_p, size_p]),
            ("prefetch", ctypes.c_int64, [pointer, u64]),
            ("lengths", ctypes.c_int, [pointer, samples_p, ctypes.c_size_t]),
            ("extents", ctypes.c_int, [pointer, samples_p, ctypes.c_size_t,
                                       ctypes.POINTER(pointer), size_p]),
            ("check", ctypes.c_int, [pointer, samples_p, ctypes.c_size_t, size_p]),
            ("sums", None, [pointer, samples_p, ctypes.c_size_t, pointer]),
            ("steps_at_once", u64, [pointer]),
            ("file", ctypes.c_char_p, [pointer, u64]),
            ("name", ctypes.c_char_p, [pointer, u64]),
            ("type", ctypes.c_char_p, [pointer])):
        call = getattr(library, "capstan_samples_" + name)
        call.restype, call.argtypes = result, arguments
    return library


library = _load()
