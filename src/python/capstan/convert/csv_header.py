# SPDX-License-Identifier: BSD-3-Clause
"""Finds the delimiter and the header of a CSV file in its first lines, or refuses to guess."""
from __future__ import annotations

import argparse
import csv
import io
import itertools
import re
from typing import Any, Iterator

from capstan._rows import CSV_NULLS
from capstan._types import plain_name
from capstan.convert.files import Refused
from capstan.convert.pieces import NOT_UTF8, Dialect

Records = list[list[str]]
RECORD_MAX = 256 << 20  # bytes; an unclosed quote makes a record look endless
SPARK = re.compile(r"(^|/)part-\d{5}-.*c\d{3}\b")  # how it names its files
QUOTES = ('--no-quotes takes " as an ordinary character, and --quotes backslash reads \\" as '
          "Spark writes it")
_SAMPLE_RECORDS = 20
_MASK = "\ud800"  # no decoded text has it
_VALUE = re.compile(r" *([+-]?(\d+[.,]?\d*|[.,]\d+)([eE][+-]?\d+)?|\d{4}-\d\d-\d\d([T ].*)?) *")


def _mask_backslashes(text: str, delimiter: str) -> str:
    """Hide those that are text. Spark escapes only within quotes, the csv module everywhere."""
    quoted = r'"(?<![^\r\n%s]")[^"\\]*(?:\\[\s\S][^"\\]*)*"' % re.escape(delimiter)
    return re.sub(rf"({quoted})|\\", lambda found: found[1] or _MASK, text)


def reader(lines: Iterator[str], delimiter: str, quotes: str | None, is_spaced: bool) -> Any:
    csv.field_size_limit(RECORD_MAX)
    return csv.reader(lines, delimiter=delimiter, skipinitialspace=is_spaced,
                      escapechar="\\" if quotes == "backslash" else None,
                      quoting=csv.QUOTE_NONE if quotes == "none" else csv.QUOTE_MINIMAL)


def _records(text: str, delimiter: str, quotes: str | None, is_spaced: bool = False
             ) -> Iterator[tuple[list[str], int]]:
    """The first records that are not empty, each with the characters up to its end."""
    if quotes == "backslash":
        text = _mask_backslashes(text, delimiter)
    stream = io.StringIO(text, newline="")
    rows = reader(iter(stream.readline, ""), delimiter, quotes, is_spaced)
    for own in itertools.islice(filter(any, rows), _SAMPLE_RECORDS):
        yield [cell.replace(_MASK, "\\") for cell in own], stream.tell()


def _is_well_quoted(text: str, delimiter: str) -> bool:
    try:
        return bool(list(csv.reader(io.StringIO(text, None), delimiter=delimiter, strict=True)))
    except csv.Error:
        return False


