# SPDX-License-Identifier: BSD-3-Clause
"""The reader of tar files: pieces.py. A shard is the decompressed file."""
from __future__ import annotations

import argparse
import contextlib

from capstan._handles import trying
from capstan.convert import files, shards
from capstan.convert.files import Refused
from capstan.convert.pieces import Piece, Report, Source, Span, Survey

_BLOCK_SIZE = 512
# For the fields of struct group_counts.
_WARNINGS = (
    "members are left out, for their names begin with a dot, have no extension, or are "
    "__like this__",
    "samples have members that lie apart, and are read in pieces",
    "members were stored more than once: the last counts",
    "samples have the key of an earlier one, and are samples of their own")


def survey(source: Source, options: argparse.Namespace, piece_size: int) -> Survey:
    if source.size == 0:
        raise Refused("damaged: it is empty")
    return Survey([Span(0, None, source.size)])


def convert(piece: Piece, options: argparse.Namespace, shard: shards.Shard, report: Report) -> None:
    with files.Stream(piece.source.path, is_text=False) as stream:
        while block := stream.read():
            shard.data.write(block)
            report(stream.done(piece.span.size))
    file, size, part = shard.data.file, shard.data.size, shard.part
    with trying("write", shard.data.path):
        file.flush()
    try:
        samples, pieces, texts, counts = shards.scan(file, size, "tar")
    except files.BadText as failure:
        raise Refused("about byte %d of the archive: %s" % failure.args) from None
    shard.add(samples, pieces, texts)
    part.warnings.update(dict(zip(_WARNINGS, counts)))
    if piece.source.constants:
        part.warnings["archives lie in directories such as year=2024, which add no column"] = 1
    file.seek(max(size - _BLOCK_SIZE, 0))
    if any(file.read()):
        if size % _BLOCK_SIZE != 0:
            raise Refused("damaged: the archive is cut short")
        part.warnings[f"archive has no end mark, and may be cut short: {piece.source.name}"] = 1
    import tarfile  # other formats need not wait for it
    file.seek(0)
    with contextlib.suppress(tarfile.TarError), tarfile.open(fileobj=file, mode="r:") as tar:
        part.first = [next((repr(member.name) for member in tar if member.isfile()), "")]
