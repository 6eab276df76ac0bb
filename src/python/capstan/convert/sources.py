# SPDX-License-Identifier: BSD-3-Clause
"""Finds the files that are data, their format, and their split.

A layout's own library is asked, since each imitation is a way to give wrong rows without an
error. For the same reason, ambiguous files are refused until an option says how to read them.
Only plain directories and state.json are read here: pyarrow.dataset drops the columns that the
first file lacks, and needs fsspec in the cluster, and load_from_disk() maps every file on every
rank, and copies them out of the cluster. A seeded test compares both with their libraries.
"""
from __future__ import annotations

import argparse
import collections
import contextlib
import fnmatch
import re
import urllib.parse
from posixpath import basename, commonprefix, dirname, splitext
from typing import Callable, Iterator

import pyarrow

from capstan._types import plain_name
from capstan.convert import arrow_files, files, hugging_face, shards
from capstan.convert.columns import Constant
from capstan.convert.destination import MANIFEST, WORK
from capstan.convert.files import Entry, Refused, excerpt, say
from capstan.convert.pieces import Source

_KINDS = {**dict.fromkeys(("parquet", "parq", "pq", "arrow", "arrows", "feather", "ipc"), "table"),
          **dict.fromkeys(("jsonl", "ndjson", "json"), "json"), "csv": "csv", "tsv": "csv",
          **dict.fromkeys(("tar", "tgz", "tzst", "txz", "tbz2"), "tar")}
_COMPRESSED = re.compile(r"\.(gz|gzip|zst|zstd|xz|bz2|lz4|snappy)$")
# Files that describe data, and that datasets or PyArrow ignore.
_METADATA = re.compile(r"(readme|licen[cs]e)(\.(md|txt|rst))?|dataset_infos?\.json|_[^.]*|"
                       r"cache-[0-9a-f]{16}(_\d+_of_\d+)?\.arrow", re.IGNORECASE)
_NUMBERED = re.compile(r"(.*)[-.](\d{5})-of-(\d{5})(?!\d)")


def _natural(name: str) -> tuple[list[int | str], str]:
    """part-2 comes before part-10."""
    words = re.split(r"(\d+)", name)
    return [int(word) if i % 2 else word for i, word in enumerate(words)], name


def _refuse_table_with_log(path: str, dest: str) -> None:
    versions = fnmatch.filter(files.names_in(f"{path}/metadata"), "*.metadata.json")
    if files.names_in(f"{path}/_delta_log"):
        name, module = "Delta Lake", "deltalake"
        rows = f"DeltaTable({path!r}).to_pyarrow_dataset()"
    elif files.names_in(f"{path}/.hoodie"):
        name, module = "Hudi", "hudi"
        rows = f"HudiTableBuilder.from_base_uri({path!r}).build().read_snapshot()"
    elif fnmatch.filter(files.names_in(f"{path}/metadata"), "*.avro") and versions:
        name, module = "Iceberg", "pyiceberg.table"
        latest = f"{path}/metadata/{max(versions, key=_natural)}"
        rows = f"StaticTable.from_metadata({latest!r}).scan().to_arrow_batch_reader()"
    else:
        return
    raise Refused(f"{path}: it is a table of {name}, whose files include deleted rows. " +
                  files.in_python(module, rows, repr(dest)))


def _walk(directory: Entry, dest: str, is_excluded: Callable[[str], bool],
          above: tuple[int, ...] = ()) -> Iterator[Entry]:
    """The files below a directory, but for hidden ones and the results of conversions."""
    names = files.names_in(directory.path)
    if above and (MANIFEST in names or WORK in names):
        return
    _refuse_table_with_log(directory.path, dest)
    saved = hugging_face.saved_names(directory.path, names)
    for name in names if saved is None else saved:
        path = f"{directory.path.rstrip('/')}/{name}"
        if name.startswith(".") or path == dest or is_excluded(path):
            continue
        entry = files.look(path)
        if not entry.is_directory:
            yield entry
        elif name.startswith("_") and "=" not in name and saved is None:
            say(f"{path}: left out, as by PyArrow, for its name begins with _")
        elif entry.inode not in (*above, directory.inode):  # a link may lead back
            yield from _walk(entry, dest, is_excluded, (*above, directory.inode))


