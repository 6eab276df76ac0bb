# SPDX-License-Identifier: BSD-3-Clause
"""The directory of a dataset while it is written, and the description of its splits.

Shards get their names one by one. Then come the indexes, and last the manifest, which names the
plan that was carried out. Until then DEST/.convert holds the shards' parts.
"""
from __future__ import annotations

import collections
import contextlib
import io
import json
import os
import re
import tempfile
from typing import ContextManager, Iterator, NamedTuple, cast

import pyarrow

from capstan.convert import columns, files, shards
from capstan.convert.files import Refused, excerpt, plural, say
from capstan.convert.shards import Part, Shard

MANIFEST, WORK = "convert.json", ".convert"
_SHARD = re.compile(r"shard-[0-9a-f]{12}\.(rows|jsonl|tar)")  # index_samples_are_files() knows it


class Split(NamedTuple):
    name: str  # "" if the only split has none
    kind: str  # of its sources
    table: dict | None  # as _rows.py has it
    origin: str  # for the summary
    parts: list[Part]
    json_label: str | None = None  # the key that --label names


def _classes(schema: pyarrow.Schema) -> dict[str, tuple[str, ...]]:
    """The names for each column that is a ClassLabel of Hugging Face's."""
    metadata = json.loads((schema.metadata or {}).get(b"huggingface", b"{}"))
    features = (metadata.get("info") or {}).get("features") or {}
    return {name: tuple(map(str, own["names"])) for name, own in features.items()
            if name in schema.names and isinstance(own, dict) and own.get("_type") == "ClassLabel"}


def describe(schema: pyarrow.Schema, label: str | None) -> dict:
    """What an index says of its rows: their columns, and which of them is the label."""
    table: dict = {"columns": columns.columns_of(schema)}
    classes = _classes(schema)
    label = label or (next(iter(classes)) if len(classes) == 1 else "label")
    label = columns.find(schema.names, label) or label
    if label in schema.names:
        table["label"] = label
    if counts := collections.Counter(classes.get(label, ())):  # ImageNet has two cranes
        table["classes"] = [name if counts[name] == 1 else f"{name} ({i})"
                            for i, name in enumerate(classes[label])]
    if len(json.dumps(table)) > shards.TYPE_MAX // 2 and table.pop("classes", None):
        say(f"the names of the classes of {label} are left out: an index has no room for them")
    if len(json.dumps(table)) + 32 * len(schema) > shards.TYPE_MAX:
        raise Refused(f"an index has no room for {len(schema)} columns; --columns keeps some")
    return table


def check_splits(splits: list[Split], schemas: dict[str, pyarrow.Schema], label: str | None
                 ) -> None:
    """The splits need valid names, and all files one numbering of the classes."""
    for split in splits:
        if re.search(r"^\.|[/\0]", split.name):
            raise Refused(f"{split.name!r} cannot be the name of a split's index")
    labels = {split.table["label"] for split in splits if split.table and "label" in split.table}
    if label and not labels and not any(split.json_label for split in splits):
        raise Refused(f"there is no column {label} for the labels")
    for name in labels:
        paths = {own: path for path in schemas if (own := _classes(schemas[path]).get(name))}
        if len(paths) > 1:
            raise Refused(f"{excerpt(paths.values())}: the numbers in column {name} stand for "
                          "different classes. Give them one ClassLabel, or convert them separately")


def check_samples(splits: list[Split]) -> None:
    if not any(part.samples for split in splits for part in split.parts):
        raise Refused("the files have no rows, so there would be no samples. If a file's only "
                      "line is a row, give --names A,B,...")


def _type_of(split: Split) -> dict | None:
    if split.kind == "json":
        return {"json": {"label": split.json_label} if split.json_label else {}}
    return split.table and {"table": split.table}


def _indexes(split: Split, splits: list[Split]) -> list[str]:
    """The only split is also the dataset's default."""
    names = [f"{split.name}.index"] if split.name else []
    return [*names, "index"] if len(splits) == 1 else names


