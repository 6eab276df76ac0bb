# SPDX-License-Identifier: BSD-3-Clause
"""Arrow's types and arrays in the layout of _rows.py.

An array becomes segments: buffers, each with the offsets of every row's bytes in it. Most are
Arrow's own buffers, so a value is copied once, when shards.py joins the segments.
"""
from __future__ import annotations

from typing import Any, Sequence

import numpy
import pyarrow
from pyarrow import types

from capstan._rows import NANOSECONDS
from capstan.convert.files import Refused, excerpt
from capstan.convert.shards import Segment

Kind = list  # a TYPE of _rows.py
_NUMBERS = {pyarrow.type_for_alias(name).id: name
            for name in ("bool", "float16", "float32", "float64",
                         *(f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)))}
_STRINGS = "string", "large_string", "string_view"
_BINARIES = "binary", "large_binary", "binary_view"
_LISTS = (pyarrow.ListType, pyarrow.LargeListType, pyarrow.FixedSizeListType)
_TEMPORAL = "timestamp", "date", "time", "duration"
_LARGE = {type.id for type in (pyarrow.large_string(), pyarrow.large_binary(),
                               pyarrow.large_list(pyarrow.null()))}
_NO_BYTES = numpy.empty(0, numpy.uint8)


def _is_list_view(type: Any) -> bool:
    return str(type).startswith(("list_view<", "large_list_view<"))


def _fields(fields: Any) -> list[list[Any]]:
    found = [[field.name, kind_of(field.type)] for field in fields]
    if len(dict(found)) < len(found):
        names = [name for name, _ in found]
        raise Refused("several columns or fields are named "
                      f"{next(name for name in names if names.count(name) > 1)!r}")
    return found


def _nested_kind(type: Any) -> Kind:
    if isinstance(type, pyarrow.BaseExtensionType):
        special = {"arrow.uuid": ["uuid"], "arrow.bool8": ["number", "bool"]}
        return special.get(type.extension_name) or kind_of(type.storage_type)
    if types.is_dictionary(type) or types.is_run_end_encoded(type):
        return kind_of(type.value_type)
    if types.is_map(type):
        return ["map", ["struct", [["key", kind_of(type.key_type)],
                                   ["value", kind_of(type.item_type)]]]]
    if isinstance(type, _LISTS) or _is_list_view(type):
        return ["list", kind_of(type.value_type)]
    if types.is_struct(type):
        return ["struct", _fields(type)]
    raise Refused(f"a column of type {type} is not supported; --columns names the others")


