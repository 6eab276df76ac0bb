# SPDX-License-Identifier: BSD-3-Clause
"""Decodes the rows that capstan.convert has stored, without PyArrow.

The index says {"table": {"columns": [[NAME, TYPE], ...], "label": NAME, "classes": [...]}};
the last two are optional. Numbers are little-endian, and nothing is aligned.

    row             a byte for each column, 1 if it is null; then the slot of each column;
                    then the rest of each column
    values(T, n)    a byte; if that is 1, a byte for each value, 1 if it is null; then n slots;
                    then the rest of these

    TYPE                            slot                rest of n values
    ["null"]                        nothing
    ["number", "int32"]             the number; "bool" has a byte
    ["timestamp", UNIT, ZONE]       i64 since 1970, in UTC if there is a zone
    ["date" | "time" | "duration", UNIT]    i64
    ["decimal", BYTES, SCALE]       an integer of so many bytes
    ["uuid"], ["interval"]          16 bytes, as in Arrow
    ["string"], ["binary"]          u32 length          their bytes
    ["json"]                        the same: JSON, whose value counts
    ["csv", KIND]                   the same: text that spells a value of this kind
    ["csv", KIND, SEPARATOR]        the same, with separators of thousands of this sort
    ["list", T]                     u32 length          values(T, the sum of the lengths)
    ["map", STRUCT]                 the same, of a struct of key and value
    ["struct", [[NAME, T], ...]]    nothing             values(T, n) of each field

So a row is laid out as an Arrow batch of one row is, and is written without a loop in Python.
"""
from __future__ import annotations

import datetime
import decimal
import functools
import importlib
import itertools
import json
import re
import struct
import uuid
import zoneinfo
from typing import Any, Callable, Sequence

import numpy

