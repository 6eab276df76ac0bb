# SPDX-License-Identifier: BSD-3-Clause
"""Writes shards, and joins their parts into an index as src/loader/format/index.h has it.

A shard's part holds its entries for the index: the samples, the pieces and the texts, then a
summary as JSON, and that summary's length as u64. The part gets its name after the shard, so it
proves that the shard is whole. Neither a part nor an index is ever in memory as a whole.
"""
from __future__ import annotations

import collections
import ctypes
import dataclasses
import errno
import io
import json
import os
import reprlib
import struct
from typing import Iterator, NamedTuple, Sequence

import numpy

from capstan import _lib
from capstan._handles import trying
from capstan._rows import CSV_NULLS, Decoder
from capstan.convert import files
from capstan.convert.files import BadText, Refused

SAMPLE_MAX, TYPE_MAX, COLUMNS_SHOWN = 0x7fffffff, 1 << 20, 30
# A sample's last field is its CRC32C, and a piece's is its kind.
ENTRY = numpy.dtype([("offset", "<u8"), ("length", "<u4"), ("last", "<u4")])
_HEADER, _FILE = struct.Struct("<8sIIQQQIIQQ"), struct.Struct("<QQII")
_FORMATS = {"table": 1, "csv": 1, "tar": 3, "json": 9}  # enum index_format
FORMS = "whole", "point", "point 3", "comma", "grouped", "code", "word"  # enum convert_form
_PIECED, _PIECE_HEADER = numpy.uint64(1 << 63), 2
_READ = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_uint64, ctypes.c_void_p,
                         ctypes.c_size_t)


# The structs of src/loader/format/convert.h.
class _Batch(ctypes.Structure):
    _fields_ = [("segments", ctypes.c_void_p),
                *((name, ctypes.c_uint64) for name in ("nsegments", "first", "past", "offset"))]


class _Source(ctypes.Structure):
    _fields_ = [("read", _READ), ("context", ctypes.c_void_p), ("size", ctypes.c_uint64)]


class _Scan(ctypes.Structure):
    _fields_ = [("index", ctypes.c_void_p), ("size", ctypes.c_size_t),
                ("counts", ctypes.c_uint64 * 4), ("counts_why", ctypes.c_char * 512),
                ("at", ctypes.c_uint64), ("why", ctypes.c_char_p)]


class Tally(ctypes.Structure):
    _fields_ = [("kinds", ctypes.c_uint64), ("counts", ctypes.c_uint64 * len(FORMS)),
                ("firsts", ctypes.c_uint64 * len(FORMS))]


class _Split(ctypes.Structure):
    _fields_ = [("name", ctypes.c_void_p), ("length", ctypes.c_size_t), ("rival", ctypes.c_char_p)]


_library = _lib.library
_library.capstan_convert_splits.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_void_p]
_library.capstan_convert_sum.restype = ctypes.c_uint32
_library.capstan_convert_sum.argtypes = [ctypes.c_uint32, ctypes.c_char_p, ctypes.c_size_t]
_library.capstan_convert_join.argtypes = [ctypes.POINTER(_Batch), ctypes.c_void_p, ctypes.c_void_p]
_library.capstan_convert_free.argtypes = [ctypes.c_void_p]
_library.capstan_convert_tally.argtypes = [ctypes.c_void_p, ctypes.c_uint64, ctypes.c_void_p,
                                           ctypes.c_char, ctypes.POINTER(Tally)]
_NULLS = (ctypes.c_char_p * (len(CSV_NULLS) + 1))(*map(str.encode, CSV_NULLS))


class Segment(NamedTuple):
    """Row i has the bytes data[offsets[i]:offsets[i + 1]]. Offsets are int64."""
    data: numpy.ndarray
    offsets: numpy.ndarray


def _for_c(segments: Sequence[Segment]) -> numpy.ndarray:
    table = numpy.empty((len(segments), 3), numpy.uintp)
    table[:, :2] = [(data.ctypes.data, offsets.ctypes.data) for data, offsets in segments]
    table[:, 2] = table[:, 1] + 8
    return table


