# SPDX-License-Identifier: BSD-3-Clause
"""The steps of a conversion.

    1. Find the sources, survey each, and cut them into pieces. Every rank gets the same plan.
    2. Convert this rank's pieces, but for those that have a part already. A part's name is a
       digest of all that its shard depends on, and lies in DEST/.convert.
    3. If all pieces have a part, write the indexes, then the manifest, and remove the parts.

Ranks exchange no messages, and none waits: the last one takes step 3. If two take it at once,
they write the same bytes, and one may find its parts gone; the manifest then says that all is well.
"""
from __future__ import annotations

import argparse
import collections
import contextlib
import hashlib
import heapq
import importlib
import json
import os
import re
import sys
import time
from typing import Any, NamedTuple

from capstan import _handles, _lib, _ranks
from capstan.convert import columns, files, pool, shards, sources
from capstan.convert.files import Refused, WriteFailed, excerpt, say
from capstan.convert.pieces import RAW, Piece, Source, Survey

_RULES = 1  # shards that were made by other rules are made again
_READERS = {"table": "arrow_files", "csv": "csv_files", "json": "json_files", "tar": "archives"}
_SHARD = re.compile(r"shard-[0-9a-f]{12}\.(rows|jsonl|tar)")  # index_samples_are_files() knows it
_LOCAL_SIZES = "LOCAL_WORLD_SIZE", "OMPI_COMM_WORLD_LOCAL_SIZE", "MPI_LOCALNRANKS"


class _Task(NamedTuple):
    piece: Piece
    shard: str
    part: str


class _Split(NamedTuple):
    name: str
    sources: list[Source]
    tasks: list[_Task]
    table: dict[str, Any] | None  # as _rows.py has it


def _reader(source: Source) -> Any:
    return importlib.import_module("capstan.convert." + _READERS[source.kind])


def _digest(*values: Any) -> str:
    return hashlib.sha256(json.dumps(values).encode()).hexdigest()[:24]


def _plural(count: int, noun: str) -> str:
    return f"{count} {noun}" + "s" * (count != 1)


class _Progress:
    """A line that is rewritten on a terminal; elsewhere a line every few seconds."""

    def __init__(self, tasks: list[_Task], prefix: str, is_quiet: bool):
        self._sizes = [max(task.piece.span.size, 1) for task in tasks]
        self._fractions = [0.0] * len(tasks)
        self._whole, self._done, self._shards = sum(self._sizes), 0.0, 0
        self._prefix, self._is_quiet, self._is_terminal = prefix, is_quiet, sys.stderr.isatty()
        self._begin = self._shown = time.monotonic()
        self.show()

    def take(self, event: pool.Event) -> None:
        fraction = min(event.value, 1) if event.kind == "progress" else 1
        self._done += (fraction - self._fractions[event.item]) * self._sizes[event.item]
        self._fractions[event.item] = fraction
        self._shards += event.kind == "done"
        if self._shards == len(self._sizes) or \
                time.monotonic() - self._shown >= (0.2 if self._is_terminal else 5):
            self.show()

    def show(self) -> None:
        if self._is_quiet or not self._sizes:
            return
        self._shown = time.monotonic()
        text = (f"{self._prefix}{self._done / self._whole:.0%} of {self._whole / 1e6:.1f} MB, "
                f"{self._shards} of {_plural(len(self._sizes), 'shard')}")
        if self._shards < len(self._sizes) and self._done > 0:
            left = (self._shown - self._begin) * (self._whole / self._done - 1)
            text += f", about {left:.0f} s left"
        if self._is_terminal and self._shards < len(self._sizes):
            print(f"\r\033[Kcapstan.convert: {text}", end="", file=sys.stderr, flush=True)
        else:
            say(text)


def _unify(found: list[Source], surveys: dict[str, Survey]) -> list[list[Any]] | None:
    """The columns that hold the rows of all files of a split."""
    kind, first = None, ""
    for source in found:
        own = surveys[source.path].columns
        if own is None:
            continue
        try:
            kind, first = columns.unify(kind or ["null"], ["struct", own]), first or source.name
        except Refused as error:
            raise Refused(f"{source.path}: its columns differ from those of {first}: {error}. "
                          "--columns keeps those that agree, and --include chooses files") from None
    return kind and kind[1]


