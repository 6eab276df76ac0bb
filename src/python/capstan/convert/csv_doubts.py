# SPDX-License-Identifier: BSD-3-Clause
"""Chooses the kinds of CSV columns, and refuses the cells and rows that would give wrong samples:
a few words among numbers, separators of thousands, and totals. Each refusal names the line, the
cell, and the option that settles the doubt."""
from __future__ import annotations

import argparse
import codecs
import collections
import contextlib
import csv
import io
import math
import re
from typing import Callable, Iterator, Sequence

import pyarrow

from capstan.convert import columns, csv_header, files, shards
from capstan.convert.files import Refused
from capstan.convert.pieces import Dialect, Piece

# For the bits of enum convert_cell. A column is of the first kind that fits it.
_KINDS = ("null", "int", "float", "float with comma", "bool", "date", "timestamp",
          "timestamp with zone")
_NUMBERS = "int", "float", "float with comma"
_WORDS_MAX = 1000  # CONVERT_WORDS_MAX
_CELL_KEPT = 60  # characters
_END_ROWS, _SUMMED_ROWS_MAX = 8, 100_000
_TOTAL = re.compile(r"\W*((grand|sub)\W?)?(totals?|totale|totaal|sums?|summe|somme|suma|average|"
                    r"mean|gesamt|insgesamt|(gesamt|zwischen)summe)\W*", re.IGNORECASE)
_NOTE = re.compile(r"\s*((sources?|notes?|quelle)\s*:|(generated|exported)\b|\*)", re.IGNORECASE)
# As a spreadsheet formats a number: (2,000.00), $5, 12 %, 7-, or with Unicode's minus.
_FORMATTED = re.compile(r"(?=.*([(%$\u20ac\xa3\xa5\u2212]|-$))\(?[-+\u2212$\u20ac\xa3\xa5\s]*"
                        r"\d[\d.,'\s]*[%$\u20ac\xa3\xa5]?\)?-?")
_THOUSANDS = {",": ",", ".": ".", "'": '"\'"', "\u2019": '"\'"'}  # for a shell; else a blank

Row = Sequence[str]


class Tally:
    """The cells of one column of a piece."""

    def __init__(self, thousands: str | None):
        self._tally, self._thousands = shards.Tally((1 << len(_KINDS)) - 1), thousands
        self._firsts: dict[int, str] = {}

    @property
    def kinds(self) -> int:
        return self._tally.kinds

    def add(self, cells: pyarrow.Array) -> None:
        shards.add_to_tally(columns.cells(cells), self._thousands, self._tally)
        for form, count in enumerate(self._tally.counts):
            if count > 0 and form not in self._firsts:
                self._firsts[form] = cells[self._tally.firsts[form]].as_py().strip()[:_CELL_KEPT]

    def forms(self) -> dict[str, tuple[int, str]]:
        return {shards.FORMS[form]: (self._tally.counts[form], cell)
                for form, cell in self._firsts.items()}


def _lines(stream: files.Stream) -> Iterator[str]:
    held = ""
    for text in codecs.iterdecode(iter(stream.read, b""), "utf-8", "replace"):
        *lines, held = io.StringIO(held + text, newline="")
        yield from lines
    yield held


def _where(piece: Piece, options: argparse.Namespace, is_it: Callable[[Row], bool]) -> str:
    """The first line with such a row, as "line 3: ". It reads the file again."""
    dialect = piece.form
    assert isinstance(dialect, Dialect)
    with files.Stream(piece.source.path, encoding=options.encoding) as stream, \
            contextlib.suppress(csv.Error):
        rows = csv_header.reader(_lines(stream), dialect.delimiter, options.quotes,
                                 dialect.is_spaced)
        for row in rows:
            if len(row) == len(dialect.names) and is_it([cell.strip() for cell in row]):
                return f"line {rows.line_num}: "
    return ""


def _rows(batch: pyarrow.RecordBatch) -> list[Row]:
    return [[(cell or "").strip() for cell in row]
            for row in zip(*(column.to_pylist() for column in batch.columns))]


def _is_total(row: Row) -> bool:
    """One cell says so, and the others are numbers; or the row is a note below the table."""
    filled = list(filter(None, row))
    words = [cell for cell in filled if re.search(r"[^\W\d]{2}", cell)]
    if len(filled) == 1:
        return len(row) > 2 and _NOTE.match(row[0]) is not None
    return len(words) == 1 and _TOTAL.fullmatch(words[0]) is not None and words[0] == filled[0]


def _number(cell: str) -> float:
    try:
        return float(cell.replace(",", ".") or 0)
    except ValueError:
        return math.nan


def _ends_in_sums(batch: pyarrow.RecordBatch) -> bool:
    """The last row has the sums of two columns, or of one if its first cell is empty."""
    if not 3 <= len(batch) <= _SUMMED_ROWS_MAX:
        return False
    last, sums = _rows(batch[-1:])[0], 0
    for cell, column in zip(last[1:], batch.columns[1:]):
        total = _number(cell)
        if abs(total) > max(abs(_number(own or "")) for own in column[-3:-1].to_pylist()):
            above = [own for text in column[:-1].to_pylist() if (own := _number(text or ""))]
            sums += len(above) > 1 and math.isclose(sum(above), total, rel_tol=1e-6)
    return sums >= (2 if last[0] else 1) and not abs(_number(last[0])) > 0


