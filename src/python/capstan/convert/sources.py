# SPDX-License-Identifier: BSD-3-Clause
"""Finds the files that are data, their format, and their split."""
from __future__ import annotations

import argparse
import collections
import fnmatch
import posixpath
import re
import urllib.parse
from typing import Any, Iterator

from capstan.convert import files, hugging_face, json_files
from capstan.convert.files import Entry, Refused, excerpt, say
from capstan.convert.hugging_face import Splits
from capstan.convert.pieces import Source

MANIFEST = "convert.json"
_KINDS = {**dict.fromkeys(("parquet", "parq", "pq", "arrow", "arrows", "feather", "ipc"), "table"),
          **dict.fromkeys(("jsonl", "ndjson", "json"), "json"), "csv": "csv", "tsv": "csv",
          **dict.fromkeys(("tar", "tgz", "tzst", "txz", "tbz2"), "tar")}
_COMPRESSED = re.compile(r"\.(gz|gzip|zst|zstd|xz|bz2|lz4|snappy)$")
# They describe data, and are left out without a word.
_METADATA = re.compile(r"(readme|licen[cs]e)(\.(md|txt|rst))?|(dataset_infos?|dataset_dict|state)"
                       r"\.json|_success|_(common_)?metadata|_(started|committed)_\d+", re.I)
_WORDS = {"train": "train", "training": "train", "test": "test", "testing": "test",
          "eval": "test", "evaluation": "test", "validation": "validation",
          "valid": "validation", "val": "validation", "dev": "validation"}
_NUMBERED = re.compile(r"(.*)-(\d{5})-of-(\d{5})(?!\d)")
_LFS_POINTER = b"version https://git-lfs"


def _walk(directory: Entry, dest: str, above: tuple[int, ...] = ()) -> Iterator[Entry]:
    names = files.names_in(directory.path)
    if "_delta_log" in names:
        raise Refused(f"{directory.path}: a table of Delta Lake, whose files include deleted rows,"
                      " is not supported; export it as Parquet")
    if above and (MANIFEST in names or ".convert" in names):  # converted earlier
        return
    for name in names:
        path = f"{directory.path.rstrip('/')}/{name}"
        if name.startswith(".") or name in ("__MACOSX", "_temporary") or path == dest:
            continue
        entry = files.look(path)
        if not entry.is_directory:
            yield entry
        elif entry.inode not in (*above, directory.inode):  # a link may lead back
            yield from _walk(entry, dest, (*above, directory.inode))


def _natural(name: str) -> list[Any]:
    """part-2 comes before part-10."""
    return [[int(word) if i % 2 else word for i, word in enumerate(re.split(r"(\d+)", name))], name]


def _kind_by_name(name: str) -> str | None:
    return _KINDS.get(posixpath.splitext(_COMPRESSED.sub("", name.lower()))[1][1:])


def _kind_by_content(path: str) -> str | None:
    try:
        with files.Stream(path, is_text=False) as stream:
            head = stream.read(1 << 16)
    except Exception as error:  # a decoder's errors have many classes
        raise Refused(f"{path}: damaged, or cannot be read: {error}") from error
    if head.startswith((b"PAR1", b"PARE", b"ARROW1", b"\xff\xff\xff\xff")):
        return "table"
    if head[257:262] == b"ustar":
        return "tar"
    return "json" if json_files.form_of(head) else None


def _kinds(entries: dict[str, Entry], names: list[str], chosen: set[str], encoding: str | None
           ) -> dict[str, str]:
    """The format of each name that is data. `chosen`: somebody has said that these are."""
    kinds = {name: _kind_by_name(name) for name in names}
    has_named = any(kind not in (None, "json") for kind in kinds.values())
    for name, kind in kinds.items():
        path = entries[name].path
        if kind is not None and entries[name].size < 200 and \
                files.read(path).startswith(_LFS_POINTER):
            raise Refused(f"{path}: it is a pointer of Git LFS, not the data: run `git lfs pull'")
        if name.lower().endswith(".json") and name not in chosen:
            kinds[name] = json_files.read_form(path, encoding) and kind
        elif kind is None and (name in chosen or not has_named and "." not in
                               _COMPRESSED.sub("", posixpath.basename(name))):
            kinds[name] = _kind_by_content(path) or ("csv" if name in chosen and re.search(
                r"\.(txt|tab|dat|data)$", _COMPRESSED.sub("", name), re.IGNORECASE) else None)
    return {name: kind for name, kind in kinds.items() if kind is not None}