def _describe(found: list[Source], surveys: dict[str, Survey], label: str | None
              ) -> dict[str, Any] | None:
    """The columns of a split, and which of them is the label."""
    table: dict[str, Any] = {"columns": _unify(found, surveys)}
    if table["columns"] is None:
        return None
    names = dict(table["columns"])
    classes = [surveys[source.path].classes for source in found if surveys[source.path].columns]
    labelled = [name for name in classes[0] if name in names]
    label = label or (labelled[0] if len(labelled) == 1 else "label")
    if label in names:
        table["label"] = label
    known = [own[label] for own in classes if label in own and label in names]
    if any(own != known[0] for own in known):
        raise Refused(f"{excerpt(source.name for source in found)}: the numbers in column "
                      f"{label} stand for different classes; convert the files separately")
    if known:  # ImageNet has two cranes
        counts = collections.Counter(known[0])
        table["classes"] = [name if counts[name] == 1 else f"{name} ({i})"
                            for i, name in enumerate(known[0])]
    if len(json.dumps(table)) > shards.TYPE_MAX // 2 and table.pop("classes", None):
        say(f"the names of the classes of {label} are left out: an index has no room for them")
    if len(json.dumps(table)) + 32 * len(names) > shards.TYPE_MAX:
        raise Refused(f"{found[0].path}: an index has no room for {len(names)} columns; "
                      "--columns keeps some")
    return table


def _type_csv_columns(splits: list[_Split], parts: dict[str, shards.Part], has_comma: bool) -> None:
    """Give each column of CSV the kind that fits its cells in all splits."""
    typed = [split for split in splits if split.table and split.sources[0].kind == "csv"]
    if not typed:
        return
    kinds = _reader(typed[0].sources[0]).column_kinds(
        (parts[task.part].notes for split in typed for task in split.tasks), has_comma)
    for table in filter(None, (split.table for split in typed)):
        table["columns"] = [[name, ["csv", kinds[name]] if name in kinds else kind]
                            for name, kind in table["columns"]]


