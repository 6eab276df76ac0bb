# SPDX-License-Identifier: BSD-3-Clause
"""The reader of tar files: pieces.py. A shard is the decompressed file."""
from __future__ import annotations

import argparse
from typing import Any

from capstan.convert import files, pieces, shards
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey

SUFFIX, FORMAT = "tar", pieces.TAR
_BLOCK_SIZE = 512
# For the fields of struct group_counts.
_WARNINGS = (
    "members are left out, for their names begin with a dot, have no extension, or are "
    "__like this__", "symbolic links are left out",
    "hard links are left out, for their files are not before them in the archive",
    "samples have members that lie apart, and are read in pieces",
    "members were stored more than once: the last counts",
    "samples have the key of an earlier one, and are samples of their own")


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    if source.size == 0:
        raise Refused("damaged: it is empty")
    return Survey([Span(0, None, source.size)])


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report
            ) -> dict[str, Any]:
    with files.Stream(piece.source.path, is_text=False) as stream:
        while block := stream.read():
            shard.data.write(block)
            report(stream.done / piece.span.size)
    shard.data.flush()
    with files.open_file(shard.data.temporary) as file:
        try:
            found = shards.scan(file, shard.data.size, FORMAT)
        except shards.ScanFailed as failure:
            raise Refused("about byte %d of the archive: %s" % failure.args) from None
        file.seek(max(shard.data.size - _BLOCK_SIZE, 0))
        has_end = not any(file.read())
    if shard.data.size % _BLOCK_SIZE != 0 and not has_end:
        raise Refused("damaged: the archive is cut short")
    shard.add(found.samples, found.pieces, found.texts)
    return {"warnings": {**dict(zip(_WARNINGS, found.counts)),
                         f"archive has no end mark, and may be cut short: {piece.source.name}":
                         int(not has_end)}}
