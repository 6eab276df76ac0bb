# SPDX-License-Identifier: BSD-3-Clause
"""The command line of capstan.convert."""
from __future__ import annotations

import argparse
import codecs
import os
import re
import signal
import sys

from capstan.convert import _check_libraries

_DESCRIPTION = """Make a dataset of Parquet, Arrow, CSV, JSON Lines or tar files, also compressed
ones, of a Hugging Face repository's directory, or of a saved datasets.Dataset. Each split gets an
index, such as train.index. After an interruption, the same command goes on. Under mpirun, srun
or torchrun the ranks share the work."""


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number")
    return int(text)


def _size(text: str) -> int:
    if not (found := re.fullmatch(r"([1-9]\d*)([KMGT]?)(?:i?B)?", text, re.IGNORECASE)):
        raise argparse.ArgumentTypeError(f"{text!r} is no size, such as 256M")
    return int(found[1]) << 10 * " KMGT".index(found[2].upper() or " ")


def _delimiter(text: str) -> str:
    if not re.fullmatch(r'\\t|tab|(?![\r\n"])[\1-\177]', text):
        raise argparse.ArgumentTypeError(f"{text!r} is no delimiter, such as ';' or tab")
    return text if len(text) == 1 else "\t"


def _thousands(text: str) -> str:
    if text not in (",", ".", "'", " ", "space"):
        raise argparse.ArgumentTypeError(f"{text!r} is none of , . ' and space")
    return text if len(text) == 1 else " "


def _encoding(text: str) -> str:
    try:
        "".encode(text)
    except LookupError:
        raise argparse.ArgumentTypeError(f"{text!r} is no encoding, such as cp1252") from None
    return codecs.lookup(text).name


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python3 -m capstan.convert", description=_DESCRIPTION)
    add = parser.add_argument
    add("sources", metavar="SOURCE", nargs="+", help="a file or directory, here or capstan:///...")
    add("dest", metavar="DEST", help="the dataset's directory, here or capstan:///...")
    add("--include", metavar="PATTERN", action="append", help="take only these paths below SOURCE")
    add("--exclude", metavar="PATTERN", action="append", default=[], help="leave these out")
    add("--config", metavar="NAME", help="which configuration of a Hugging Face repository")
    add("--split", metavar="NAME", help="put all files into one split of this name")
    add("--columns", metavar="A,B", type=lambda text: text.split(","), help="keep only these")
    add("--label", metavar="COLUMN", help="for Sample.label (a ClassLabel, else `label')")
    add("--shard-size", metavar="SIZE", type=_size, help="bytes of a file for a shard (8M to 256M)")
    add("--jobs", metavar="N", type=_count, help="processes (one for each core)")
    add("--rank", metavar="R", type=_count, help="in a job array, this one's number, from 0 on")
    add("--ranks", metavar="N", type=_count, help="how many commands share the work")
    add("--dry-run", action="store_true", help="read all, print the summary, and write nothing")
    add("--quiet", action="store_true", help="show no progress")
    add = parser.add_argument_group("JSON").add_mutually_exclusive_group().add_argument
    add("--json", choices=("lines", "array"), help="a row is a line, or an item of an array")
    add("--field", metavar="KEY", help="a file is one object, with an array of rows at this key")
    add = parser.add_argument_group("CSV").add_argument
    add("--delimiter", metavar="C", type=_delimiter, help="(comma, tab, semicolon or bar)")
    add("--encoding", metavar="NAME", type=_encoding, help="also of JSON (UTF-8, or by its mark)")
    add("--skip-rows", metavar="N", type=_count, default=0, help="lines above the header")
    add("--skip-units", metavar="N", type=_count, default=0, help="lines below the header")
    add("--totals", choices=("drop", "keep"), help="what becomes of rows of totals, and of notes")
    add("--names", metavar="A,B", type=lambda text: text.split(","), help="if there is no header")
    add("--header", action="store_true", help="the first line is the header, however it looks")
    add("--decimal-comma", action=argparse.BooleanOptionalAction, help="whether 1,5 is a number")
    add("--thousands", metavar="C", type=_thousands, help="in numbers: one of , . ' and space")
    add("--text", metavar="A,B", type=lambda text: text.split(","), help="keep these columns text")
    add("--quotes", choices=("doubled", "backslash", "none"), help='a quote within quotes is "", '
        'or Spark\'s \\"; or " is an ordinary character')
    add("--no-quotes", dest="quotes", action="store_const", const="none", help="--quotes none")
    options = parser.parse_intermixed_args()
    if (options.rank is None) != (options.ranks is None) or \
            options.rank is not None and options.rank >= options.ranks:
        parser.error("--rank and --ranks go together, and the first rank is 0")
    return options


def main() -> int:
    options = _parse()
    # Processes use the cores; the libraries' own threads would only spin.
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1", HF_HUB_OFFLINE="1")
    if cause := _check_libraries("numpy", "pyarrow"):
        print(f"capstan.convert: {cause}", file=sys.stderr)
        return 1
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    from capstan.convert import run
    return run.main(options)


if __name__ == "__main__":
    sys.exit(main())
