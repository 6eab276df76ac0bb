# SPDX-License-Identifier: BSD-3-Clause
"""What samples are: capstan_loader_type() for Python.

    {"type": "<f4", "shape": [3, 32]}     numbers, as NumPy names them; -1: any number
    {"mds": {"column_names": [...], "column_encodings": [...], "column_sizes": [...]}}
    {"json": {}}                          a line of JSON Lines; {"label": KEY} may be inside
    {"type": ..., "label": {"type": ...}} numbers, followed by those of their label
    {"table": {"columns": [...]}}         a row that capstan.convert has stored: _rows.py

A sample of MosaicML's shards is a u32 length for each column whose size is null, then
the columns, each in its encoding.
"""
from __future__ import annotations

import decimal
import functools
import io
import json
import math
import unicodedata
from typing import Any, Callable, Collection

import numpy


def _dtype(description: Any) -> numpy.dtype:
    """A type of several fields is a list of [name, type] or [name, type, shape]."""
    if isinstance(description, str):
        return numpy.dtype(description)
    return numpy.lib.format.descr_to_dtype(_tuples(description))


def _tuples(description):
    if isinstance(description, str):
        return description
    return [(name, _tuples(kind), *map(tuple, shape))
            for name, kind, *shape in description]


class Type:
    """Bytes, or members of tar files."""

    # The directories of classes and their numbers, read when somebody asks for them.
    find_classes: Callable[[], dict[str, int]] = dict

    @functools.cached_property
    def _directories(self) -> dict[str, int]:
        return self.find_classes()

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
        return {path.rpartition("/")[2]: i for path, i in self._directories.items()}

    def label(self, key: str) -> int | None:
        """The number of the class in whose directory a sample is."""
        found = self._directories.get(key.rpartition("/")[0])
        if found is not None:
            return found
        depth = next(iter(self._directories), "").count("/") + 1  # the same for all
        return self._directories.get("/".join(key.split("/")[:-1][:depth]))

    def label_of(self, sample: Any) -> Any:
        """Sample.label: by its directory if the dataset has classes, else by its .cls."""
        key = sample.key
        if key is None:
            return None
        if self._directories:
            return self.label(key)
        if sample.is_file:
            return None
        try:
            return int(sample.fields()["cls"].tobytes().decode("utf-8-sig"))
        except (KeyError, ValueError):
            return None

    def fields(self, array: numpy.ndarray) -> dict[str, numpy.ndarray] | None:
        return None

    def value(self, array: numpy.ndarray) -> Any:
        return array


class Numbers(Type):
    """Arrays of one type, and of one shape but for its first number."""

    def __init__(self, description: dict[str, Any]):
        self.dtype = _dtype(description["type"])
        self.shape = tuple(description["shape"])

    def value(self, array: numpy.ndarray) -> numpy.ndarray:
        return array.view(self.dtype).reshape(self.shape)


class Labelled(Numbers):
    """Rows of x.npy, each followed by that of y.npy."""

    def __init__(self, description: dict[str, Any]):
        super().__init__(description)
        self._label = Numbers(description["label"])
        self._size = self.dtype.itemsize * math.prod(self.shape)

    def value(self, array: numpy.ndarray) -> numpy.ndarray:
        return super().value(array[:self._size])

    def fields(self, array: numpy.ndarray) -> dict[str, numpy.ndarray]:
        return {"x": self.value(array), "y": self._label.value(array[self._size:].copy())}

    def label_of(self, sample: Any) -> Any:
        label = self._label.value(sample.array[self._size:].copy())
        return label if label.shape else label.item()


def plain_name(name: str) -> str:
    """Without blanks around it, and with accents composed."""
    return unicodedata.normalize("NFC", name.strip())


def names_like(names: Collection[str], wanted: str) -> list[str]:
    """This name; else those that differ from it only in case, blanks, quotes or normal form."""
    if wanted in names:
        return [wanted]
    key = plain_name(wanted).casefold()
    return [name for name in names if plain_name(name.strip(' "')).casefold() == key]