def _split_words(text: str) -> list[str]:
    words = re.findall("[a-z]+", re.sub("(?<=[a-z])(?=[A-Z])", " ", text).lower())
    return [word for word in (re.sub("(set|data)$", "", word) for word in words) if word in _WORDS]


def _splits_by_name(names: list[str]) -> Splits:
    """By words such as "train" in their paths, or by Hugging Face's SPLIT-00000-of-00002. Files
    that are named differently are not merged: "val" stays apart from "dev"."""
    numbered = {name: _NUMBERED.match(posixpath.basename(name)) for name in names}
    stems = {found[1] for found in numbered.values() if found}
    are_splits = bool(stems & _WORDS.keys()) or any(map(_split_words, stems)) and all(
        posixpath.basename(posixpath.dirname(name)) == "data" for name in names if numbered[name])
    groups: Splits = collections.defaultdict(list)
    for name, found in numbered.items():
        words = [*_split_words(posixpath.dirname(name)),
                 *([found[1]] if found and are_splits else _split_words(posixpath.basename(name)))]
        meant = dict.fromkeys(_WORDS.get(word, word) for word in words)
        groups[words[-1] if len(meant) == 1 else "-".join(meant)].append(name)
    usual = collections.Counter(_WORDS.get(split, split) for split in groups)
    return {(_WORDS[split] if usual[_WORDS.get(split, "")] == 1 and split in _WORDS else
             split or "other" * (len(groups) > 1)): own for split, own in groups.items()}


def _constants(names: list[str]) -> dict[str, dict[str, Any]]:
    """The columns of each file that are directories, such as year=2024, as Hive has them."""
    found: dict[str, dict[str, Any]] = {name: {
        urllib.parse.unquote(key): None if value == "__HIVE_DEFAULT_PARTITION__" else
        urllib.parse.unquote(value) for key, value in re.findall("([^/=]+)=([^/]*)/", name)}
        for name in names}
    texts = {key for own in found.values() for key, value in own.items()
             if value is not None and not re.fullmatch(r"0|-?[1-9][0-9]{0,17}", value)}
    return {name: {key: value if key in texts or value is None else int(value)
                   for key, value in own.items()} for name, own in found.items()}


def _keep_one_kind(root: str, splits: Splits, sources: dict[str, Source], chosen: set[str]
                   ) -> Splits:
    """A split has the format with most of its bytes; the other files often describe those."""
    def main_kind(names: list[str]) -> str:
        sizes: collections.Counter[str] = collections.Counter()
        for name in names:
            sizes[sources[name].kind] += sources[name].size
        return max(sizes, key=sizes.__getitem__, default="")

    whole, kept = main_kind(list(sources)), {}
    for split, names in splits.items():
        kind = whole if split == "other" and chosen.isdisjoint(names) else main_kind(names)
        kept[split] = [name for name in names if sources[name].kind == kind]
        odd = [name for name in names if sources[name].kind != kind]
        if chosen.intersection(odd):
            raise Refused(f"{root}: {excerpt(odd)}: another format than that of "
                          f"{kept[split][0]}; convert them separately")
        if odd:
            say(f"{root}: left out: {excerpt(odd)}: another format than most of the data; "
                "--include chooses files")
    return {split: names for split, names in kept.items() if names or not splits[split]}


