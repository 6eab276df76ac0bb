# SPDX-License-Identifier: BSD-3-Clause
"""The steps of the command.

    1. Find the sources, survey each, and cut them into pieces. Every rank gets the same plan.
    2. Convert this rank's pieces, but for those that have a part already. A part's name is a
       digest of all that its shard depends on.
    3. If all pieces have a part, write the indexes, then the manifest, and remove the parts.

Ranks exchange no messages, and none waits: the last one takes step 3. If two take it at once,
they write the same bytes, and one may find its parts gone; the manifest then says that all is well.
"""
from __future__ import annotations

import argparse
import contextlib
import hashlib
import heapq
import json
import os
import sys
import time
from typing import NamedTuple

import pyarrow

from capstan import _handles, _lib, _ranks
from capstan.convert import (archives, arrow_files, columns, csv_doubts, csv_files, destination,
                             files, json_files, pieces, pool, shards, sources)
from capstan.convert.destination import Split
from capstan.convert.files import Refused, excerpt, plural, say
from capstan.convert.pieces import Dialect, Piece, Report, Source, Survey

_RULES = 3  # unfinished conversions that were begun by other rules begin again
_READERS = {"table": arrow_files, "csv": csv_files, "json": json_files, "tar": archives}
_SUFFIXES = {"table": "rows", "csv": "rows", "json": "jsonl", "tar": "tar"}
_LOCAL_SIZES = "LOCAL_WORLD_SIZE", "OMPI_COMM_WORLD_LOCAL_SIZE", "MPI_LOCALNRANKS"


class _Task(NamedTuple):
    piece: Piece
    shard: str
    digest: str  # of all that the shard depends on

    @property
    def part(self) -> str:
        return f"{self.shard}.{self.digest}-{_RULES}.part"


def _digest(*values: object) -> str:
    return hashlib.sha256(json.dumps(values).encode()).hexdigest()[:24]


def _unify(found: list[Source], surveys: dict[str, Survey]) -> pyarrow.Schema | None:
    """The columns that hold the rows of all files of a split."""
    schemas = {source.path: own for source in found if (own := surveys[source.path].schema)}
    first, schema = next(iter(schemas.items()), ("", pyarrow.schema([])))
    for path, own in schemas.items():
        try:
            if differing := sorted(set(schema.names) ^ set(own.names)):
                raise Refused(f"only one has the column {excerpt(differing)}")
            schema = columns.unify(schema, own)
        except Refused as error:
            raise Refused(f"{path}: its columns differ from those of {first}: {error}. --columns "
                          "keeps those that agree, and --include chooses files") from None
    return schema or None


class _Progress:
    """A line that is rewritten on a terminal; elsewhere a line every few seconds."""

    def __init__(self, tasks: list[_Task], prefix: str):
        self._sizes = [max(task.piece.span.size, 1) for task in tasks]
        self._fractions, self._prefix = [0.0] * len(tasks), prefix
        self._begin = self._shown = time.monotonic()

    def take(self, item: int, fraction: float, shards_done: int) -> None:
        self._fractions[item], now = min(fraction, 1), time.monotonic()
        is_over, is_terminal = shards_done == len(self._sizes), sys.stderr.isatty()
        if not is_over and now - self._shown < (0.2 if is_terminal else 5):
            return
        self._shown, whole = now, sum(self._sizes)
        done = sum(size * own for size, own in zip(self._sizes, self._fractions)) / whole
        text = (f"{self._prefix}{done:.0%} of {whole / 1e6:.1f} MB, "
                f"{shards_done} of {plural(len(self._sizes), 'shard')}")
        if done > 0 and not is_over:
            text += f", about {(now - self._begin) * (1 / done - 1):.0f} s left"
        say(text, "" if is_terminal and not is_over else "\n")