def _find_delimiter(text: str, name: str, options: argparse.Namespace) -> str:
    """The one that gives all records the same number of cells, else the header the most."""
    counts = {delimiter: [len(own) for own, _ in _records(text, delimiter, options.quotes)] or [0]
              for delimiter in ("\t,;|" if re.search(r"\.tsv\b", name, re.I) else ",\t;|")}
    even = [delimiter for delimiter, own in counts.items()
            if own[0] > 1 and set(own) == {len(options.names or ()) or own[0]}]
    if len(even) > 1 and options.decimal_comma and "," in even:
        even.remove(",")
    if len(even) > 1 and even[0] != "\t":
        raise Refused(f"line 1: both {even[0]!r} and {even[1]!r} could separate the cells; "
                      "--delimiter says which")
    if not even and len(counts[","]) > 2 and all(own[0] == 1 for own in counts.values()):
        for delimiter in "\t;|":
            if min(counts[delimiter][len(counts[delimiter]) // 2:]) > 1:
                raise Refused(f"line 1 has one column, and later ones have {delimiter!r}. "
                              "--skip-rows N passes over a title; --delimiter , keeps one column")
    return even[0] if even else max(counts, key=lambda delimiter: counts[delimiter][0])


def _is_data(header: list[str], rows: Records, name: str) -> bool:
    """A header may number its columns from 0 on, or by years. Spark writes none by default."""
    values = list(filter(_VALUE.fullmatch, header))
    first = int(values[0]) if values and re.fullmatch(r"0|(18|19|20)\d\d", values[0]) else 0
    is_series = values == [str(first + i) for i in range(len(values))]
    if values:
        return not is_series or len(values) == 1 and len(list(filter(None, header))) > 1
    rows = [row for row in rows if row != header]
    if not rows or any(all(map(_VALUE.fullmatch, filter(None, own))) and any(own)
                       for own in zip(*rows)):
        return False  # it has a name above numbers
    return bool(SPARK.search(name)) or any(
        cell and cell == own for row in rows for cell, own in zip(row, header))


def _is_title(header: list[str], rows: Records) -> bool:
    """It leaves the last column without a name, or the line below it has names above numbers."""
    if not header[-1] and any(any(row[len(header) - 1:]) for row in rows):
        return True
    return len(rows) > 2 and not any(map(_VALUE.fullmatch, rows[0])) and any(
        top.strip() not in (*CSV_NULLS, "nan", "NaN", "inf") and re.search(r"\w", top) and
        all(map(_VALUE.fullmatch, below)) for top, *below in zip(*rows))


def _is_spaced(first: list[str], rows: Records, has_header: bool) -> bool:
    """Names have blanks around them, or every delimiter is followed by one. In a second column
    of text below a plain name, a blank may be meant."""
    if has_header and any(name.strip(" ") not in (name, "") for name in first):
        return True
    later = [cell for row in (rows if has_header else [first, *rows]) for cell in row[1:]]
    return (len(first) > 2 or not has_header) and {cell[:1] for cell in later} == {" "}


def _distinct(names: list[str]) -> list[str]:
    """A name that comes again gets a number, as in pandas."""
    found: dict[str, None] = {}
    for name in names:
        numbered = (f"{name}.{i}" for i in itertools.count(1) if f"{name}.{i}" not in names)
        found[next(own for own in itertools.chain([name], numbered) if own not in found)] = None
    return list(found)


def read(head: bytes, name: str, options: argparse.Namespace) -> tuple[Dialect, int] | None:
    """The dialect, and how many columns are in use: Excel adds empty ones. None: no records."""
    if b"\0" in head[:4]:
        raise Refused("it is no text, or has an encoding such as --encoding utf-16-le")
    whole = head.decode("utf-8", "surrogateescape")
    lines = io.StringIO(whole, newline="")
    text = "".join(itertools.islice(lines, min(options.skip_rows, len(whole)), None))
    hint = re.match(r'"?sep=([ -~\t])"?(\r\n|\r|\n)', text)  # Excel's
    text = text[hint.end():] if hint else text
    delimiter = options.delimiter or (hint[1] if hint else _find_delimiter(text, name, options))
    records = list(_records(text, delimiter, options.quotes))
    if not records:
        return None
    is_spaced = _is_spaced(records[0][0], [row for row, _ in records[1:]],
                           options.header or not options.names)
    if is_spaced:
        records = list(_records(text, delimiter, options.quotes, True)) or records
    (header, end), rows = records[0], [row for row, _ in records[1 + options.skip_units:]]
    line = len(whole[:len(whole) - len(text) + end].encode(errors="replace").splitlines())
    if options.names:
        header, end = options.names, end if options.header or header == options.names else 0
    elif options.quotes in (None, "doubled") and not _is_well_quoted(text[:end], delimiter):
        raise Refused(f"line {options.skip_rows + 1}: a quote is not closed, or text follows it. "
                      + QUOTES)
    elif re.search("[\udc80-\udcff]", text[:end]):
        raise Refused(f"line {line}: {NOT_UTF8}")
    elif not options.header and _is_title(header, rows):
        raise Refused(f"line {line} looks like a title, {header[0]!r}, or line {line + 1} like "
                      f"units, {delimiter.join(rows[0])[:60]!r}. --skip-rows N passes over the "
                      "lines above the header, and --skip-units 1 over the line below it; "
                      "--header takes the file as it is")
    elif not options.header and _is_data(header, rows, name):
        raise Refused(f"line {line} looks like data. If the file has no header, give --names "
                      "A,B,...; --header takes this line, and --skip-rows N a later one")
    if options.skip_units:
        end = records[min(options.skip_units - (end == 0), len(records) - 1)][1]
    skip = len(whole[:len(whole) - len(text) + end].encode(errors="surrogateescape"))
    used = max(i for row in (header, *rows) for i, cell in enumerate(row, 1) if cell)
    names = _distinct(list(map(plain_name, header)))
    return Dialect(names, delimiter, options.quotes != "none", skip, is_spaced), used