def kind_of(type: Any) -> Kind:
    if type.id in _NUMBERS:
        return ["number", _NUMBERS[type.id]]
    name = str(type)
    if name in _STRINGS:
        return ["string"]
    if name in _BINARIES or types.is_fixed_size_binary(type):
        return ["binary"]
    if types.is_timestamp(type):
        return ["timestamp", type.unit, type.tz]
    if types.is_date(type):
        return ["date", "D" if types.is_date32(type) else "ms"]
    if types.is_time(type) or types.is_duration(type):
        return ["time" if types.is_time(type) else "duration", type.unit]
    if types.is_decimal(type):
        return ["decimal", type.bit_width // 8, type.scale]
    if name in ("null", "month_day_nano_interval"):
        return [name.split("_")[-1]]
    return _nested_kind(type)


def choose(names: Sequence[str], wanted: list[str] | None) -> list[str]:
    """The names that --columns leaves."""
    missing = sorted(set(wanted or ()).difference(names))
    if missing:
        raise Refused(f"it has no column {excerpt(missing)}, only {excerpt(names, 20)}")
    return list(wanted or names)


def columns_of(schema: Any, names: list[str]) -> list[list[Any]]:
    kept = set(names)
    return _fields(field for field in schema if field.name in kept)


def spell(kind: Kind) -> str:
    name, *options = kind
    if name in ("number", "csv"):
        return options[0]
    if name == "struct":
        return "{" + ", ".join(f"{field}: {spell(own)}" for field, own in options[0]) + "}"
    if name in ("list", "map"):
        return f"{name}<{spell(options[0])}>"
    options = [str(option) for option in options if option is not None]
    return name + (f"[{', '.join(options)}]" if options else "")


def unify(one: Kind, other: Kind, name: str = "") -> Kind:
    """A type for the values of both. Writers such as pandas choose types shard by shard: null
    where all values are missing, and floats for integers where some are."""
    if one == other or other == ["null"]:
        return one
    if one == ["null"]:
        return other
    if one[0] == other[0] == "number" and "bool" not in (one[1], other[1]):
        return ["number", numpy.promote_types(one[1], other[1]).name]
    if one[0] == other[0] and one[0] in _TEMPORAL and one[2:] == other[2:]:
        return min(one, other, key=lambda kind: NANOSECONDS[kind[1]])
    if one[0] == other[0] and one[0] in ("list", "map"):
        return [one[0], unify(one[1], other[1], name)]
    if one[0] != "struct" or other[0] != "struct":
        raise Refused(f"column {name} is {spell(other)}, not {spell(one)}")
    others = dict(other[1])
    differing = sorted(others.keys() ^ dict(one[1]).keys())
    if differing:
        raise Refused("only one has the column " +
                      excerpt(f"{name}.{field}".lstrip(".") for field in differing))
    return ["struct", [[field, unify(kind, others[field], f"{name}.{field}".lstrip("."))]
                       for field, kind in one[1]]]


def _plain(array: Any) -> Any:
    """The same values without a dictionary, an extension or views."""
    type = array.type
    if type.id in _NUMBERS:
        return array
    if isinstance(type, pyarrow.BaseExtensionType):
        return _plain(array.storage)
    if types.is_dictionary(type):
        return _plain(array.dictionary).take(array.indices)
    if types.is_run_end_encoded(type):
        from pyarrow import compute
        return _plain(compute.run_end_decode(array))
    if str(type) in ("string_view", "binary_view"):
        return array.cast("large_" + str(type)[:-len("_view")])
    return array


def _view(array: Any, dtype: Any, more: int = 0) -> numpy.ndarray:
    """The array's numbers, or its offsets."""
    dtype = numpy.dtype(dtype)
    if len(array) == 0:
        return numpy.zeros(more, dtype)
    return numpy.frombuffer(array.buffers()[1], dtype, len(array) + more,
                            array.offset * dtype.itemsize)


def _bits(array: Any, number: int) -> numpy.ndarray:
    skip, first = array.offset % 8, array.offset // 8
    packed = numpy.frombuffer(array.buffers()[number], numpy.uint8, offset=first)
    return numpy.unpackbits(packed, count=skip + len(array), bitorder="little")[skip:]


def _nulls(array: Any) -> numpy.ndarray | None:
    """1 for each value that is null. None: there is none."""
    if array.null_count == 0:
        return None
    return numpy.ones(len(array), numpy.uint8) if types.is_null(array.type) else _bits(array, 0) ^ 1


def _offsets(array: Any) -> numpy.ndarray:
    type = array.type
    if types.is_fixed_size_binary(type) or types.is_fixed_size_list(type):
        size = type.byte_width if types.is_fixed_size_binary(type) else type.list_size
        return numpy.arange(array.offset, array.offset + len(array) + 1, dtype=numpy.int64) * size
    return _view(array, "i8" if type.id in _LARGE else "i4", 1).astype(numpy.int64)


def cells(array: Any) -> Segment:
    """The bytes of each string."""
    data = array.buffers()[-1]
    return Segment(numpy.frombuffer(data, numpy.uint8) if data else _NO_BYTES, _offsets(array))


def _slot_type(kind: Kind) -> numpy.dtype:
    if kind[0] == "number":
        return numpy.dtype(kind[1])
    if kind[0] in ("decimal", "uuid", "interval"):
        return numpy.dtype(f"V{kind[1] if kind[0] == 'decimal' else 16}")
    return numpy.dtype("<i8" if kind[0] in _TEMPORAL else "<u4")


def _fixed_slots(array: Any, kind: Kind, nulls: numpy.ndarray | None) -> numpy.ndarray:
    dtype = _slot_type(kind)
    if types.is_null(array.type):
        return numpy.zeros(len(array), dtype)
    own = kind_of(array.type)
    if types.is_boolean(array.type):
        slots = _bits(array, 1).view(bool) if len(array) else numpy.zeros(0, bool)
    elif kind[0] in _TEMPORAL:
        slots = _view(array, f"i{array.type.bit_width // 8}")
    else:
        slots = _view(array, own[1] if kind[0] == "number" else dtype)
    if nulls is not None:  # whatever lies there must not reach the shard
        slots = slots.copy()
        slots[nulls.view(bool)] = numpy.zeros((), slots.dtype)
    widened, is_exact = slots.astype(dtype, copy=False), True
    if kind[0] in _TEMPORAL and own != kind:
        factor = NANOSECONDS[own[1]] // NANOSECONDS[kind[1]]
        widened = widened * factor
        is_exact = numpy.array_equal(widened // factor, slots)
    elif slots.dtype.kind in "iu" and dtype.kind == "f":
        with numpy.errstate(invalid="ignore"):
            is_exact = numpy.array_equal(widened.astype(slots.dtype), slots)
    if not is_exact:
        raise Refused(f"it has values of {spell(own)} that do not fit into {spell(kind)}, which "
                      "other files have in that column")
    return widened


def _check_text(array: Any) -> None:
    try:
        array.validate(full=True)
    except pyarrow.ArrowInvalid as error:
        raise Refused(f"a column of text is damaged: {error}") from error


def _items(array: Any) -> tuple[Any, numpy.ndarray]:
    """The items of lists, and the offset of each list among them."""
    if types.is_null(array.type):
        return pyarrow.nulls(0), numpy.zeros(len(array) + 1, numpy.int64)
    if _is_list_view(array.type):
        sizes, nulls = _view(array.sizes, str(array.sizes.type)), _nulls(array)
        sizes = sizes if nulls is None else sizes * (nulls ^ 1)
        # flatten() cannot make an empty array of an extension type.
        items = array.flatten() if sizes.any() else array.values.slice(0, 0)
        return items, numpy.concatenate([[0], numpy.cumsum(sizes, dtype=numpy.int64)])
    offsets = _offsets(array)
    return array.values.slice(offsets[0], offsets[-1] - offsets[0]), offsets - offsets[0]


def _encode(array: Any, kind: Kind, bounds: numpy.ndarray, nulls: numpy.ndarray | None
            ) -> tuple[numpy.ndarray | None, list[Segment]]:
    """The slots of an array, and the segments of its rest. Row i has the values from bounds[i]
    up to bounds[i + 1]."""
    is_null = types.is_null(array.type)
    if kind[0] == "null" or kind[0] == "struct" and not kind[1]:
        return None, []
    if kind[0] == "struct":
        fields = {} if is_null else dict(zip((field.name for field in array.type), array.flatten()))
        if not is_null and fields.keys() != dict(kind[1]).keys():  # a map's have any names
            fields = dict(zip(dict(kind[1]), fields.values()))
        return None, [segment for name, own in kind[1]
                      for segment in _values(fields.get(name, array), own, bounds)]
    if kind[0] in ("list", "map"):
        items, offsets = _items(array)
        return numpy.diff(offsets).astype("<u4"), _values(items, kind[1], offsets[bounds])
    if kind[0] not in ("string", "binary") or is_null:
        return _fixed_slots(array, kind, nulls), []
    if kind[0] == "string":
        _check_text(array)
    data, offsets = cells(array)
    return (offsets[1:] - offsets[:-1]).astype("<u4"), [Segment(data, offsets[bounds])]


def _values(array: Any, kind: Kind, bounds: numpy.ndarray) -> list[Segment]:
    """values(T, n) of _rows.py, for each row."""
    array = _plain(array)
    nulls, each = _nulls(array), numpy.arange(len(bounds), dtype=numpy.int64)
    if nulls is None:
        segments = [Segment(numpy.zeros(len(bounds), numpy.uint8), each)]
    else:
        before = numpy.concatenate([[0], numpy.cumsum(nulls, dtype=numpy.int64)])
        flags, counts = numpy.diff(before[bounds]) > 0, numpy.diff(bounds)
        segments = [Segment(flags, each),
                    Segment(nulls[numpy.repeat(flags, counts)],
                            numpy.concatenate([[0], numpy.cumsum(counts * flags)]))]
    slots, rest = _encode(array, kind, bounds, nulls)
    if slots is not None:
        segments.append(Segment(slots, bounds * slots.itemsize))
    return segments + rest


def encode(arrays: Sequence[Any], kinds: Sequence[Kind]) -> list[Segment]:
    """The segments of the rows of these columns. Their offsets must have been validated."""
    rows = len(arrays[0])
    each = numpy.arange(rows + 1, dtype=numpy.int64)
    width = len(kinds) + sum(_slot_type(kind).itemsize for kind in kinds
                             if kind[0] not in ("null", "struct"))
    heads = numpy.zeros((rows, width), numpy.uint8)
    segments, at = [Segment(heads, each * width)], len(kinds)
    for i, (array, kind) in enumerate(zip(map(_plain, arrays), kinds)):
        nulls = _nulls(array)
        if nulls is not None:
            heads[:, i] = nulls
        slots, rest = _encode(array, kind, each, nulls)
        if slots is not None:
            numpy.ndarray(rows, slots.dtype, heads, at, (width,))[:] = slots
            at += slots.itemsize
        segments += rest
    return segments


def constant_kind(value: Any) -> Kind:
    return ["null"] if value is None else ["string"] if isinstance(value, str) else \
        ["number", "int64"]
