# SPDX-License-Identifier: BSD-3-Clause
"""The reader of JSON Lines, and of JSON files that hold an array of objects: pieces.py.

A shard is JSON Lines with the values as they were spelled, so no type has to be guessed.
"""
from __future__ import annotations

import argparse
import contextlib
import io
import json
import re
from typing import Iterator

import numpy

from capstan._types import names_like
from capstan.convert import files, pieces, shards
from capstan.convert.files import BadText, Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey

_HEAD_SIZE = 4 << 20  # a longer first line is taken for a document, unless the name is *.jsonl
_ITEM_MAX = 256 << 20  # characters of an array's item; a damaged one looks endless
_TOKEN = re.compile(r"[^ \t\r\n]")
_DOCUMENT = ("line 1: it is one JSON document. --field KEY takes the array at that key, --json "
             "lines takes a line for a row, and --exclude leaves the file out. "
             "capstan.convert.write() takes what pandas.read_json() reads")


def _find_form(head: bytes, name: str) -> str:
    """One of "lines", "array" and "object": a single line, which may be a row or a document."""
    first, following = re.findall(rb"\A\s*([^\r\n]*)\s*(.?)", head)[0]
    ends, is_array = first[:1] + first.rstrip()[-1:], re.match(rb"\s*\[\s*[{\]]", head)
    if not first or ends in (b"{}", b"[]") and following == ends[:1]:
        return "lines"
    if re.search(r"\.(jsonl|ndjson)\b", name, re.IGNORECASE) and first.rstrip() != b"[":
        if is_array and not following:
            raise Refused("line 1: its array may be one row or many; --json lines or --json array")
        return "lines"
    if is_array:
        return "array"
    if ends != b"{}" or following or len(head) >= _HEAD_SIZE:
        raise Refused(_DOCUMENT)
    return "lines" if re.search(r"(^|/)part-\d{5}|\d-of-\d", name) else "object"


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    with files.Stream(source.path, encoding=options.encoding) as stream:
        head = stream.read(_HEAD_SIZE)
    form = "array" if options.field else options.json or _find_form(head, source.name)
    spans, keys = [Span(0, None, source.size)], frozenset[str]()
    if form != "array" and stream.is_plain:
        spans = pieces.cut_text(source, 0, piece_size, lambda window: window.find(b"\n") + 1)
    with contextlib.suppress(ValueError, RecursionError):  # convert() names the fault
        keys = frozenset(json.JSONDecoder().raw_decode(head[head.index(b"{"):].decode(
            errors="replace"))[0])
    return Survey(spans, None, form, keys)


def check_objects(surveys: dict[str, Survey]) -> None:
    """A file of one object is a row if most of its keys are those of other files' rows."""
    known = {key for own in surveys.values() if own.form != "object" for key in own.keys}
    for path, own in surveys.items():
        if own.form == "object" and len(own.keys & known) < max(len(own.keys - known), 1):
            raise Refused(f"{path}: {_DOCUMENT}")


def _lines(stream: files.Stream) -> Iterator[bytes]:
    """Blocks of whole lines."""
    held: list[bytes] = []
    while block := stream.read():
        end = (block.rfind(b"\n") if b"\n" in block else block.rfind(b"\r", 0, -1)) + 1
        if end > 0:
            yield b"".join([*held, block[:end]])
            held = []
        held.append(block[end:])
    yield b"".join(held)


