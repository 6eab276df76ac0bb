# SPDX-License-Identifier: BSD-3-Clause
"""Where Capstan's libraries are: beside $CAPSTAN_LOADER_LIBRARY, or what that
names itself; else in this package (a wheel); else installed together with it; else
where the dynamic linker finds them."""
from __future__ import annotations

import ctypes
import os
import pathlib
import struct

_HERE = pathlib.Path(__file__).resolve().parent
_PT_LOAD, _PT_DYNAMIC, _DT_NEEDED, _DT_STRTAB = 1, 2, 1, 5


def find(name: str) -> str:
    places = [_HERE / "lib", *list(_HERE.parents)[2:3]]  # LIBDIR/capstan/python/capstan
    given = os.environ.get("CAPSTAN_LOADER_LIBRARY")
    if given:
        loader = pathlib.Path(given)
        if loader.name.startswith(name):
            return given
        places.insert(0, loader.parent)
        if loader.parent.name == ".libs":  # of a build tree
            places.insert(0, loader.parents[2] / "client" / ".libs")
    for place in places:
        if (place / name).exists():
            return str(place / name)
    return name


def load(name: str) -> ctypes.CDLL:
    return ctypes.CDLL(find(name))


def needed(path: str) -> list[str]:
    """The libraries that a shared object names (elf(5), 64 bits), without loading it.
    [] if it is none."""
    try:
        data = pathlib.Path(path).read_bytes()
        first, size, count = struct.unpack_from("=32xQ14xHH", data)
        segments = [struct.unpack_from("=I4xQQ8xQ", data, first + i * size)
                    for i in range(count)]
        tags = [tag for kind, offset, _, length in segments if kind == _PT_DYNAMIC
                for tag in struct.iter_unpack("=qQ", data[offset:offset + length])]
        table = {tag: value for tag, value in tags}[_DT_STRTAB]
        names, = (offset + table - address for kind, offset, address, length in segments
                  if kind == _PT_LOAD and address <= table < address + length)
        return [os.fsdecode(data[names + at:data.index(0, names + at)])
                for tag, at in tags if tag == _DT_NEEDED]
    except (OSError, KeyError, ValueError, OverflowError, struct.error):
        return []
