# SPDX-License-Identifier: BSD-3-Clause
"""Arrow's types and arrays in the layout of _rows.py.

An array becomes segments: buffers, each with the offsets of every row's bytes in it. Most are
Arrow's own buffers, so a value is copied once, when shards.py joins the segments.
"""
from __future__ import annotations

import contextlib
from typing import Iterable, Iterator, Union

import numpy
import pyarrow
from pyarrow import types

from capstan._types import names_like
from capstan.convert.files import Refused, decoding, excerpt
from capstan.convert.shards import Segment

Kind = list  # a TYPE of _rows.py
Columns = list[list]  # pairs of a name and a Kind
Constant = Union[int, str, None]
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


def _is_list_view(type: pyarrow.DataType) -> bool:
    return str(type).startswith(("list_view<", "large_list_view<"))


def _fields(fields: Iterable[pyarrow.Field], json: str) -> Columns:
    found = [[field.name, kind_of(field.type, json)] for field in fields]
    if len({name for name, _ in found}) < len(found):
        names = [name for name, _ in found]
        raise Refused("several columns or fields are named "
                      f"{next(name for name in names if names.count(name) > 1)!r}")
    return found


def _nested_kind(type: pyarrow.DataType, json: str) -> Kind:
    if isinstance(type, pyarrow.BaseExtensionType):
        special = {"arrow.uuid": ["uuid"], "arrow.bool8": ["number", "bool"], "arrow.json": [json]}
        return special.get(type.extension_name) or kind_of(type.storage_type, json)
    if types.is_dictionary(type) or types.is_run_end_encoded(type):
        return kind_of(type.value_type, json)
    if types.is_map(type):
        return ["map", ["struct", [["key", kind_of(type.key_type)],
                                   ["value", kind_of(type.item_type, json)]]]]
    if isinstance(type, _LISTS) or _is_list_view(type):
        return ["list", kind_of(type.value_type, json)]
    if types.is_struct(type):
        return ["struct", _fields(type, json)]
    raise Refused(f"a column of type {type} is not supported; --columns names the others")


def kind_of(type: pyarrow.DataType, json: str = "string") -> Kind:
    """`json` is the kind for columns of JSON: PyArrow gives their text, datasets their value."""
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
    return _nested_kind(type, json)


def columns_of(schema: pyarrow.Schema) -> Columns:
    return _fields(schema, "json" if b"huggingface" in (schema.metadata or ()) else "string")


def find(names: list[str], wanted: str) -> str | None:
    """The column that a name means, however it is typed."""
    found = names_like(names, wanted)
    if len(found) > 1:
        raise Refused(f"both {found[0]!r} and {found[1]!r} may be the column {wanted}; spell one "
                      "exactly, as in --label NAME")
    return found[0] if found else None


def choose(schema: pyarrow.Schema, constants: dict[str, Constant], wanted: list[str] | None
           ) -> pyarrow.Schema:
    """The columns of a file, then those that its directories name, as far as --columns has them."""
    for name in (name for name in constants if name not in schema.names):
        schema = schema.append(pyarrow.field(name, pyarrow.scalar(constants[name]).type))
    wanted = [find(schema.names, name) or name for name in wanted or ()]
    if missing := sorted(set(wanted).difference(schema.names)):
        raise Refused(f"it has no column {excerpt(missing)}, only {excerpt(schema.names, 20)}")
    kept = pyarrow.schema([own for own in schema if not wanted or own.name in wanted],
                          schema.metadata)
    if not columns_of(kept):
        raise Refused("it has no columns")
    return kept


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


@contextlib.contextmanager
def finding_types() -> Iterator[None]:
    try:
        yield
    except (pyarrow.ArrowException, OverflowError) as error:
        raise Refused(f"a column has no common type: {error}") from error


def unify(one: pyarrow.Schema, other: pyarrow.Schema) -> pyarrow.Schema:
    """Types for the values of both. Writers such as pandas choose types shard by shard: null
    where all values are missing, and floats for integers where some are."""
    known = dict(zip(one.names, one.types))
    new = [own for own in other if own.name not in known or
           own.type != known[own.name] and kind_of(own.type) != kind_of(known[own.name])]
    with finding_types():
        return pyarrow.unify_schemas([one, pyarrow.schema(new)], promote_options="permissive")


def _widen(array: pyarrow.Array, field: pyarrow.Field) -> pyarrow.Array:
    if array.type == field.type or kind_of(array.type) == kind_of(field.type):
        return array
    try:
        return _plain(array).cast(field.type)
    except pyarrow.ArrowException as error:
        raise Refused(f"values of column {field.name} do not fit into {spell(kind_of(field.type))}"
                      f", which other rows need: {error}") from error


def _plain(array: pyarrow.Array) -> pyarrow.Array:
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


def _view(array: pyarrow.Array, dtype: numpy.dtype | str, more: int = 0) -> numpy.ndarray:
    """The array's numbers, or its offsets."""
    dtype = numpy.dtype(dtype)
    if len(array) == 0:
        return numpy.zeros(more, dtype)
    return numpy.frombuffer(array.buffers()[1], dtype, len(array) + more,
                            array.offset * dtype.itemsize)