class _Conversion:
    def __init__(self, options: argparse.Namespace):
        self._options, self._dest = options, files.absolute(options.dest)
        self._work = f"{self._dest}/.convert"
        self._rank, self._ranks = (options.rank, options.ranks) if options.ranks else \
            _ranks.find()[:2]
        neighbours = max(int(os.environ.get(name) or 1) for name in _LOCAL_SIZES)
        self._jobs = options.jobs or max(min(len(os.sched_getaffinity(0)),
                                             (os.cpu_count() or 1) // neighbours), 1)
        self._splits: list[_Split] = []
        self._tasks: list[_Task] = []
        self._plan = ""

    def _survey(self, found: list[Source]) -> dict[str, Survey]:
        whole = sum(source.size for source in found)
        size = self._options.shard_size or 1 << min(max(whole.bit_length() - 8, 23), 28)
        for source in found:
            _reader(source)  # imported once, before the fork
        surveys = {}
        for event in pool.run(lambda source, _: _reader(source).survey(source, self._options, size),
                              found, self._jobs):
            if event.kind == "done":
                surveys[found[event.item].path] = event.value
            else:
                say(f"{found[event.item].path}: {event.value}")
        if len(surveys) < len(found):
            raise Refused(f"nothing was converted, because of "
                          f"{_plural(len(found) - len(surveys), 'file')}")
        return surveys

    def _plan_split(self, name: str, found: list[Source], surveys: dict[str, Survey]) -> _Split:
        options, tasks = self._options, []
        table = _describe(found, surveys, options.label)
        kinds = table["columns"] if table else None
        shared = _digest(_RULES, kinds, options.encoding, options.decimal_comma)
        for source in found:
            survey = surveys[source.path]
            for span in survey.spans:
                shard = f"shard-{_digest(name, source.name, span)[:12]}.{_reader(source).SUFFIX}"
                tasks.append(_Task(
                    Piece(source, span, kinds, survey.details), shard,
                    f"{shard}.{_digest(shared, source[1:], survey.details)}.part"))
        return _Split(name, found, tasks, table)

    def _make_plan(self) -> None:
        options = self._options
        splits = sources.find(options, self._dest)
        found = list({source.path: source for own in splits.values() for source in own}.values())
        if (options.columns or options.label) and any(_reader(own).FORMAT != RAW for own in found):
            raise Refused("--columns and --label go with Parquet, Arrow and CSV")
        surveys = self._survey(found)
        self._splits = [self._plan_split(name, own, surveys) for name, own in splits.items()]
        if options.label and not any("label" in (split.table or ()) for split in self._splits):
            raise Refused(f"--label: there is no column {options.label}")
        self._tasks = [task for split in self._splits for task in split.tasks]
        self._plan = _digest([(split.name, split.table, [task.part for task in split.tasks])
                              for split in self._splits])

    def _indexes(self, split: _Split) -> list[str]:
        """The only split is also the dataset's default."""
        return [f"{split.name}.index"] * bool(split.name) + ["index"] * (len(self._splits) == 1)

    def _names_in(self, directory: str) -> set[str]:
        try:
            return set(files.names_in(directory))
        except FileNotFoundError:
            return set()

    def _manifest(self) -> dict[str, Any] | None:
        path = f"{self._dest}/{sources.MANIFEST}"
        try:
            manifest = json.loads(files.read(path))
            return {"plan": manifest["plan"], "sizes": dict(manifest["sizes"])}
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError):
            raise Refused(f"{path}: damaged, or not this command's; name another DEST") from None

    def _has_size(self, name: str, size: int) -> bool:
        try:
            return files.look(f"{self._dest}/{name}").size == size
        except FileNotFoundError:
            return False

    def _is_finished(self) -> bool:
        manifest = self._manifest()
        return manifest is not None and manifest["plan"] == self._plan and \
            all(self._has_size(name, size) for name, size in manifest["sizes"].items())

    def _check_dest(self) -> None:
        """No dataset is replaced."""
        names = self._names_in(self._dest)
        manifest = self._manifest()
        is_other = manifest["plan"] != self._plan if manifest else ".convert" not in names and \
            any(name == "index" or name.endswith(".index") for name in names)
        if is_other:
            raise Refused(f"{self._dest}: it holds a dataset of other files or options, or the "
                          "files have changed. Remove it, or name another DEST")

    def _own_tasks(self) -> list[_Task]:
        """The largest first, each for the rank that has least."""
        loads, own = [(0, rank) for rank in range(min(self._ranks, len(self._tasks)))], []
        for task in sorted(self._tasks, key=lambda task: -task.piece.span.size):
            load, rank = loads[0]
            heapq.heapreplace(loads, (load + task.piece.span.size + 1, rank))
            if rank == self._rank:
                own.append(task)
        return own

    def _read_part(self, task: _Task) -> shards.Part:
        return shards.read_part(f"{self._work}/{task.part}", task.shard)

    def _convert(self, task: _Task, report: Any) -> None:
        source = task.piece.source
        with files.Output(f"{self._work}/{task.part}", self._work) as part, \
                files.Output(f"{self._dest}/{task.shard}", self._work) as data:
            shard = shards.Shard(data, part)
            shard.finish(_reader(source).convert(task.piece, self._options, shard, report))
            now = files.look(source.path)
            if (now.size, now.mtime_ns) != (source.size, source.mtime_ns):
                raise Refused("it was changed while it was read")

    def _missing_tasks(self) -> list[_Task]:
        own, parts = self._own_tasks(), self._names_in(self._work)
        missing = [task for task in own if task.part not in parts or
                   not self._has_size(task.shard, self._read_part(task).size)]
        rewritten = {task.shard for task in missing}
        for name in parts:
            if name.rsplit(".", 2)[0] in rewritten:
                files.remove(f"{self._work}/{name}")
        if len(missing) < len(own):
            say(f"{len(own) - len(missing)} of {_plural(len(own), 'shard')} were done before")
        return missing

    def _convert_own(self) -> None:
        tasks, failed = self._missing_tasks(), set()
        prefix = f"rank {self._rank}: " if self._ranks > 1 else ""
        progress = _Progress(tasks, prefix, self._options.quiet)
        with contextlib.closing(pool.run(self._convert, tasks, self._jobs)) as events:
            for event in events:
                path = tasks[event.item].piece.source.path
                if event.kind == "fatal":
                    raise WriteFailed(event.value)
                if event.kind == "failed" and path not in failed:
                    failed.add(path)
                    say(f"{path}: {event.value}")
                progress.take(event)
        if failed:
            raise Refused(f"no index was written, because of {_plural(len(failed), 'file')}; "
                          "when that is mended, the same command goes on from here")

    def _write_indexes(self, split: _Split, parts: list[shards.Part]) -> dict[str, int]:
        format = _reader(split.sources[0]).FORMAT if split.sources else RAW
        kind = {"table": split.table} if split.table else \
            {"json": {}} if split.sources and split.sources[0].kind == "json" else None
        sizes = {}
        for name in self._indexes(split):
            with files.Output(f"{self._dest}/{name}", self._work) as output:
                shards.write_index(output, [part for part in parts if part.samples], format, kind)
            sizes[name] = output.size
        return sizes

    def _say_split(self, split: _Split, parts: list[shards.Part]) -> None:
        samples, names = sum(part.samples for part in parts), " and ".join(self._indexes(split))
        print(f"{names}: {_plural(samples, 'sample')} of {_plural(len(split.sources), 'file')}: "
              f"{excerpt((source.name for source in split.sources), 3)}".rstrip(": "))
        if split.table is not None:
            print("    " + excerpt((f"{name}: {columns.spell(kind)}"
                                    for name, kind in split.table["columns"]), 30))
        warnings: collections.Counter[str] = collections.Counter()
        for part in parts:
            warnings.update(part.notes.get("warnings", {}))
        for text, count in (+warnings).items():
            say(f"{names}: {count} {text}")
        if samples == 0:
            say(f"{names}: it has no samples")

    def _finish(self) -> None:
        parts = {task.part: self._read_part(task) for task in self._tasks}
        _type_csv_columns(self._splits, parts, self._options.decimal_comma)
        sizes = {part.shard: part.size for part in parts.values() if part.samples}
        for split in self._splits:
            sizes.update(self._write_indexes(split, [parts[task.part] for task in split.tasks]))
        with files.Output(f"{self._dest}/{sources.MANIFEST}", self._work) as output:
            output.write(json.dumps({"plan": self._plan, "sizes": sizes}, indent=1).encode())
        for split in self._splits:
            self._say_split(split, [parts[task.part] for task in split.tasks])

    def _clean(self) -> None:
        """Remove the parts, and shards that no index has."""
        manifest, names = self._manifest(), self._names_in(self._dest)
        if manifest is None or ".convert" not in names:
            return
        for name in filter(_SHARD.fullmatch, names - manifest["sizes"].keys()):
            files.remove(f"{self._dest}/{name}")
        for name in self._names_in(self._work):
            files.remove(f"{self._work}/{name}")
        with contextlib.suppress(OSError):  # a late rank writes there, and cleans after itself
            files.remove(self._work, True)

    def _work_on(self) -> None:
        _handles.make_parents(self._work + "/part")
        self._convert_own()
        done = self._names_in(self._work)
        waiting = sum(task.part not in done for task in self._tasks)
        if waiting == 0:
            self._finish()
        elif not self._is_finished():
            print(f"rank {self._rank} of {self._ranks} is done; the other ranks have "
                  f"{_plural(waiting, 'shard')} left, and the last of them writes the index")

    def run(self) -> None:
        self._make_plan()
        self._check_dest()
        if self._is_finished():
            print(f"{self._dest} is converted already")
        else:
            try:
                self._work_on()
            except (Refused, WriteFailed, OSError, _lib.Error):
                if self._ranks == 1 or not self._is_finished():
                    raise
        if self._is_finished():
            self._clean()


def main(options: argparse.Namespace) -> int:
    try:
        _Conversion(options).run()
        return 0
    except (Refused, WriteFailed, _lib.Error) as error:
        say(str(error))
    except OSError as error:
        say(f"{error.filename}: {error.strerror}" if error.filename else str(error))
    except KeyboardInterrupt:
        say("interrupted; the same command goes on from here")
    return 1