class Table(Type):
    """Rows that capstan.convert has stored."""

    def __init__(self, description: dict[str, Any]):
        self._description = description
        self.class_to_idx = {name: i for i, name in enumerate(description.get("classes", ()))}

    def __reduce__(self) -> Any:  # decoders cannot be pickled
        return Table, (self._description,)

    def _decoder(self, as_arrays: bool) -> Callable[[numpy.ndarray], dict[str, Any]]:
        from capstan import _rows
        return _rows.Decoder(self._description["columns"], as_arrays)

    @functools.cached_property
    def _values(self) -> Callable[[numpy.ndarray], dict[str, Any]]:
        return self._decoder(False)

    @functools.cached_property
    def _arrays(self) -> Callable[[numpy.ndarray], dict[str, Any]]:
        return self._decoder(True)

    def value(self, array: numpy.ndarray) -> dict[str, Any]:
        return self._values(array)

    def fields(self, array: numpy.ndarray) -> dict[str, Any]:
        return self._arrays(array)

    def label_of(self, sample: Any) -> Any:
        column = self._description.get("label")
        return None if column is None else self._values(sample.array)[column]

    def picture(self, array: numpy.ndarray) -> numpy.ndarray:
        """The bytes of the column "image", else of the first that can hold a picture."""
        fields = self.fields(array)
        for name, kind in sorted(self._description["columns"], key=lambda own: own[0] != "image"):
            if kind == ["binary"] or kind[0] == "struct" and ["bytes", ["binary"]] in kind[1]:
                data = fields[name]["bytes"] if isinstance(fields[name], dict) else fields[name]
                if data is None:
                    raise ValueError(f"no picture: column {name} has no bytes in this row")
                return data
        raise ValueError(f"no picture, but {', '.join(fields)}")


class Json(Type):
    """Lines of JSON Lines."""

    def __init__(self, description: dict[str, Any]):
        self._label = description.get("label", "label")

    def label_of(self, sample: Any) -> Any:
        row = self.value(sample.array)
        names = names_like(row, self._label) if isinstance(row, dict) else []
        if len(names) > 1:
            raise ValueError(f"sample {sample.number}: both {names[0]!r} and {names[1]!r} may be "
                             "its label; capstan.convert's --label says which")
        return row[names[0]] if names else None

    def value(self, array: numpy.ndarray) -> Any:
        return json.loads(array.tobytes(), strict=False)


# Codes of the types in an "ndarray": bits and one of these kinds.
_KINDS = "uif"
_SCALARS = {"int": "<i8", **{f"{name}{bits}": f"<{name[0]}{bits // 8}"
                             for name in ("uint", "int", "float")
                             for bits in (8, 16, 32, 64) if name + str(bits) != "float8"}}


def _ndarray(options: str, data: numpy.ndarray) -> numpy.ndarray:
    """What `options`, "TYPE:N,N", leave open is in front of the numbers."""
    name, _, dims = options.partition(":")
    if name:
        dtype = numpy.dtype(name).newbyteorder("<")
    else:
        code, data = int(data[0]), data[1:]
        dtype = numpy.dtype(f"<{_KINDS[code % 8]}{code // 8}")
    if dims:
        shape = tuple(map(int, dims.split(",")))
    else:
        count, size = int(data[0]) >> 2, 1 << (int(data[0]) & 3)
        end = 1 + count * size
        shape = tuple(data[1:end].copy().view(f"<u{size}").tolist())
        data = data[end:]
    return data.copy().view(dtype).reshape(shape)


def _image(data: numpy.ndarray) -> Any:
    from PIL import Image  # its own reader gives these, too
    return Image.open(io.BytesIO(data.tobytes()))


def _pixels(data: numpy.ndarray) -> Any:
    from PIL import Image
    width, height, length = data[:12].copy().view("<u4").tolist()
    return Image.frombytes(data[12:12 + length].tobytes().decode(), (width, height),
                           data[12 + length:].tobytes())