class _Document:
    """Finds the items of a JSON array, block by block. In Latin-1 each byte is a character."""

    def __init__(self, stream: files.Stream):
        self._stream, self._text, self._at, self._passed = stream, "", 0, 0
        self._parse = json.JSONDecoder(strict=False).raw_decode

    def _read_more(self) -> bool:
        if block := self._stream.read(max(files.BLOCK_SIZE, len(self._text) - self._at)):
            self._passed += self._at
            self._text, self._at = self._text[self._at:] + block.decode("latin-1"), 0
        return bool(block)

    def _peek(self) -> str:
        while not (token := _TOKEN.search(self._text, self._at)) and self._read_more():
            pass
        self._at = token.start() if token else len(self._text)
        return token[0] if token else ""

    def _take(self, *marks: str) -> str:
        if (mark := self._peek()) not in marks:
            raise BadText(self._passed + self._at, f"no JSON, or cut short: expecting {marks[0]}")
        self._at += 1
        return mark

    def _value(self) -> bytes:
        while self._peek():
            try:
                end = self._parse(self._text, self._at)[1]
            except json.JSONDecodeError as error:
                if len(self._text) - self._at > _ITEM_MAX or not self._read_more():
                    raise BadText(self._passed + error.pos, f"no JSON, or cut short: {error.msg}")
                continue
            if end + len("e+") < len(self._text) or not self._read_more():  # a number may go on
                value, self._at = self._text[self._at:end].encode("latin-1"), end
                pieces.check_utf8(value, self._passed + end - len(value))
                return value
        raise BadText(self._passed + self._at, "no JSON, or cut short")

    def _members(self, opening: str, closing: str) -> Iterator[bytes]:
        """The items of an array; or the keys of an object, whose values the caller must read."""
        self._take(opening)
        mark = self._take(closing) if self._peek() == closing else ","
        while mark == ",":
            yield self._value()
            mark = self._take(",", closing)

    def items(self, field: str | None) -> Iterator[bytes]:
        while self._peek() and field is None:  # several arrays may have been joined
            yield from self._members("[", "]")
        while self._peek():
            keys = []
            for key in self._members("{", "}"):
                keys.append(str(json.loads(key, strict=False)))
                self._take(":")
                if keys[-1] == field:
                    yield from self._members("[", "]")
                else:
                    self._value()
            if field not in keys:
                raise Refused(f"it has no array at {field}; its keys are {files.excerpt(keys)}")


def _items_as_lines(stream: files.Stream, field: str | None) -> Iterator[bytes]:
    block = bytearray()
    for item in _Document(stream).items(field):
        is_line = b"\n" not in item and b"\r" not in item
        block += (item if is_line else json.dumps(json.loads(item, strict=False)).encode()) + b"\n"
        if len(block) >= files.BLOCK_SIZE:
            yield bytes(block)
            block.clear()
    yield bytes(block)


def check_label(sources: list[Source], surveys: dict[str, Survey], options: argparse.Namespace
                ) -> None:
    """Some row at the start of some file must have the key. Other rows may lack it."""
    for source in sources:
        with files.Stream(source.path, encoding=options.encoding) as stream:
            try:
                head = next(_items_as_lines(stream, options.field)
                            if surveys[source.path].form == "array" else _lines(stream))
                rows = (json.loads(own, strict=False) for own in head.splitlines() if own.strip())
                if options.label in source.constants or \
                        any(isinstance(row, dict) and names_like(row, options.label)
                            for row in rows):
                    return
            except (BadText, Refused, ValueError, RecursionError):  # convert() names the fault
                return
    raise Refused(f"the first rows have no key {options.label} for the labels")


def _add_constants(block: bytes, source: Source) -> bytes:
    """They come first in each object, so that its own keys override them."""
    lines = [line for own in block.splitlines() if (line := own.lstrip(b"\xef\xbb\xbf \t"))]
    if not all(line.startswith(b"{") for line in lines):
        raise Refused(f"its directories name the column {files.excerpt(source.constants)}, but "
                      "its rows are no objects; name the innermost directories as SOURCE")
    start = json.dumps(source.constants).encode()[:-1]
    return b"".join(start + (b"" if line[1:].lstrip().startswith(b"}") else b", ") + line[1:] +
                    b"\n" for line in lines)


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report) -> None:
    (begin, end, size), is_array, done = piece.span, piece.form == "array", 0
    with files.Stream(piece.source.path, begin, end, options.encoding) as stream:
        for block in _items_as_lines(stream, options.field) if is_array else _lines(stream):
            try:
                samples = shards.scan(io.BytesIO(block), len(block), "json")[0]
            except BadText as failure:
                if is_array:
                    raise Refused("an item is nested deeper than 64, or too long") from None
                line, cause = failure.args
                raise BadText(done + sum(map(len, block.splitlines(True)[:line - 1])),
                              pieces.NOT_UTF8 if "iconv" in cause else cause) from None
            done += len(block)
            if piece.source.constants:
                block = _add_constants(block, piece.source)
                samples = shards.scan(io.BytesIO(block), len(block), "json")[0]
            if len(samples) and not shard.part.first:
                shard.part.first = [block.lstrip()[:200].splitlines()[0].decode(errors="ignore")]
            samples["offset"] += numpy.uint64(shard.data.size)
            shard.data.write(block)
            shard.add(samples)
            report(stream.done(size))
