# SPDX-License-Identifier: BSD-3-Clause
"""Decides how much of a file's buffer a read fills.

Python's buffered files fill the whole buffer after each seek, which suits streams and ruins
shuffled rows. They accept a shorter read, so the raw file below them cuts it: to the bytes that
the program wants, or to a window that grows while reads follow each other, as Linux's does.
"""
from __future__ import annotations

from typing import Any

from capstan import _client

_WINDOW_MIN = 4 << 10
_GAP_MAX = 64 << 10  # skipping so many bytes costs about as much as a request
_STREAK_MAX = 16


class File(_client.File):
    """Set `until` to the end of a read before the buffered file is asked for it. A file counts
    as a stream until the program seeks elsewhere."""

    until, _end, _streak = 0, 0, _STREAK_MAX

    def expect_seeks(self) -> None:
        self._streak = 0

    def readinto(self, buffer: Any) -> int:
        at, view = self.tell(), memoryview(buffer).cast("B")
        # A stream may skip a buffer's length, as when a tar file is listed.
        is_near = 0 <= at - self._end <= (len(view) if self._streak == _STREAK_MAX else _GAP_MAX)
        self._streak = min(self._streak + 1, _STREAK_MAX) if is_near else 0
        window = _WINDOW_MIN * 4 ** max(self._streak - 1, 0)
        done = super().readinto(view[:max(self.until - at, window)])
        self._end = at + done
        return done
