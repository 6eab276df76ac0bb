# SPDX-License-Identifier: BSD-3-Clause
"""The reader of JSON Lines, and of JSON files that are an array of objects: pieces.py.

A shard is JSON Lines with the values as they were spelled, so no type has to be guessed.
"""
from __future__ import annotations

import argparse
import codecs
import io
import json
import re
from typing import Any, Iterator

import numpy

from capstan.convert import files, pieces, shards
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey

SUFFIX, FORMAT = "jsonl", pieces.JSONL
_HEAD_SIZE = 1 << 16
_ITEM_MAX = 256 << 20  # characters of an array's item; a damaged one looks endless
_BLANKS = re.compile(r"[ \t\r\n]*")
_ENCODING = "not UTF-8; --encoding names another, such as cp1252"


def form_of(head: bytes) -> str | None:
    """What a file is by its first bytes: "array", "lines", or None: one document."""
    if re.match(rb"\s*\[\s*[{\]]", head):
        # Lines may be arrays too, such as the messages of a chat.
        return "lines" if re.match(rb"\s*\[[^\r\n]*\][ \t]*[\r\n]\s*\[", head) else "array"
    if re.match(rb"\s*\{[^\r\n]*(\}[ \t]*[\r\n]\s*\{|\Z(?<=.{%d}))" % _HEAD_SIZE, head):
        return "lines"
    return None


def read_form(path: str, encoding: str | None) -> str | None:
    with files.Stream(path, encoding=encoding) as stream:
        return form_of(stream.read(_HEAD_SIZE))


def _next_line(window: bytes) -> int | None:
    return window.find(b"\n") + 1 or None


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    with files.Stream(source.path, encoding=options.encoding) as stream:
        head = stream.read(_HEAD_SIZE)
        form = "lines" if re.search(r"\.(jsonl|ndjson)\b", source.name, re.IGNORECASE) and \
            not re.match(rb"\s*\[\s*[\r\n]", head) else form_of(head)
        if form is None and stream.is_plain and head.strip() and \
                source.name.lower().endswith(".json"):
            raise Refused("it is one JSON document, neither JSON Lines nor an array of objects; "
                          "`jq -c .NAME[]' extracts an array, and pandas writes rows with "
                          "orient=\"records\"")
        if form == "array" or not stream.is_plain:
            return Survey([Span(0, None, source.size)], details=form)
    return Survey(pieces.cut_text(source, 0, piece_size, _next_line), details=form)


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


class _Array:
    """Splits a JSON array into its items, block by block."""

    def __init__(self, stream: files.Stream):
        self._stream, self._decoder = stream, codecs.getincrementaldecoder("utf-8")()
        self._text, self._at, self._line = "", 0, 1
        self._parse = json.JSONDecoder(strict=False).raw_decode

    def _read_more(self) -> bool:
        block = self._stream.read(max(files.BLOCK_SIZE, len(self._text) - self._at))
        try:
            more = self._decoder.decode(block, not block)
        except UnicodeDecodeError as error:
            line = self._line + self._text.count("\n") + block.count(b"\n", 0, error.start)
            raise Refused(f"line {line}: {_ENCODING}") from None
        if block:
            self._line += self._text.count("\n", 0, self._at)
            self._text, self._at = self._text[self._at:] + more, 0
        return bool(block)

    def _refusal(self, at: int, cause: str) -> Refused:
        line = self._line + self._text.count("\n", 0, at)
        return Refused(f"line {line}: no JSON, or cut short: {cause}")

    def _peek(self) -> str:
        while True:
            blanks = _BLANKS.match(self._text, self._at)
            self._at = blanks.end() if blanks else self._at
            if self._at < len(self._text) or not self._read_more():
                return self._text[self._at:self._at + 1]

    def _take(self, marks: str) -> str:
        mark = self._peek()
        if not mark or mark not in marks:
            raise self._refusal(self._at, f"expecting one of {marks}")
        self._at += 1
        return mark

    def _item(self) -> str:
        self._peek()
        while True:
            try:
                end = self._parse(self._text, self._at)[1]
            except json.JSONDecodeError as error:
                if len(self._text) - self._at > _ITEM_MAX or not self._read_more():
                    raise self._refusal(error.pos, error.msg) from None
                continue
            # A number may go on in the next block.
            if end + len("e+") < len(self._text) or not self._read_more():
                item, self._at = self._text[self._at:end], end
                return item

    def items(self) -> Iterator[str]:
        while self._peek():  # several arrays may have been joined
            self._take("[")
            mark = self._take("]") if self._peek() == "]" else ","
            while mark == ",":
                yield self._item()
                mark = self._take(",]")


def _array_as_lines(stream: files.Stream) -> Iterator[bytes]:
    lines, size = [], 0
    for item in _Array(stream).items():
        lines.append(item if "\n" not in item and "\r" not in item else
                     json.dumps(json.loads(item, strict=False)))
        size += len(item)
        if size >= files.BLOCK_SIZE:
            yield "\n".join([*lines, ""]).encode()
            lines, size = [], 0
    yield "\n".join([*lines, ""]).encode()


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report
            ) -> dict[str, Any]:
    begin, end, size = piece.span
    with files.Stream(piece.source.path, begin, end, options.encoding) as stream:
        for block in _array_as_lines(stream) if piece.details == "array" else _lines(stream):
            try:
                samples = shards.scan(io.BytesIO(block), len(block), FORMAT).samples
            except shards.ScanFailed as failure:
                line, cause = failure.args
                if piece.details == "array":
                    raise Refused("an item is nested deeper than 64, or too long") from None
                line += pieces.line_at(piece, options.encoding, shard.data.size) - 1
                raise Refused(f"line {line}: {_ENCODING if 'iconv' in cause else cause}") from None
            samples["offset"] += numpy.uint64(shard.data.size)
            shard.data.write(block)
            shard.add(samples)
            report(stream.done / max(size, 1))
    return {}