def print_summary(splits: list[Split], is_quiet: bool = False) -> None:
    """Warnings go to standard error, also if `is_quiet`."""
    for split in splits:
        names, count = " and ".join(_indexes(split, splits)), sum(p.samples for p in split.parts)
        lines = [f"{names}: {plural(count, 'sample')}{split.origin}"]
        first: list[str] = next((part.first for part in split.parts if part.samples), [])
        if split.table:
            kinds, classes = split.table["columns"], split.table.get("classes")
            lines.append("columns: " + excerpt(
                (f"{name}: {columns.spell(kind)}" for name, kind in kinds), shards.COLUMNS_SHOWN))
            lines.append("label: " + split.table.get("label", "none") +
                         (f", of the classes {excerpt(classes)}" if classes else ""))
            first = [f"{name}=" + (text.strip("'") if kind[0] == "csv" else text)
                     for (name, kind), text in zip(kinds, first)]
        elif split.json_label:
            lines.append("label: " + split.json_label)
        if not is_quiet:
            print(*lines, "first: " + (", ".join(first) or "none"), sep="\n    ")
        for text, times in sum((collections.Counter(part.warnings) for part in split.parts),
                               collections.Counter()).items():
            say(f"{names}: {times} {text}")
        if count == 0:
            say(f"{names}: it has no samples")


class Destination:
    """With `is_dry`, shards are discarded."""

    def __init__(self, path: str, is_dry: bool = False):
        self.path, self._is_dry = files.absolute(path), is_dry
        self.work = f"{self.path}/{WORK}"

    def output(self, name: str) -> ContextManager[files.Output]:
        if not self._is_dry:
            return files.create(f"{self.path}/{name}", self.work)
        # A tar file is read again, to find its members.
        file = tempfile.TemporaryFile() if name.endswith(".tar") else open(os.devnull, "w+b")
        return contextlib.nullcontext(files.Output(name, cast(io.BufferedRandom, file)))

    def _manifest(self) -> tuple[str | None, dict[str, int]]:
        """The plan that was finished, and the sizes of its files."""
        path = f"{self.path}/{MANIFEST}"
        try:
            manifest = json.loads(files.read(path))
            return manifest["plan"], dict(manifest["sizes"])
        except FileNotFoundError:
            return None, {}
        except (ValueError, KeyError, TypeError):
            raise Refused(f"{path}: damaged, or not this command's; name another DEST") from None

    def has_size(self, name: str, size: int) -> bool:
        try:
            return files.look(f"{self.path}/{name}").size == size
        except FileNotFoundError:
            return False

    def is_finished(self, plan: str) -> bool:
        finished, sizes = self._manifest()
        return finished == plan and all(self.has_size(name, size) for name, size in sizes.items())

    def check(self, plan: str) -> None:
        """No dataset is replaced."""
        names, finished = files.names_in(self.path), self._manifest()[0]
        has_index = any(name == "index" or name.endswith(".index") for name in names)
        if finished != plan and (finished or has_index and WORK not in names):
            raise Refused(f"{self.path}: it holds a dataset of other files or options, or the "
                          "files have changed. Remove it, or name another DEST")

    @contextlib.contextmanager
    def shard(self, name: str, part: str, schema: pyarrow.Schema | None) -> Iterator[Shard]:
        with self.output(f"{WORK}/{part}") as entries, self.output(name) as data:
            shard = Shard(data, entries, columns.columns_of(schema) if schema else [])
            yield shard
            shard.finish()

    def finish(self, plan: str, splits: list[Split]) -> None:
        sizes = {part.shard: part.size for split in splits for part in split.parts if part.samples}
        for split in splits:
            for name in _indexes(split, splits):
                with self.output(name) as output:
                    shards.write_index(output, [part for part in split.parts if part.samples],
                                       split.kind, _type_of(split))
                sizes[name] = output.size
        with self.output(MANIFEST) as output:
            output.write(json.dumps({"plan": plan, "sizes": sizes}, indent=1).encode())

    def clean(self, prefix: str = "") -> None:
        """Remove the parts, and shards that no index has, if their names begin like this."""
        names, kept = set(files.names_in(self.path)), self._manifest()[1]
        if WORK not in names:
            return
        for name in filter(_SHARD.fullmatch, names - kept.keys()):
            if name.startswith(prefix):
                files.remove(f"{self.path}/{name}")
        for name in files.names_in(self.work):
            if name.startswith(prefix):
                files.remove(f"{self.work}/{name}")
        with contextlib.suppress(OSError):  # a late rank writes there, and cleans after itself
            files.remove(self.work, True)