# Cells of CSV that are null in a column that is not text.
CSV_NULLS = ("", "NA", "N/A", "n/a", "#N/A", "<NA>", "NULL", "null", "None", "\\N")
# The spellings of each sort of separator, as in src/loader/format/cells.c.
THOUSANDS = {",": ",", ".": ".", "'": "'\u2019", " ": " \u00a0\u202f"}
NANOSECONDS = {"D": 86400 * 10**9, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_CODES = {"bool": "?", "int8": "b", "uint8": "B", "int16": "h", "uint16": "H", "int32": "i",
          "uint32": "I", "int64": "q", "uint64": "Q", "float16": "e", "float32": "f",
          "float64": "d"}
_EPOCH = datetime.datetime(1970, 1, 1)
_MOMENT = re.compile(r"(.{10})(?:.(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?)?(.*)")


@functools.lru_cache(None)
def _pandas() -> Any:
    try:
        return importlib.import_module("pandas")
    except ImportError:
        return None


@functools.lru_cache(None)
def _zone(name: str) -> datetime.tzinfo:
    if name in ("UTC", "Z"):
        return datetime.timezone.utc
    offset = re.fullmatch(r"([+-])(\d\d):?(\d\d)?", name)
    if offset is None:
        return zoneinfo.ZoneInfo(name)
    minutes = int(offset[2]) * 60 + int(offset[3] or 0)
    return datetime.timezone(datetime.timedelta(minutes=-minutes if offset[1] == "-" else minutes))


def _delta(unit: Any, count: int) -> datetime.timedelta:
    return datetime.timedelta(microseconds=count * NANOSECONDS[unit] // 1000)


def _timestamp(unit: Any, zone: str | None, count: int) -> Any:
    """As PyArrow gives it; NumPy's type holds what PyArrow would refuse."""
    if unit == "ns" and _pandas() is not None:
        return _pandas().Timestamp(count, unit="ns", tz=_zone(zone) if zone else None)
    if unit == "ns" and count % 1000 != 0:
        return numpy.datetime64(count, unit)
    try:
        moment = _EPOCH + _delta(unit, count)
        return moment.replace(tzinfo=_zone("UTC")).astimezone(_zone(zone)) if zone else moment
    except OverflowError:
        return numpy.datetime64(count, unit)


def _date(unit: Any, count: int) -> Any:
    try:
        return _EPOCH.date() + _delta(unit, count)
    except OverflowError:
        return numpy.datetime64(count, unit)


def _time(unit: Any, count: int) -> datetime.time:
    return (_EPOCH + _delta(unit, count)).time()


def _duration(unit: Any, count: int) -> Any:
    if unit == "ns" and _pandas() is not None:
        return _pandas().Timedelta(count, unit="ns")
    if unit == "ns" and count % 1000 != 0:
        return numpy.timedelta64(count, unit)
    try:
        return _delta(unit, count)
    except OverflowError:
        return numpy.timedelta64(count, unit)


def _decimal(scale: int, data: bytes) -> decimal.Decimal:
    return decimal.Decimal(f"{int.from_bytes(data, 'little', signed=True)}E{-scale}")


def _spelled_moment(text: str) -> Any:
    day, hour, minute, second, fraction, zone = _MOMENT.findall(text)[0]
    moment = datetime.datetime.fromisoformat(day).replace(
        hour=int(hour or 0), minute=int(minute or 0), second=int(second or 0))
    offset = _zone(zone or "Z").utcoffset(None) or datetime.timedelta()
    seconds = (moment - _EPOCH - offset) // _delta("s", 1)
    is_fine = fraction[6:].strip("0") and abs(seconds) < 2**63 // 10**9  # the years 1677 to 2262
    unit, digits = ("ns", 9) if is_fine else ("us", 6)
    return _timestamp(unit, zone and "UTC",
                      seconds * 10**digits + int(fraction[:digits].ljust(digits, "0")))


_TEMPORAL: dict[str, tuple[Callable[..., Any], str]] = {
    "timestamp": (_timestamp, "M8"), "date": (_date, "M8"), "time": (_time, "m8"),
    "duration": (_duration, "m8")}
_SPELLED: dict[str, Callable[[str], Any]] = {
    "null": str, "int": int, "float": float,
    "float with comma": lambda text: float(text.replace(",", ".")),
    "bool": lambda text: text.lower() == "true", "date": datetime.date.fromisoformat,
    "timestamp": _spelled_moment, "timestamp with zone": _spelled_moment}


class _Node:
    """The decoder of a type; this one is that of "null". `code` is the slot's, for struct."""

    code = "0s"

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        """The values of these slots, and where their bytes end."""
        return [None] * len(slots), at

    def slots(self, count: int, data: memoryview, at: int) -> tuple[Any, int]:
        code = f"<{count}{self.code}" if len(self.code) == 1 else "<" + self.code * count
        return struct.unpack_from(code, data, at), at + struct.calcsize(code)

    def values(self, count: int, data: memoryview, at: int) -> tuple[Any, int]:
        nulls = data[at + 1:at + 1 + count] if data[at] else b""
        slots, at = self.slots(count, data, at + 1 + len(nulls))
        values, at = self.rest(slots, data, at)
        if nulls:
            values = [None if is_null else value for is_null, value in zip(nulls, values)]
        return values, at


class _Slot(_Node):
    """Values that have no rest."""

    def __init__(self, code: str, make: Callable[[Any], Any] | None = None):
        self.code, self.make = code, make

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        return list(slots if self.make is None else map(self.make, slots)), at


class _Array(_Node):
    """Numbers for NumPy."""

    def __init__(self, code: str, dtype: str):
        self.code, self.dtype = code, numpy.dtype(dtype).newbyteorder("<")

    def slots(self, count: int, data: memoryview, at: int) -> tuple[Any, int]:
        end = at + count * self.dtype.itemsize
        return numpy.frombuffer(data[at:end], self.dtype), end

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        return numpy.array(slots, self.dtype), at


class _Bytes(_Node):
    code = "I"

    def __init__(self, make: Callable[[memoryview], Any]):
        self.make = make

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        values = []
        for length in slots:
            values.append(self.make(data[at:at + length]))
            at += length
        return values, at


class _List(_Node):
    code = "I"

    def __init__(self, item: _Node):
        self.item = item

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        items, at = self.item.values(sum(slots), data, at)
        if len(slots) == 1:
            return [items], at
        return [items[end - length:end]
                for length, end in zip(slots, itertools.accumulate(slots))], at


class _Struct(_Node):
    """Without names, its values are tuples."""

    def __init__(self, fields: list[_Node], names: list[str] | None):
        self.fields, self.names = fields, names

    def rest(self, slots: Sequence[Any], data: memoryview, at: int) -> tuple[Any, int]:
        columns = []
        for field in self.fields:
            values, at = field.values(len(slots), data, at)
            columns.append(values)
        rows = zip(*columns) if columns else [()] * len(slots)
        if self.names is None:
            return list(rows), at
        return [dict(zip(self.names, row)) for row in rows], at


def _text(data: memoryview) -> str:
    return str(data, "utf-8")


def _cell(make: Callable[[str], Any], data: memoryview) -> Any:
    text = str(data, "utf-8").strip(" ")
    return None if text in CSV_NULLS else make(text)


def _spelled(kind: str, separator: str | None = None) -> Callable[[str], Any]:
    if separator is None:
        return _SPELLED[kind]
    without = str.maketrans("", "", THOUSANDS[separator])
    return lambda text: _SPELLED[kind](text.translate(without))


def _node(kind: list[Any], as_arrays: bool) -> _Node:
    name, *options = kind
    if name == "number":
        return _Array(_CODES[options[0]], options[0]) if as_arrays else _Slot(_CODES[options[0]])
    if name in _TEMPORAL:
        make, dtype = _TEMPORAL[name]
        return _Array("q", f"{dtype}[{options[0]}]") if as_arrays else \
            _Slot("q", functools.partial(make, *options))
    if name == "json" and not as_arrays:
        return _Bytes(lambda data: json.loads(_text(data)) if data else None)
    if name in ("string", "binary", "json"):
        if as_arrays:
            return _Bytes(functools.partial(numpy.frombuffer, dtype="u1"))
        return _Bytes(_text) if name == "string" else _Bytes(bytes)
    if name == "csv":
        return _Bytes(functools.partial(_cell, _spelled(*options)))
    if name == "list":
        return _List(_node(options[0], as_arrays))
    if name == "map":
        return _List(_Struct([_node(field, as_arrays) for _, field in options[0][1]], None))
    if name == "struct":
        return _Struct([_node(field, as_arrays) for _, field in options[0]],
                       [field for field, _ in options[0]])
    if name == "decimal":
        return _Slot(f"{options[0]}s", functools.partial(_decimal, options[1]))
    if name == "uuid":
        return _Slot("16s", lambda data: uuid.UUID(bytes=data))
    if name == "interval":
        return _Slot("16s", struct.Struct("<iiq").unpack)
    if name != "null":
        raise ValueError(f"a column of type {name} needs a later release of Capstan")
    return _Node()


class Decoder:
    """Turns the bytes of a row into a dict. as_arrays: as Sample.fields() has them."""

    def __init__(self, columns: list[list[Any]], as_arrays: bool):
        nodes = [_node(kind, as_arrays) for _, kind in columns]
        self._names = [name for name, _ in columns]
        self._no_nulls = bytes(len(nodes))
        self._head = struct.Struct(f"<{len(nodes)}s" + "".join(node.code for node in nodes))
        self._unfinished = [(i, node.rest) for i, node in enumerate(nodes)
                            if not isinstance(node, _Slot) or node.make is not None]

    def __call__(self, array: numpy.ndarray) -> dict[str, Any]:
        data, at = array.data, self._head.size
        nulls, *values = self._head.unpack_from(data)
        for i, rest in self._unfinished:
            (values[i],), at = rest((values[i],), data, at)
        if nulls != self._no_nulls:
            values = [None if is_null else value for is_null, value in zip(nulls, values)]
        return dict(zip(self._names, values))