def _say_gaps(root: str, names: list[str]) -> None:
    series = collections.defaultdict(set)
    for found in filter(None, map(_NUMBERED.match, names)):
        series[found[1], found[3]].add(found[2])
    for (stem, count), numbers in series.items():
        if len(numbers) < int(count):
            say(f"{root}: only {len(numbers)} of the {int(count)} files {stem}-*-of-{count} are "
                "there")


def _list(options: argparse.Namespace, dest: str) -> tuple[str, dict[str, Entry], set[str]]:
    """The directory that all sources share, the files by their names below it, and those that
    the command names."""
    operands = [files.look(files.absolute(path)) for path in options.sources]
    tops = [entry.path if entry.is_directory else posixpath.dirname(entry.path)
            for entry in operands]
    if any(entry.path == dest for entry in operands):
        raise Refused(f"{dest}: SOURCE and DEST are the same; name a new directory as DEST")
    shared = posixpath.commonprefix([top.rstrip("/") + "/" for top in tops])
    root = shared[:shared.rfind("/") + 1]
    entries = {found.path[len(root):]: found for entry in operands
               for found in (_walk(entry, dest) if entry.is_directory else [entry])}
    return (root[:-1], {name: entries[name] for name in sorted(entries, key=_natural)},
            {entry.path[len(root):] for entry in operands if not entry.is_directory})


def _is_metadata(name: str, entries: dict[str, Entry]) -> bool:
    directory, base = posixpath.split(name)
    is_cache = re.fullmatch(r"cache-[0-9a-f]{16}.*\.arrow", base) and \
        posixpath.join(directory, "dataset_info.json") in entries
    return bool(is_cache or _METADATA.fullmatch(base))


def find(options: argparse.Namespace, dest: str) -> dict[str, list[Source]]:
    """The sources of each split. "" is the only split, and has no name."""
    root, entries, chosen = _list(options, dest)
    declared = None
    if not chosen and (options.config or not options.include):
        declared = hugging_face.find_splits(root, set(entries), options.config)
    elif options.config:
        raise Refused("--config goes with the directory of a repository")
    names = [name for name in entries if name in chosen or not _is_metadata(name, entries)]
    if declared is not None:
        listed = {name for own in declared.values() for name in own}
        names = [name for name in names if name in listed]
    if options.include:
        names = [name for name in names
                 if any(fnmatch.fnmatchcase(name, pattern) for pattern in options.include)]
    kinds = _kinds(entries, names, chosen, options.encoding)
    unknown = [name for name in names if name not in kinds]
    cause = "not Parquet, Arrow, CSV, JSON Lines or tar; `capstan pack' takes small files"
    if chosen.intersection(unknown) or not kinds and (declared is None or names or not declared):
        raise Refused(f"{root}: {excerpt(unknown)}: {cause}" if unknown else
                      f"{root}: no files" + " match --include" * bool(options.include))
    if unknown and chosen.isdisjoint(kinds) and \
            all(posixpath.basename(name).startswith("metadata.") for name in kinds):
        raise Refused(f"{root}: {excerpt(kinds)} only describes files such as {unknown[0]}. "
                      "datasets.load_dataset(SOURCE).save_to_disk(NEW) puts them into a table; "
                      "convert that, or name the metadata to have them alone")
    if unknown:
        say(f"{root}: left out: {excerpt(unknown)}: {cause}")
    _say_gaps(root, list(kinds))

    constants = _constants(list(kinds))
    sources = {name: Source(entries[name].path, name, entries[name].size, entries[name].mtime_ns,
                            kind, constants[name]) for name, kind in kinds.items()}
    if options.split is not None:
        splits = {options.split: list(kinds)}
    elif declared is not None and (list(declared) != [""] or "state.json" in entries):
        splits = {split: [name for name in own if name in kinds] for split, own in declared.items()}
    else:
        splits = _splits_by_name(list(kinds))
    for split in splits:
        if "/" in split or split.startswith("."):
            raise Refused(f"{root}: {split!r} cannot be the name of an index")
    return {split: [sources[name] for name in own]
            for split, own in _keep_one_kind(root, splits, sources, chosen).items()}
