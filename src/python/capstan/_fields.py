# SPDX-License-Identifier: BSD-3-Clause
"""The key of a tar sample, and its members by their extensions.

Programs ask for these once a sample, so each takes one call of libcapstan_samples, with
arguments that ctypes need not convert.
"""
from __future__ import annotations

import ctypes
import functools
import struct
from typing import Any, Iterable

import numpy

from capstan import _lib

_ROOM = 384  # bytes of an answer, at first
_SAMPLE = _lib.SAMPLE_STRUCT
_FIELD = struct.Struct("PNPNPN")  # struct capstan_field
# These keep the interpreter's lock: to get it back may take milliseconds.
_KEY, _FIELDS = (ctypes.PYFUNCTYPE(ctypes.c_int)((name, _lib.library))
                 for name in ("capstan_sample_key", "capstan_sample_fields"))
_KEY.argtypes = _FIELDS.argtypes = None  # type: ignore[assignment]
_Count = ctypes.c_size_t * 1


@functools.lru_cache(16)
def _answer(size: int, unit: int) -> tuple[Any, ctypes.c_size_t]:
    """The type of an answer of so many bytes, and how many units fit it."""
    return ctypes.c_char * size, ctypes.c_size_t(size // unit)


def _address(array: numpy.ndarray) -> int:
    try:
        return ctypes.addressof(ctypes.c_char.from_buffer(array))  # type: ignore[arg-type]
    except (TypeError, ValueError):  # read-only, or empty
        return array.ctypes.data


def key_of(array: numpy.ndarray, size: int = _ROOM) -> str | None:
    """None: it is no tar sample."""
    kind, room = _answer(size, 1)
    text, length = kind(), _Count()
    if _KEY(_SAMPLE.pack(_address(array), len(array), 0, 0), text, room, length) != 0:
        return None
    if length[0] >= size:
        return key_of(array, length[0] + 1)
    return text.value.decode("utf-8", "surrogateescape")


def members_of(array: numpy.ndarray,
               size: int = _ROOM) -> tuple[list[tuple[str, numpy.ndarray]], int]:
    """(extension, bytes) of each, and 0; or of those before an error, and its code."""
    kind, room = _answer(size, _FIELD.size)
    table, count, base = kind(), _Count(), _address(array)
    rc = _FIELDS(_SAMPLE.pack(base, len(array), 0, 0), table, room, count)
    used = count[0] * _FIELD.size
    if used > size:
        return members_of(array, used)
    members, view = [], array.data
    for _, _, name, name_length, data, length in _FIELD.iter_unpack(table[:used]):
        name, data = name - base, data - base
        members.append((str(view[name:name + name_length], "utf-8", "surrogateescape"),
                        array[data:data + length]))
    return members, rc


class Fields(dict):
    """A dict whose keys are in lower case, as WebDataset has them. What is spelled
    otherwise in the archive ("JPG") is found by that name, too; it is listed so only
    where a sample has both."""

    _listed: dict[str, str] = {}  # by its own spelling

    @classmethod
    def of(cls, members: Iterable[tuple[str, Any]]) -> Fields:
        members = list(members)
        fields = cls(members)
        spelled = "".join(fields)
        if spelled == spelled.lower():
            return fields
        names = {name for name, _ in members}
        fields, listed = cls(), {}
        for name, value in members:
            key = name.lower()
            if key != name and (key in names or key in fields):
                key = name
            if key != name:
                listed[name] = key
            fields[key] = value
        if listed:
            fields._listed = listed
        return fields

    def __missing__(self, name: str) -> Any:
        if name not in self._listed:
            raise KeyError(name)
        return self[self._listed[name]]

    def __contains__(self, name: object) -> bool:
        return dict.__contains__(self, name) or name in self._listed

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in self else default

    def pop(self, name: str, *default: Any) -> Any:
        return super().pop(self._listed.get(name, name), *default)

    def copy(self) -> Fields:
        fields = Fields(self)
        fields._listed = self._listed
        return fields
