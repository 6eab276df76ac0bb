# SPDX-License-Identifier: BSD-3-Clause
"""The command line of capstan.convert."""
from __future__ import annotations

import argparse
import codecs
import importlib.util
import os
import re
import signal
import sys

_DESCRIPTION = """Make a dataset of Parquet, Arrow, CSV, JSON Lines or tar files, also compressed
ones, of a Hugging Face repository's directory, or of a saved datasets.Dataset. Each split gets an
index, such as train.index. After an interruption, the same command goes on. Under mpirun, srun
or torchrun the ranks share the work."""


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number")
    return int(text)


def _size(text: str) -> int:
    found = re.fullmatch(r"([1-9]\d*)([KMGT]?)(?:i?B)?", text, re.IGNORECASE)
    if found is None:
        raise argparse.ArgumentTypeError(f"{text!r} is no size, such as 256M")
    return int(found[1]) << 10 * " KMGT".index(found[2].upper() or " ")


def _delimiter(text: str) -> str:
    text = "\t" if text in ("\\t", "tab") else text
    if len(text) != 1 or not text.isascii() or text in '"\r\n\0':
        raise argparse.ArgumentTypeError(f"{text!r} is no delimiter, such as ';' or tab")
    return text


def _encoding(text: str) -> str:
    try:
        "".encode(text)
    except LookupError:
        raise argparse.ArgumentTypeError(f"{text!r} is no encoding, such as cp1252") from None
    return codecs.lookup(text).name


def _names(text: str) -> list[str]:
    return list(dict.fromkeys(text.split(",")))


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python3 -m capstan.convert", description=_DESCRIPTION)
    add = parser.add_argument
    add("sources", metavar="SOURCE", nargs="+", help="a file or directory, here or capstan:///...")
    add("dest", metavar="DEST", help="the dataset's directory, here or capstan:///...")
    add("--include", metavar="PATTERN", action="append",
        help="take only the files whose paths below SOURCE match; may be repeated")
    add("--config", metavar="NAME", help="which configuration of a Hugging Face repository")
    add("--split", metavar="NAME", help="put all files into one split of this name")
    add("--columns", metavar="A,B", type=_names, help="keep only these columns of a table")
    add("--label", metavar="COLUMN", help="the column for Sample.label (Hugging Face's "
        "ClassLabel, else `label')")
    add("--shard-size", metavar="SIZE", type=_size,
        help="how much of a file makes one shard (8M to 256M, by the size of the whole)")
    add("--jobs", metavar="N", type=_count, help="processes (one for each core)")
    add("--rank", metavar="R", type=_count, help="with --ranks, for a job array: this is "
        "number R, from 0 on")
    add("--ranks", metavar="N", type=_count, help="how many commands share the work")
    add("--quiet", action="store_true", help="show no progress")
    add = parser.add_argument_group("CSV").add_argument
    add("--delimiter", metavar="C", type=_delimiter, help="(comma, tab, semicolon or bar)")
    add("--encoding", metavar="NAME", type=_encoding,
        help="also of JSON (UTF-8, or as a byte order mark says)")
    add("--skip-rows", metavar="N", type=_count, default=0, help="lines above the header")
    add("--names", metavar="A,B", type=_names, help="the columns of files without a header")
    add("--decimal-comma", action="store_true", help="1,5 is a number, and 1.5 is text")
    add("--no-quotes", action="store_true", help='" is an ordinary character')
    options = parser.parse_intermixed_args()
    if (options.rank is None) != (options.ranks is None) or \
            options.rank is not None and options.rank >= options.ranks:
        parser.error("--rank and --ranks go together, and the first rank is 0")
    return options


def main() -> int:
    options = _parse()
    for module in "numpy", "pyarrow":
        if importlib.util.find_spec(module) is None:
            print(f"capstan.convert: {sys.executable} lacks {module}: pip install {module}",
                  file=sys.stderr)
            return 1
    # Processes use the cores; the libraries' own threads would only spin.
    os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    from capstan.convert import run

    return run.main(options)


if __name__ == "__main__":
    sys.exit(main())