def add_to_tally(cells: Segment, thousands: str | None, tally: Tally) -> None:
    table = _for_c([cells])
    _library.capstan_convert_tally(table.ctypes.data, len(cells.offsets) - 1, _NULLS,
                                   (thousands or "\0").encode(), tally)


def splits_of(names: list[str]) -> list[tuple[str, str]]:
    """The split of each path, and a second one that it names: src/loader/format/splits.h."""
    paths = (ctypes.c_char_p * len(names))(*map(os.fsencode, names))
    splits = (_Split * len(names))()
    _library.capstan_convert_splits(paths, len(names), splits)
    return [(os.fsdecode(ctypes.string_at(own.name, own.length)), (own.rival or b"").decode())
            for own in splits]


def scan(file: io.BufferedIOBase, size: int, kind: str
         ) -> tuple[numpy.ndarray, bytes, bytes, list[int]]:
    """Find the samples of a tar file or of JSON Lines, as `capstan index' does. Returns them, the
    pieces, the texts and struct group_counts. BadText has the byte of tar, or the line of JSON."""
    failures: list[Exception] = []

    def read(_: object, offset: int, buffer: int, length: int) -> int:
        try:
            file.seek(offset)
            memory = (ctypes.c_char * length).from_address(buffer)
            return 0 if file.readinto(memory) == length else -errno.EPROTO
        except Exception as error:  # it cannot pass through C
            failures.append(error)
            return -errno.EIO

    found = _Scan()
    rc = _library.capstan_convert_scan(ctypes.byref(_Source(_READ(read), None, size)),
                                       _FORMATS[kind], ctypes.byref(found))
    if failures:
        raise failures[0]
    if rc != 0:
        causes = {-errno.EPROTO: "not tar, cut short or damaged",
                  -errno.EFBIG: "a sample beyond 2 GiB"}
        raise BadText(found.at, os.fsdecode(found.why or b"") or causes.get(rc, os.strerror(-rc)))
    index = ctypes.string_at(found.index, found.size)
    _library.capstan_convert_free(found.index)
    _, _, _, _, samples, _, _, pieces, _, _ = _HEADER.unpack_from(index)
    begin = _HEADER.size + _FILE.size
    middle = begin + samples * ENTRY.itemsize
    end = middle + pieces * ENTRY.itemsize
    return (numpy.frombuffer(index, ENTRY, samples, begin).copy(), index[middle:end],
            index[end + len("-"):], list(found.counts))


@dataclasses.dataclass
class Part:
    """The summary of a shard."""
    path: str
    shard: str  # its name in the dataset
    first: list[str]  # the first sample's fields, shortened
    warnings: collections.Counter[str]
    kinds: dict[str, int]  # for each column of CSV, the kinds that fit its cells
    samples: int = 0
    pieces: int = 0
    texts: int = 0
    size: int = 0  # of the shard
    # For each column of CSV and each of FORMS that it has: the count, and the first such cell.
    forms: dict[str, dict[str, tuple[int, str]]] = dataclasses.field(default_factory=dict)


class Shard:
    """A shard and its part while they are written."""

    def __init__(self, data: files.Output, entries: files.Output, columns: list[list]):
        self.data, self._entries, self.columns = data, entries, columns
        self.part = Part(entries.path, os.path.basename(data.path), [], collections.Counter(), {})
        self._buffer = numpy.empty(files.BLOCK_SIZE, numpy.uint8)

    def add(self, samples: numpy.ndarray, pieces: bytes = b"", texts: bytes = b"") -> None:
        """Add entries. Only the last call may have pieces."""
        self._entries.write(samples.tobytes() + pieces + texts)
        self.part.samples += len(samples)
        self.part.pieces, self.part.texts = len(pieces) // ENTRY.itemsize, len(texts)

    def write_rows(self, segments: Sequence[Segment]) -> None:
        """Write each row as a sample, which consists of its bytes of all segments."""
        ends = numpy.zeros(len(segments[0].offsets), numpy.int64)
        for segment in segments:
            ends += segment.offsets
        if numpy.diff(ends).max(initial=0) > SAMPLE_MAX:
            raise Refused("it has a row beyond 2 GiB")
        table = _for_c(segments)
        first = 0
        while first < len(ends) - 1:
            past = int(numpy.searchsorted(ends, ends[first] + files.BLOCK_SIZE, "right")) - 1
            past = max(past, first + 1)
            size = int(ends[past] - ends[first])
            if size > len(self._buffer):
                self._buffer = numpy.empty(size, numpy.uint8)
            entries = numpy.empty(past - first, ENTRY)
            batch = _Batch(table.ctypes.data, len(table), first, past, self.data.size)
            _library.capstan_convert_join(batch, self._buffer.ctypes.data, entries.ctypes.data)
            self.data.write(self._buffer[:size].data)
            if not self.part.first:
                self.part.first = _show_row(self._buffer[:entries[0]["length"]], self.columns)
            self.add(entries)
            first = past

    def finish(self) -> None:
        self.part.size = self.data.size
        summary = json.dumps({key: own for key, own in vars(self.part).items() if key != "path"})
        self._entries.write(summary.encode() + struct.pack("<Q", len(summary)))