def _matches(name: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(plain_name(name), plain_name(own)) for own in patterns)


def _list(options: argparse.Namespace, dest: str) -> tuple[str, dict[str, Entry], set[str]]:
    """The directory that all sources share, the files by their names below it, and those that
    the command names."""
    operands = [files.look(files.absolute(path)) for path in options.sources]
    tops = {entry.path if entry.is_directory else dirname(entry.path) for entry in operands}
    if any(entry.path == dest for entry in operands):
        raise Refused(f"{dest}: SOURCE and DEST are the same; name a new directory as DEST")
    for above in {top[:end.start()] for top in tops
                  for end in re.finditer("(?<=[^:/])/", top + "/")}:
        with contextlib.suppress(PermissionError):
            _refuse_table_with_log(above, dest)
    root = commonprefix([top.rstrip("/") + "/" for top in tops]).rpartition("/")[0] + "/"

    def is_excluded(path: str) -> bool:
        return any(_matches(path[len(root):] + end, options.exclude) for end in ("", "/"))

    entries = {found.path[len(root):]: found for entry in operands
               for found in (_walk(entry, dest, is_excluded) if entry.is_directory else [entry])}
    return (root[:-1], {name: entries[name] for name in sorted(entries, key=_natural)},
            {entry.path[len(root):] for entry in operands if not entry.is_directory})


def _kind_of(entry: Entry, is_named: bool) -> str | None:
    """By its name; by its content if it has no extension, or the command names it."""
    extension = splitext(_COMPRESSED.sub("", entry.path.lower()))[1][1:]
    if extension in _KINDS or extension and not is_named:
        return _KINDS.get(extension)
    with contextlib.suppress(Refused), files.Stream(entry.path, is_text=False) as stream:
        head = stream.read(512)
        if head.startswith(tuple(arrow_files.MARKS)):
            return "table"
        if head[257:262] == b"ustar":
            return "tar"
        if re.match(rb'[\s[]*\{\s*"', head):
            return "json"
    return "csv" if extension in ("txt", "tab", "dat", "data") else None


def _kinds(root: str, entries: dict[str, Entry], named: set[str]) -> dict[str, str]:
    """The format of each file. Beside tables, PyArrow ignores names that begin with _."""
    kinds = {name: _kind_of(entry, name in named) for name, entry in entries.items()}
    hidden = [name for name in kinds if basename(name).startswith("_") and name not in named]
    if hidden and "table" in (kinds[name] for name in kinds.keys() - hidden):
        say(f"{root}: left out, as by PyArrow, for their names begin with _: {excerpt(hidden)}")
        kinds = {name: kind for name, kind in kinds.items() if name not in hidden}
    unknown = [name for name, kind in kinds.items() if kind is None]
    if unknown and any(basename(name).startswith("metadata.") for name in kinds):
        raise Refused(f"{root}: its metadata describe files such as {unknown[0]}. " +
                      files.in_python("datasets", f"load_dataset({root!r})"))
    if unknown:
        raise Refused(f"{root}: {excerpt(unknown)}: not Parquet, Arrow, CSV, JSON Lines or tar. "
                      "--exclude or --include chooses files, and `capstan pack' takes small ones")
    return {name: kind for name, kind in kinds.items() if kind}


def _splits_by_name(root: str, names: list[str]) -> dict[str, list[str]]:
    groups = collections.defaultdict(list)
    for name, (split, rival) in zip(names, shards.splits_of(names)):
        if rival:
            raise Refused(f"{root}: {name} may be of the split {rival} or {split}. Name its "
                          "directory as SOURCE, or give --split, with --include if need be")
        groups[split].append(name)
    return dict(groups)


def _partitions(names: list[str]) -> dict[str, dict[str, Constant]]:
    """The columns that directories such as year=2024 name, as pyarrow.dataset reads them."""
    keys = dict.fromkeys(urllib.parse.unquote(key) for name in names
                         for key in re.findall("([^/=]+)=[^/]*/", name))
    found: dict[str, dict[str, Constant]] = {dirname(name): {} for name in names}
    for key in keys:
        from pyarrow import dataset  # it takes as long as converting 100 MB
        for type in pyarrow.int32(), pyarrow.string():
            parse = dataset.HivePartitioning(pyarrow.schema([(key, type)])).parse
            with contextlib.suppress(pyarrow.ArrowInvalid):
                for directory, constants in found.items():
                    constants[key] = dataset.get_partition_keys(parse(directory + "/")).get(key)
                break
    return {name: found[dirname(name)] for name in names}


