# SPDX-License-Identifier: BSD-3-Clause
"""The types of safetensors in NumPy.

NumPy has no type for BF16 and the floating-point numbers of 8 bits: they are given
as float32, which holds each of them exactly, or as their bits. The formats:

    type          exponent  mantissa  bias
    BF16             8         7      127    the upper half of a float32
    F8_E5M2          5         2       15    the upper half of a float16
    F8_E4M3          4         3        7    no infinity; NaN: all ones
    F8_E8M0          8         0      127    no sign, no zero; NaN: all ones
    F8_E5M2FNUZ      5         2       16    no infinity, no -0, whose bits are NaN
    F8_E4M3FNUZ      4         3        8    the same
    F4               2         1        1    no infinity, no NaN; two in a byte, the low half first

An element of F4 is such a byte here, as in PyTorch; a safetensors header counts the numbers.
"""
from __future__ import annotations

import sys
from typing import Any, Callable

import numpy

# F4 in a checkpoint: C takes a name's first digits for the bytes of an element.
_F4_PAIR = "B1_F4X2"
STORED = {"F4": "u1", _F4_PAIR: "u1",
          "F64": "<f8", "F32": "<f4", "F16": "<f2", "BF16": "<u2",
          "F8_E4M3": "u1", "F8_E5M2": "u1", "F8_E8M0": "u1",
          "F8_E4M3FNUZ": "u1", "F8_E5M2FNUZ": "u1", "C64": "<c8",
          "I64": "<i8", "I32": "<i4", "I16": "<i2", "I8": "i1",
          "U64": "<u8", "U32": "<u4", "U16": "<u2", "U8": "u1", "BOOL": "?"}

_PIECE = 1 << 16


def _values(mantissa: int, bias: int, nans: list[int]) -> numpy.ndarray:
    """What the 256 patterns of a sign, an exponent and a mantissa stand for."""
    bits = numpy.arange(256)
    exponent = (bits & 127) >> mantissa
    fraction = bits & ((1 << mantissa) - 1)
    fraction = numpy.where(exponent > 0, fraction + (1 << mantissa), fraction)
    values = numpy.ldexp(fraction.astype("f4"),
                         numpy.maximum(exponent, 1) - bias - mantissa)
    values = numpy.copysign(values, 127.5 - bits)
    values[nans] = numpy.nan
    return values.astype("f4")


_TABLES = {
    "F8_E5M2": (numpy.arange(256, dtype="u2") << 8).view("f2").astype("f4"),
    "F8_E4M3": _values(3, 7, [0x7f, 0xff]),
    "F8_E8M0": numpy.append(numpy.ldexp(numpy.float32(1), numpy.arange(-127, 128)),
                            numpy.float32("nan")).astype("f4"),
    "F8_E5M2FNUZ": _values(2, 16, [0x80]),
    "F8_E4M3FNUZ": _values(3, 8, [0x80]),
}


def _from_bf16(bits: numpy.ndarray) -> numpy.ndarray:
    # Into an array, for of a single number NumPy would make a scalar.
    values = numpy.empty(bits.shape, "u4")
    numpy.left_shift(bits, 16, out=values, dtype="u4")
    return values.view("f4")


def _from_table(table: numpy.ndarray) -> Callable[[numpy.ndarray], numpy.ndarray]:
    def decode(bits):
        # In pieces, for NumPy makes indices of 8 bytes.
        values, flat = numpy.empty(bits.size, "f4"), bits.reshape(-1)
        for i in range(0, bits.size, _PIECE):
            values[i:i + _PIECE] = table[flat[i:i + _PIECE]]
        return values.reshape(bits.shape)

    return decode


def _from_f4(bits: numpy.ndarray) -> numpy.ndarray:
    values = numpy.array([0, 0.5, 1, 1.5, 2, 3, 4, 6], "f4")
    pairs = numpy.stack([bits & 15, bits >> 4], -1)
    last = 2 * bits.shape[-1] if bits.ndim else 2
    return _from_table(numpy.append(values, -values))(pairs).reshape(*bits.shape[:-1], last)


# PyTorch's names of the types that NumPy does not have.
TORCH = {"BF16": "bfloat16", "F8_E4M3": "float8_e4m3fn", "F8_E5M2": "float8_e5m2",
         "F8_E8M0": "float8_e8m0fnu", "F8_E4M3FNUZ": "float8_e4m3fnuz",
         "F8_E5M2FNUZ": "float8_e5m2fnuz", "F4": "float4_e2m1fn_x2",
         _F4_PAIR: "float4_e2m1fn_x2"}
_OF_TORCH = {f"torch.{name}": kind for kind, name in TORCH.items()}


def stored(kind: str) -> numpy.dtype:
    """Of the bits of a type, which is one of safetensors or NumPy's own."""
    return numpy.dtype(STORED.get(kind, kind))


def describe(value: Any) -> tuple[str, tuple[int, ...]]:
    """The type and the shape of an array, or of a tensor of PyTorch."""
    if not hasattr(value, "detach"):
        array = numpy.asarray(value)
        if array.dtype.hasobject:
            raise TypeError("not numbers")
        return array.dtype.str, array.shape
    return of_torch(value.dtype), tuple(value.shape)


def of_torch(dtype: Any) -> str:
    return _OF_TORCH.get(str(dtype)) or \
        sys.modules["torch"].empty(0, dtype=dtype, device="cpu").numpy().dtype.str


def is_of_torch(dtype: numpy.dtype) -> bool:
    """Can a tensor hold NumPy's type?"""
    return dtype.isnative and dtype.kind in "biufc" and dtype.char not in "gG"


def take(value: Any, must_copy: bool = False) -> numpy.ndarray:
    """Its bits without gaps, in this process's memory; a copy if it must be."""
    if not hasattr(value, "detach"):
        array = numpy.asarray(value)
        return numpy.array(array, order="C") if must_copy else \
            numpy.asarray(array, order="C")
    torch = sys.modules["torch"]
    tensor, kind = value.detach(), _OF_TORCH.get(str(value.dtype))
    if kind is not None:  # first, for PyTorch cannot copy all of these
        tensor = tensor.resolve_neg().view(torch.int16 if kind == "BF16" else torch.uint8)
    tensor = tensor.cpu().resolve_conj().resolve_neg().contiguous()
    if must_copy and tensor.data_ptr() == value.data_ptr():
        tensor = tensor.clone()
    return tensor.numpy() if kind is None else tensor.numpy().view(STORED[kind])


# From bits to float32, for the types that NumPy does not have.
DECODE: dict[str, Callable[[numpy.ndarray], numpy.ndarray]] = {
    "BF16": _from_bf16, "F4": _from_f4, _F4_PAIR: _from_f4,
    **{name: _from_table(table) for name, table in _TABLES.items()}}
