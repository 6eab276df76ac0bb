# SPDX-License-Identifier: BSD-3-Clause
"""Samples that outlive their batch without a copy: capstan_loader_keep() for Python.

The loader hands over a whole block of memory, and samples are views of it. When the last view
has gone, the block is given back in exchange for a later one. A program that keeps samples would
pin a block with each, so only a few are out at a time; beyond them samples are copied.

A copy of each sample would cost a fifth of loading it.
"""
from __future__ import annotations

import ctypes
from typing import Any, Callable

import numpy

_KEPT_MAX = 3  # CAPSTAN_KEPT_MAX
_free = ctypes.CDLL(None).free
_free.restype, _free.argtypes = None, [ctypes.c_void_p]


class _Block:
    """Memory of malloc(3)."""

    def __init__(self) -> None:
        self.address, self.size = ctypes.c_void_p(), ctypes.c_size_t()

    def __del__(self, free: Callable[[Any], None] = _free) -> None:
        free(self.address)


class _Loan:
    """A block for numpy.asarray(), whose arrays keep this alive."""

    def __init__(self, block: _Block, idle: list[_Block]) -> None:
        self._block, self._idle = block, idle
        self.__array_interface__ = {"data": (block.address.value, False),
                                    "shape": (block.size.value,), "typestr": "|u1", "version": 3}

    def __del__(self) -> None:
        self._idle.append(self._block)


class Blocks:
    """Those of one loader. `keep` is capstan_loader_keep() without its first argument."""

    def __init__(self, keep: Callable[[Any, Any], int]) -> None:
        self._keep = keep
        self._idle = [_Block() for _ in range(_KEPT_MAX)]
        self._last: tuple[numpy.ndarray, int] | None = None

    def find(self, address: int) -> tuple[numpy.ndarray, int] | None:
        """The block that has this address of the last batch, and where it begins. None: its
        samples must be copied."""
        if self._last is not None and 0 <= address - self._last[1] < len(self._last[0]):
            return self._last
        self._last = None
        if not self._idle:
            return None
        block = self._idle.pop()
        if self._keep(block.address, block.size) != 0:
            self._idle.append(block)
            return None
        self._last = numpy.asarray(_Loan(block, self._idle)), block.address.value or 0
        return self._last