def drop_totals(batch: pyarrow.RecordBatch) -> pyarrow.RecordBatch:
    return batch.filter(pyarrow.array([not _is_total(row) for row in _rows(batch)], "bool"))


def check_end(batch: pyarrow.RecordBatch, is_whole: bool, piece: Piece,
              options: argparse.Namespace) -> pyarrow.RecordBatch:
    """Refuse a file that ends in totals, or drop a last row of sums that no word marks."""
    ends = _rows(batch[-_END_ROWS:])
    found = list(filter(_is_total, ends)) if _is_total(ends[-1]) else []
    if not found and is_whole and _ends_in_sums(batch):
        if options.totals == "drop":
            return batch[:-1]
        found = ends[-1:]
    if not found:
        return batch
    raise Refused(f"{_where(piece, options, lambda row: row == found[0])}"
                  f"{', '.join(found[0])[:_CELL_KEPT]!r} looks like totals or a note. --totals "
                  "drop leaves such rows out, and --totals keep takes them as samples")


def _thousands_of(cell: str) -> str:
    separator = re.sub(r"^[+-]?\d+", "", cell)[:1]
    return "--thousands " + _THOUSANDS.get(separator, "space")


class _Column:
    """The tallies of a column, of all pieces."""

    def __init__(self, name: str, done: list[tuple[Piece, shards.Part]],
                 options: argparse.Namespace):
        self._name, self._options, bits = name, options, -1
        self._counts: collections.Counter[str] = collections.Counter()
        self._firsts: dict[str, tuple[Piece, str]] = {}
        self._files = len({piece.source.path for piece, _ in done})
        for piece, part in done:
            bits &= part.kinds.get(name, -1)
            for form, (count, cell) in part.forms.get(name, {}).items():
                self._counts[form] += count
                self._firsts.setdefault(form, (piece, cell))
        self._has_comma = {".": True, ",": False}.get(options.thousands, options.decimal_comma)
        barred = {True: "float", False: "float with comma", None: None}[self._has_comma]
        self._kind = next((kind for i, kind in enumerate(_KINDS)
                           if bits & 1 << i and kind != barred), None)

    def _refuse(self, form: str, text: str) -> Refused:
        """`text` has {cell} and {thousands} for the first cell of that form."""
        piece, cell = self._firsts[form]
        assert isinstance(piece.form, Dialect)
        at = piece.form.names.index(self._name)
        line = _where(piece, self._options, lambda row: row[at][:_CELL_KEPT] == cell)
        return Refused(f"{piece.source.path}: {line}column {self._name} " +
                       text.format(cell=cell, thousands=_thousands_of(cell)))

    def _check_numbers(self) -> None:
        if self._has_comma is not None:
            return
        if self._kind == "float with comma":
            raise self._refuse("comma", "has cells such as {cell}: --decimal-comma takes them for "
                               "numbers, and --no-decimal-comma for text; --thousands , reads "
                               "1,250 as 1250")
        piece, _ = self._firsts.get("point 3", (None, ""))
        if piece and isinstance(piece.form, Dialect) and piece.form.delimiter == ";" and \
                not self._counts["point"]:
            raise self._refuse("point 3", "has cells such as {cell}: --thousands . takes them for "
                               "whole numbers, and --no-decimal-comma for fractions")

    def _check_text(self) -> None:
        counts, words = self._counts, self._counts["word"]
        numbers = sum(counts.values()) - words
        few = min(max(2 * self._files, numbers // 10), numbers - 1, _WORDS_MAX)
        as_text = "; --text COLUMN keeps a column as text"
        if words and numbers and _FORMATTED.fullmatch(self._firsts["word"][1]):
            raise self._refuse("word", "has numbers, but also {cell!r}. Save its cells as plain "
                               "numbers, such as -2000.5" + as_text)
        if counts["code"] or words > few or \
                counts["comma"] and self._options.decimal_comma is False:
            return
        if counts["grouped"] or counts["point 3"] and self._has_comma:
            raise self._refuse("grouped" if counts["grouped"] else "point 3",
                               "has numbers such as {cell}: {thousands} reads them" + as_text)
        if words:
            raise self._refuse("word", "has numbers, but also {cell!r}. Mend the cell, or give "
                               "--skip-units 1 for a row of units below the header, or --totals "
                               "drop for totals" + as_text)
        raise self._refuse("point" if self._has_comma else "comma",
                           "has {cell}, whose decimal mark is not that of the others. Mend the "
                           "cell, or give --thousands , if 1,250 is 1250, or --thousands . if "
                           "1.250 is" + as_text)

    def kind(self) -> columns.Kind | None:
        """None: text."""
        if self._kind is None:
            self._check_text()
            return None
        self._check_numbers()
        has_separator = self._options.thousands and self._kind in _NUMBERS
        return ["csv", self._kind, *[self._options.thousands] * bool(has_separator)]


def column_kinds(done: list[tuple[Piece, shards.Part]], options: argparse.Namespace
                 ) -> dict[str, columns.Kind]:
    """The kind of each column that is not text. It fits the cells of all splits."""
    names = list(dict.fromkeys(name for _, part in done for name in part.kinds))
    texts = [columns.find(names, name) or name for name in options.text or ()]
    if missing := [name for name in texts if name not in names]:
        raise Refused(f"--text: no file of CSV has a column {files.excerpt(missing)}")
    kinds = {name: _Column(name, done, options).kind() for name in names if name not in texts}
    return {name: kind for name, kind in kinds.items() if kind}