def _bits(array: pyarrow.Array, number: int) -> numpy.ndarray:
    skip, first = array.offset % 8, array.offset // 8
    packed = numpy.frombuffer(array.buffers()[number], numpy.uint8, offset=first)
    return numpy.unpackbits(packed, count=skip + len(array), bitorder="little")[skip:]


def _nulls(array: pyarrow.Array) -> numpy.ndarray | None:
    """1 for each value that is null. None: there is none."""
    if array.null_count == 0:
        return None
    return numpy.ones(len(array), numpy.uint8) if types.is_null(array.type) else _bits(array, 0) ^ 1


def _offsets(array: pyarrow.Array) -> numpy.ndarray:
    type = array.type
    if types.is_fixed_size_binary(type) or types.is_fixed_size_list(type):
        size = type.byte_width if types.is_fixed_size_binary(type) else type.list_size
        return numpy.arange(array.offset, array.offset + len(array) + 1, dtype=numpy.int64) * size
    return _view(array, "i8" if type.id in _LARGE else "i4", 1).astype(numpy.int64)


def cells(array: pyarrow.Array) -> Segment:
    """The bytes of each string."""
    data = array.buffers()[-1]
    return Segment(numpy.frombuffer(data, numpy.uint8) if data else _NO_BYTES, _offsets(array))


def _slot_type(kind: Kind) -> numpy.dtype:
    if kind[0] == "number":
        return numpy.dtype(kind[1])
    if kind[0] in ("decimal", "uuid", "interval"):
        return numpy.dtype(f"V{kind[1] if kind[0] == 'decimal' else 16}")
    return numpy.dtype("<i8" if kind[0] in _TEMPORAL else "<u4")


def _fixed_slots(array: pyarrow.Array, kind: Kind, nulls: numpy.ndarray | None) -> numpy.ndarray:
    dtype = _slot_type(kind)
    if types.is_boolean(array.type):
        slots = _bits(array, 1) if len(array) else _NO_BYTES
    else:
        slots = _view(array, f"i{array.type.bit_width // 8}" if kind[0] in _TEMPORAL else dtype)
    if nulls is not None:  # whatever lies there must not reach the shard
        slots = numpy.where(nulls, numpy.zeros((), slots.dtype), slots)
    return slots.astype(dtype, copy=False)


def _items(array: pyarrow.Array) -> tuple[pyarrow.Array, numpy.ndarray]:
    """The items of lists, and the offset of each list among them."""
    if _is_list_view(array.type):
        sizes, nulls = _view(array.sizes, str(array.sizes.type)), _nulls(array)
        sizes = sizes if nulls is None else numpy.where(nulls, 0, sizes)
        # flatten() cannot make an empty array of an extension type.
        items = array.flatten() if sizes.any() else array.values.slice(0, 0)
        return items, numpy.concatenate([[0], numpy.cumsum(sizes, dtype=numpy.int64)])
    offsets = _offsets(array)
    return array.values.slice(offsets[0], offsets[-1] - offsets[0]), offsets - offsets[0]


def _encode(array: pyarrow.Array, kind: Kind, bounds: numpy.ndarray, nulls: numpy.ndarray | None
            ) -> tuple[numpy.ndarray | None, list[Segment]]:
    """The slots of an array, and the segments of its rest. Row i has the values from bounds[i]
    up to bounds[i + 1]."""
    if kind[0] in ("null", "struct"):
        fields = zip(array.flatten(), kind[1]) if kind[0] == "struct" else ()
        return None, [part for field, (_, own) in fields for part in _values(field, own, bounds)]
    if kind[0] in ("list", "map"):
        items, offsets = _items(array)
        return numpy.diff(offsets).astype("<u4"), _values(items, kind[1], offsets[bounds])
    if kind[0] not in ("string", "json", "binary"):
        return _fixed_slots(array, kind, nulls), []
    if kind[0] != "binary":
        with decoding():
            array.validate(full=True)
    data, offsets = cells(array)
    return (offsets[1:] - offsets[:-1]).astype("<u4"), [Segment(data, offsets[bounds])]


def _values(array: pyarrow.Array, kind: Kind, bounds: numpy.ndarray) -> list[Segment]:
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


def encode(batch: pyarrow.RecordBatch, schema: pyarrow.Schema, kinds: list[Kind],
           constants: dict[str, Constant]) -> list[Segment]:
    """The segments of a batch's rows. Its offsets must have been validated."""
    arrays = batch.columns
    if batch.schema != schema:
        stored = dict(zip(batch.schema.names, arrays))
        arrays = [_widen(stored[own.name] if own.name in stored else
                         pyarrow.repeat(constants.get(own.name), len(batch)), own)
                  for own in schema]
    rows, each = len(batch), numpy.arange(len(batch) + 1, dtype=numpy.int64)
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