def _show_row(row: numpy.ndarray, columns: list[list]) -> list[str]:
    try:
        values = list(Decoder(columns, False)(row).values())[:COLUMNS_SHOWN]
        return [reprlib.repr(value) if isinstance(value, (str, bytes, list, dict)) else str(value)
                for value in values]
    except (LookupError, ValueError, OverflowError) as error:  # such as a zone that is unknown here
        return [f"(cannot be shown: {error})"]


def read_part(path: str) -> Part:
    with files.open_file(path) as file:
        try:
            end = file.seek(-8, os.SEEK_END)
            length, = struct.unpack("<Q", file.read(8))
            file.seek(end - length)
            return Part(path, **json.loads(file.read(length)))
        except (ValueError, OverflowError, OSError) as error:
            raise Refused(f"{path}: cannot be read ({error}); remove it, and try again") from error


def _blocks(part: Part, begin: int, size: int) -> Iterator[bytes]:
    if size == 0:
        return
    with files.open_file(part.path) as file:
        file.seek(begin)
        for at in range(0, size, files.BLOCK_SIZE):
            yield file.read(min(size - at, files.BLOCK_SIZE))


def _body(parts: list[Part], type_text: bytes) -> Iterator[bytes]:
    """All that follows the header. Numbers of pieces and offsets of texts move."""
    samples = names = pieces = texts = 0
    for part in parts:
        yield _FILE.pack(part.size, samples, names, len(part.shard))
        samples, names = samples + part.samples, names + len(part.shard)
    for part in parts:
        for block in _blocks(part, 0, part.samples * ENTRY.itemsize):
            if part.pieces:
                entries = numpy.frombuffer(block, ENTRY).copy()
                entries["offset"][entries["offset"] >= _PIECED] += numpy.uint64(pieces)
                block = entries.tobytes()
            yield block
        pieces += part.pieces
    for part in parts:
        for block in _blocks(part, part.samples * ENTRY.itemsize, part.pieces * ENTRY.itemsize):
            entries = numpy.frombuffer(block, ENTRY).copy()
            entries["offset"][entries["last"] == _PIECE_HEADER] += numpy.uint64(texts)
            yield entries.tobytes()
        texts += part.texts
    yield "".join(part.shard for part in parts).encode()
    for part in parts:
        yield from _blocks(part, (part.samples + part.pieces) * ENTRY.itemsize, part.texts)
    yield type_text


def write_index(output: files.Output, parts: list[Part], kind: str, described: dict | None) -> None:
    """`kind` is that of the sources, and `described` the samples' type, as _types.py has it."""
    type_text = json.dumps(described).encode() + b"\0" if described else b""
    output.write(bytes(_HEADER.size))
    crc = 0
    for block in _body(parts, type_text):
        crc = _library.capstan_convert_sum(crc, block, len(block))
        output.write(block)
    pieces = sum(part.pieces for part in parts)
    names = sum(len(part.shard) + part.texts for part in parts) + len(type_text)
    with trying("write", output.path):
        output.file.seek(0)
        output.file.write(_HEADER.pack(
            b"CAPINDEX", 3 if type_text else 2 if pieces else 1, _FORMATS[kind], len(parts),
            sum(part.samples for part in parts), names, crc, pieces, 0, 0))