def _check_split(root: str, sources: list[Source], named: set[str]) -> None:
    series = collections.defaultdict(list)
    for source in sources:
        if source.kind != sources[0].kind:
            raise Refused(f"{root}: {sources[0].name} and {source.name} have different formats; "
                          "--include or --exclude chooses files")
        if source.size < 200 and files.read(source.path).startswith(b"version https://git-lfs"):
            raise Refused(f"{source.path}: it is a pointer of Git LFS: run `git lfs pull'")
        if source.name not in named and (found := _NUMBERED.match(source.name)):
            series[found[1]].append((found[2], found[3]))
    for stem, own in series.items():
        counts = sorted({count for _, count in own})
        if len(counts) > 1 or len(set(own)) < len(own):
            raise Refused(f"{root}: {stem}-* are two series of shards (of {excerpt(counts)}), and "
                          "one may be left over. --exclude chooses; to have both, name the files")
        if len(own) < int(counts[0]):
            say(f"{root}: only {len(own)} of the {int(counts[0])} files {stem}-* are there")


def _read_repository(root: str, names: list[str], options: argparse.Namespace, card: str
                     ) -> dict[str, list[Source]] | None:
    try:
        declared = hugging_face.find_splits(root, card, names, options.config)
    except Refused as error:
        raise Refused(f"{root}: {error}") from error
    if declared is None:
        return None
    if "" in declared:
        declared = {split or "train": [(name, None) for name in own] for split, own in
                    _splits_by_name(root, [name for name, _ in declared[""]]).items()}
    splits = collections.defaultdict(list)
    for split, own in declared.items():
        for name, library in own:
            if _matches(name, options.include or ["*"]) and not _matches(name, options.exclude):
                entry = files.look(f"{root}/{name}")
                kind = "table" if library or _kind_of(entry, False) != "tar" else "tar"
                splits[split].append(Source(entry.path, name, *entry[2:4], kind, {}, library))
    return splits


def _read_tree(root: str, entries: dict[str, Entry], named: set[str], is_split: bool
               ) -> dict[str, list[Source]]:
    kinds = _kinds(root, entries, named)
    constants, splits = _partitions(list(kinds)), {"": list(kinds)}
    if is_split and "dataset_dict.json" in (top := files.names_in(root)) and not named:
        splits = {split: [name for name in kinds if name.startswith(split + "/")]
                  for split in hugging_face.saved_names(root, top) or ()}
    elif is_split:
        splits = _splits_by_name(root, list(kinds))
    return {split: [Source(entries[name].path, name, *entries[name][2:4], kinds[name],
                           constants[name]) for name in own] for split, own in splits.items()}


def find(options: argparse.Namespace, dest: str) -> dict[str, list[Source]]:
    """The sources of each split. "" is the only split, and has no name."""
    root, entries, named = _list(options, dest)
    cards = {name: card for name, entry in entries.items() if basename(name) == "README.md" and
             (card := hugging_face.read_card(entry.path))}
    names = [name for name in entries if name in named or not _METADATA.fullmatch(basename(name))]
    splits = None
    if "README.md" in cards and not named and (options.config or not options.include):
        splits = _read_repository(root, names, options, cards.pop("README.md"))
    if splits is None:
        if options.config:
            raise Refused(f"{root}: --config needs a README.md that lists configurations")
        if cards:
            say(f"{root}: {excerpt(cards)} is not applied; name its directory, and give --config")
        splits = _read_tree(root, {name: entries[name] for name in names if _matches(
            name, options.include or ["*"])}, named, options.split is None)
    if not any(splits.values()):
        raise Refused(f"{root}: no files, or none that --include and --exclude leave")
    for own in splits.values():
        _check_split(root, own, named)
    if options.split is not None:
        splits = {options.split: [source for own in splits.values() for source in own]}
    return splits