class _Conversion:
    def __init__(self, options: argparse.Namespace):
        self._options, self._dest = options, destination.Destination(options.dest, options.dry_run)
        self._rank: int
        self._ranks: int
        self._rank, self._ranks = (options.rank, options.ranks) if options.ranks else \
            _ranks.find()[:2]
        neighbours = max(int(os.environ.get(name) or 1) for name in _LOCAL_SIZES)
        self._jobs = options.jobs or max(min(len(os.sched_getaffinity(0)),
                                             (os.cpu_count() or 1) // neighbours), 1)
        splits = sources.find(options, self._dest.path)
        surveys = self._survey(list({source.path: source for own in splits.values()
                                     for source in own}.values()))
        self._splits = [self._plan_split(name, own, surveys) for name, own in splits.items()]
        destination.check_splits([split for split, _ in self._splits], {
            path: own.schema for path, own in surveys.items() if own.schema}, options.label)
        self._tasks = [task for _, tasks in self._splits for task in tasks]
        self._plan = _digest([(split.name, split.table or split.json_label,
                               [f"{task.shard}.{task.digest}.part" for task in tasks])
                              for split, tasks in self._splits], *filter(None, [options.text]))

    def _survey(self, found: list[Source]) -> dict[str, Survey]:
        options, whole, surveys = self._options, sum(source.size for source in found), {}
        if options.columns and any(own.kind in ("json", "tar") for own in found):
            raise Refused("--columns goes with Parquet, Arrow and CSV")
        if options.label and any(own.kind == "tar" for own in found):
            raise Refused("--label goes with Parquet, Arrow, CSV and JSON")
        size = options.shard_size or 1 << min(max(whole.bit_length() - 8, 23), 28)
        for i, answer in pool.run(lambda i, _: _READERS[found[i].kind].survey(
                found[i], options, size), len(found), self._jobs):
            if isinstance(answer, Survey):
                surveys[found[i].path] = answer
            else:
                say(f"{found[i].path}: {answer}")
        if len(surveys) < len(found):
            raise Refused("nothing was converted, because of " +
                          plural(len(found) - len(surveys), "file"))
        json_files.check_objects(surveys)
        if options.label and all(own.kind == "json" for own in found):
            json_files.check_label(found, surveys, options)
        return surveys

    def _plan_split(self, name: str, found: list[Source], surveys: dict[str, Survey]
                    ) -> tuple[Split, list[_Task]]:
        options, kind, tasks = self._options, found[0].kind if found else "table", []
        schema = _unify(found, surveys)
        table = destination.describe(schema, options.label) if schema else None
        # A finished dataset is recognised by these digests, so unused options must not change them.
        shared = _digest(1, table and table["columns"], options.encoding,
                         bool(options.decimal_comma),
                         *filter(None, [options.field, options.quotes == "backslash",
                                        options.thousands, options.totals]))
        for source in found:
            survey = surveys[source.path]
            form = survey.form[:4 + survey.form.is_spaced] if isinstance(survey.form, Dialect) \
                else survey.form
            tasks += [_Task(Piece(source, span, schema, survey.form),
                            f"shard-{_digest(name, source.name, span)[:12]}.{_SUFFIXES[kind]}",
                            _digest(shared, source[1:6], form)) for span in survey.spans]
        origin = f" of {plural(len(found), 'file')}: {excerpt((own.name for own in found), 3)}"
        label = options.label if kind == "json" else None
        return Split(name, kind, table, origin.rstrip(": "), [], label), tasks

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
        return shards.read_part(f"{self._dest.work}/{task.part}")

    def _missing_tasks(self) -> list[_Task]:
        own, parts = self._own_tasks(), set(files.names_in(self._dest.work))
        missing = [task for task in own if task.part not in parts or
                   not self._dest.has_size(task.shard, self._read_part(task).size)]
        rewritten = {task.shard for task in missing}
        for name in parts:
            if name.rsplit(".", 2)[0] in rewritten:
                files.remove(f"{self._dest.work}/{name}")
        if len(missing) < len(own):
            say(f"{len(own) - len(missing)} of {plural(len(own), 'shard')} were done before")
        return missing

    def _convert(self, task: _Task, report: Report) -> shards.Part:
        source = task.piece.source
        with self._dest.shard(task.shard, task.part, task.piece.schema) as shard:
            try:
                _READERS[source.kind].convert(task.piece, self._options, shard, report)
            except files.BadText as bad:
                line = pieces.line_at(task.piece, self._options.encoding, bad.args[0])
                raise Refused(f"line {line}: {bad.args[1]}") from None
            now = files.look(source.path)
            if (now.size, now.mtime_ns) != (source.size, source.mtime_ns):
                raise Refused("it was changed while it was read")
        return shard.part

    def _convert_all(self, tasks: list[_Task]) -> dict[str, shards.Part]:
        parts, failed = {}, set()
        progress = _Progress(tasks, f"rank {self._rank}: " if self._ranks > 1 else "")
        with contextlib.closing(pool.run(lambda i, report: self._convert(tasks[i], report),
                                         len(tasks), self._jobs)) as answers:
            for i, answer in answers:
                path = tasks[i].piece.source.path
                if isinstance(answer, shards.Part):
                    parts[tasks[i].part] = answer
                elif isinstance(answer, Refused) and path not in failed:
                    failed.add(path)
                    say(f"{path}: {answer}")
                if not self._options.quiet:
                    progress.take(i, answer if isinstance(answer, float) else 1, len(parts))
        if failed:
            raise Refused(f"no index was written, because of {plural(len(failed), 'file')}; "
                          "when that is mended, the same command goes on from here")
        return parts

    def _complete(self, parts: dict[str, shards.Part]) -> list[Split]:
        """The splits with their parts. A column of CSV gets the kind that fits in all splits."""
        kinds = csv_doubts.column_kinds([(task.piece, parts[task.part]) for task in self._tasks],
                                        self._options)
        for split, tasks in self._splits:
            split.parts.extend(parts[task.part] for task in tasks)
            if split.table and split.kind == "csv":
                split.table["columns"] = [[name, kinds.get(name, kind)]
                                          for name, kind in split.table["columns"]]
        destination.check_samples([split for split, _ in self._splits])
        return [split for split, _ in self._splits]

    def _work_on(self) -> None:
        _handles.make_parents(self._dest.work + "/part")
        self._convert_all(self._missing_tasks())
        waiting = {task.part for task in self._tasks}.difference(files.names_in(self._dest.work))
        if not waiting:
            splits = self._complete({task.part: self._read_part(task) for task in self._tasks})
            self._dest.finish(self._plan, splits)
            destination.print_summary(splits)
        elif not self._dest.is_finished(self._plan):
            print(f"rank {self._rank} of {self._ranks} is done; the other ranks have "
                  f"{plural(len(waiting), 'shard')} left, and the last of them writes the index")

    def run(self) -> None:
        if self._options.dry_run:
            if self._rank == 0:
                destination.print_summary(self._complete(self._convert_all(self._tasks)))
            return
        self._dest.check(self._plan)
        if self._dest.is_finished(self._plan):
            print(f"{self._dest.path} is converted already")
        else:
            try:
                self._work_on()
            except (Refused, OSError, _lib.Error):
                if self._ranks == 1 or not self._dest.is_finished(self._plan):
                    raise
        if self._dest.is_finished(self._plan):
            self._dest.clean()


def main(options: argparse.Namespace) -> int:
    try:
        _Conversion(options).run()
        return 0
    except (Refused, _lib.Error) as error:
        say(str(error))
    except OSError as error:
        say(f"{error.filename}: {error.strerror}" if error.filename else str(error))
    except KeyboardInterrupt:
        say("interrupted; the same command goes on from here")
    return 1