def _list(of: Callable[[numpy.ndarray], Any], begin: int) -> Callable:
    """Their count, their lengths, and they themselves."""
    def decode(data):
        count = int(data[begin:begin + 4].copy().view("<u4")[0])
        at = begin + 4 + 4 * count
        found = []
        for length in data[begin + 4:at].copy().view("<u4").tolist():
            found.append(of(data[at:at + length]))
            at += length
        return found
    return decode


def _text(make: Callable[[str], Any]) -> Callable[[numpy.ndarray], Any]:
    return lambda data: make(data.tobytes().decode())


_DECODE: dict[str, Callable[[numpy.ndarray], Any]] = {
    "bytes": numpy.ndarray.tobytes,
    "pkl": numpy.ndarray.tobytes,  # to load it may run any code
    "str": _text(str), "str_int": _text(int), "str_float": _text(float),
    "str_decimal": _text(decimal.Decimal), "json": _text(json.loads),
    "jpeg": _image, "png": _image, "pil": _pixels,
    "list[jpeg]": _list(_image, 4), "list[png]": _list(_image, 4),
    "list[pil]": _list(_pixels, 4),
    "jpeg_array": _list(_image, 0), "jpegarray": _list(_image, 0)}


def _decode(encoding: str, data: numpy.ndarray) -> Any:
    name, _, options = encoding.partition(":")
    if name == "ndarray":
        return _ndarray(options, data)
    if name in _SCALARS:
        number = data.copy().view(_SCALARS[name])[0]
        return int(number) if name == "int" else number
    return _DECODE.get(name, numpy.ndarray.tobytes)(data)


class Columns(Type):
    """Samples of MosaicML's shards."""

    def __init__(self, description: dict[str, Any]):
        self.names = description["column_names"]
        self.encodings = description["column_encodings"]
        self.sizes = description["column_sizes"]

    def fields(self, array: numpy.ndarray) -> dict[str, numpy.ndarray]:
        """Columns as they lie."""
        open_sizes = sum(not size for size in self.sizes)
        at, found = 4 * open_sizes, {}
        lengths = iter(array[:at].copy().view("<u4").tolist())
        for name, size in zip(self.names, self.sizes):
            length = size or next(lengths)
            found[name] = array[at:at + length]
            at += length
        return found

    def value(self, array: numpy.ndarray) -> dict[str, Any]:
        """Columns as MosaicML's own reader gives them; "pkl" as bytes."""
        return {name: _decode(encoding, data) for name, encoding, data
                in zip(self.names, self.encodings, self.fields(array).values())}

    def _column(self, name: str, array: numpy.ndarray) -> Any:
        return _decode(self.encodings[self.names.index(name)], self.fields(array)[name])

    def label_of(self, sample: Any) -> Any:
        for name in names_like(self.names, "label") or names_like(self.names, "class"):
            label = self._column(name, sample.array)
            return label.item() if isinstance(label, numpy.generic) else label
        return None

    def picture(self, array: numpy.ndarray) -> Any:
        """The column "image", else the first that is encoded as a picture; None without any."""
        names = [name for name, encoding in zip(self.names, self.encodings)
                 if encoding in ("jpeg", "png", "pil")]
        return self._column("image" if "image" in names else names[0], array) if names else None


def parse(text: bytes, find_classes: Callable[[], dict[str, int]]) -> Type:
    """What capstan_loader_type() says."""
    try:
        description = json.loads(text.decode() or "{}")
    except UnicodeDecodeError:  # a stored index may have an npy file's names in Latin-1
        description = json.loads(text.decode("latin-1"))
    if "mds" in description:
        kind: Type = Columns(description["mds"])
    elif "json" in description:
        kind = Json(description["json"])
    elif "table" in description:
        kind = Table(description["table"])
    elif "label" in description:
        kind = Labelled(description)
    else:
        kind = Numbers(description) if description else Type()
    kind.find_classes = find_classes
    return kind
