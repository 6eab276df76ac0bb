# SPDX-License-Identifier: BSD-3-Clause
"""Writes torch.save()'s format without having the tensors in memory.

It is a zip archive without compression: ARCHIVE/data.pkl, a pickle of protocol 2 whose
persistent ids name storages, and ARCHIVE/data/KEY with the bytes of each. The functions
that the pickle calls are part of the format.
"""
from __future__ import annotations

import collections
import errno
import io
import math
import pickle
import struct
import sys
import zipfile
from typing import Any, Callable, Iterable, NamedTuple

import torch

from capstan import _commits, _dtypes
from capstan._lib import Error

_UTILS: Any = torch._utils
_ALIGN = 64  # for torch.load(mmap=True)
_LOCAL_HEADER, _ZIP64_FIELD = 30, 20  # bytes
# Types that have a class of storage; newer ones are named beside an untyped storage.
_STORAGES = {"float64": "Double", "float32": "Float", "float16": "Half", "bfloat16": "BFloat16",
             "int64": "Long", "int32": "Int", "int16": "Short", "int8": "Char", "uint8": "Byte",
             "bool": "Bool", "complex64": "ComplexFloat", "complex128": "ComplexDouble"}


class _Storage(NamedTuple):
    kind: Any
    name: str
    length: int


class Tensor(NamedTuple):
    """One whose data are still in the checkpoint. It is pickled as a torch.Tensor."""
    name: str
    entry: dict[str, Any]
    is_parameter: bool = False
    attributes: dict[str, Any] = {}

    def _plain(self, requires_grad: bool) -> Any:
        kind, shape = self.entry["dtype"], tuple(self.entry["shape"])
        dtype = _dtypes.TORCH.get(kind) or _dtypes.stored(kind).name
        if not hasattr(torch, dtype):
            raise Error(-errno.ENOTSUP, f"{self.name}: this PyTorch has no type {dtype}")
        strides = tuple(math.prod(max(n, 1) for n in shape[i + 1:]) for i in range(len(shape)))
        rest: Any = 0, shape, strides, requires_grad, collections.OrderedDict()
        if dtype in _STORAGES:
            storage = _Storage(getattr(torch, _STORAGES[dtype] + "Storage"), self.name,
                               math.prod(shape))
            return _UTILS._rebuild_tensor_v2, (storage, *rest)
        storage = _Storage(torch.UntypedStorage, self.name, _commits.nbytes(self.entry))
        return _UTILS._rebuild_tensor_v3, (storage, *rest, getattr(torch, dtype))

    def __reduce__(self) -> Any:
        state = dict(self.attributes)
        requires_grad = state.pop("requires_grad", False)
        if self.is_parameter:
            arguments: Any = Tensor(self.name, self.entry), requires_grad, collections.OrderedDict()
            return (_UTILS._rebuild_parameter_with_state, (*arguments, state)) if state \
                else (_UTILS._rebuild_parameter, arguments)
        rebuild, arguments = self._plain(requires_grad)
        return (torch._tensor._rebuild_from_type_v2, (rebuild, torch.Tensor, arguments, state)) \
            if state else (rebuild, arguments)


class _Pickler(pickle.Pickler):
    def __init__(self, file: Any):
        super().__init__(file, 2)
        self.keys: dict[str, str] = {}  # of the storages, by the tensors' names
        self.held: dict[str, bytes] = {}  # of those that are in memory

    def reducer_override(self, value: Any) -> Any:
        """For the tensors within an object of torch.distributed.checkpoint."""
        if type(value) is not torch.Tensor:
            return NotImplemented
        name = f"\0{len(self.held)}"
        self.held[name] = _dtypes.take(value).tobytes()
        entry = dict(zip(("dtype", "shape"), _dtypes.describe(value)))
        return Tensor(name, entry, False, {"requires_grad": value.requires_grad}).__reduce__()

    def persistent_id(self, value: Any) -> Any:
        if not isinstance(value, _Storage):
            return None
        key = self.keys.setdefault(value.name, str(len(self.keys)))
        return "storage", value.kind, key, "cpu", value.length


def _add(archive: zipfile.ZipFile, name: str, pieces: Iterable[Any], at: int) -> None:
    """`at`: where the archive ends so far."""
    member = zipfile.ZipInfo("archive/" + name)
    padding = -(at + _LOCAL_HEADER + len(member.filename) + 4 + _ZIP64_FIELD) % _ALIGN
    member.extra = b"FB" + struct.pack("<H", padding) + bytes(padding)
    with archive.open(member, "w", force_zip64=True) as file:
        for piece in pieces:
            file.write(piece)


def write(file: Any, state: Any, read: Callable[[str], Iterable[Any]]) -> None:
    """read(name) gives the bytes of a Tensor, piece by piece."""
    pickled = io.BytesIO()
    pickler = _Pickler(pickled)
    pickler.dump(state)
    with zipfile.ZipFile(file, "w") as archive:
        _add(archive, "data.pkl", [pickled.getvalue()], file.tell())
        _add(archive, "byteorder", [sys.byteorder.encode()], file.tell())
        for name, key in pickler.keys.items():
            _add(archive, f"data/{key}", [pickler.held[name]] if name in pickler.held else
                 read(name), file.tell())
        _add(archive, "version", [b"3\n"], file.tell())
