# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch.Mixture: samples of several datasets, in proportions. _mixing.py has the order."""
from __future__ import annotations

import collections
import errno
import functools
import math
import os
import zlib
from typing import Any, Callable, Iterator, Mapping

from capstan import _alone, _mixing, _position, _states, dataset
from capstan._lib import Error
from capstan._mixing import Origin, Source
from capstan._position import Job, Span
from capstan._torch_iterable import IterableDataset
from capstan.dataset import Batch, Sample

_OPTIONS = {"transform", "collate_fn", "workers", "comm", "batch", "batch_size", "epochs", "epoch",
            "step", "seed", "shuffle", "window", "tail", "group", "depth", "check", "index"}


def _index_of(path: str, options: Mapping[str, Any]) -> Any:
    index = options.get("index")
    return index.get(path) if isinstance(index, dict) else index


class _Reader:
    """One rank's steps, for _alone.walk()."""

    def __init__(self, span: Span, job: Job, options: dict[str, Any]):
        self._span, self._job, self.steps = span, job, span.steps
        self._origin = Origin.decode(span.sources or "")
        self._tail, self._group = options.get("tail") or dataset.TAIL, options.get("group") or 1
        if job.ranks % self._group != 0:
            raise ValueError(f"group={self._group} does not divide {job.ranks} ranks")
        if self.steps == 0:
            raise ValueError(f"a batch of {job.batch} is more than samples={span.samples}")
        shares = job.dealt or job.ranks // self._group
        self._is_rotated = shares > 1 and not self._origin.is_fair(job.batch, shares)
        self._sources = {
            i: _alone.Samples(source.path, _index_of(source.path, options),
                              dataset.order_options(options, source.seed(span.seed)),
                              check=options.get("check", True))
            for i, source in enumerate(self._origin.sources) if source.quota}
        order = dataset.order_options(options, 0)
        for i, samples in self._sources.items():
            dataset.check_planned(samples, order, self._origin.sources[i])
        self.opened = list(self._sources.values())

    def _places(self, epoch: int, step: int) -> list[int]:
        whole, own = _position.places(self._span, self._job, step, self._tail, self._group)
        if not self._is_rotated:
            return list(own)
        real = whole[:self._span.samples - whole.start]
        turn = _mixing.turn((epoch * self.steps + step) // self._job.items, len(real))
        return [real[(place - real.start + turn) % len(real)] if place in real else place
                for place in own]

    def step(self, epoch: int, step: int) -> list[Sample]:
        wanted: dict[int, dict[int, int]] = collections.defaultdict(dict)  # numbers by place
        found, total, places = {}, self._span.samples, self._places(epoch, step)
        for place in places:
            source, nth = self._origin.source_of(self._origin.number(epoch, place % total))
            samples = self._sources[source]
            round_, at = divmod(nth, len(samples))
            wanted[source][place] = samples.number_at(round_ % (1 << 64), at)
        for source, numbers in wanted.items():
            samples = self._sources[source]
            for place, (array, number, _) in zip(numbers, samples.get(list(numbers.values()))):
                found[place] = Sample(array, number, place >= total, samples.type,
                                      samples.file_of(number), source)
        return [found[place] for place in places]


class Mixture(IterableDataset):
    """An IterableDataset of several datasets.

    weights   {path: weight}: a dataset's share of the samples, in every step as nearly as
              can be, and on every rank over time. sample.source is its place among them.
    samples   of an epoch; by default as many as the datasets have together
    index     {path: name}, for the datasets whose index has another name than "index", such as
              "train.index"; or one name for all

    Each dataset gives all its samples before it gives one again, over as many epochs as that
    takes: with tail="drop", the next epoch begins with the tail that one has dropped. After
    load_state_dict() each goes on where it stood, also with other weights or beside other datasets.
    Each rank reads for itself; the options for MPI, and `weight`, are refused."""

    def __init__(self, weights: Mapping[Any, float], decode: Callable[[Batch], Any] | None = None,
                 *, samples: int | None = None, **options: Any):
        for name in sorted(options.keys() - _OPTIONS)[:1]:
            raise TypeError(f"a Mixture takes no option {name}")
        if not all(0 <= weight < math.inf for weight in weights.values()) or \
                not any(weights.values()):
            raise ValueError(f"weights {list(weights.values())}: none may be negative, and one "
                             "must be more than 0")
        if samples is not None and dataset.count(samples, "samples") == 0:
            raise ValueError("samples=0: give None for as many as the datasets have")
        dataset.order_options(options, 0)  # a wrong one is an error now
        self._paths = list(map(os.fsdecode, weights))
        if isinstance(options.get("index"), Mapping):
            options["index"] = {os.fsdecode(path): name for path, name in options["index"].items()}
            for path in sorted(options["index"].keys() - self._paths)[:1]:
                raise ValueError(f"index: {path} is not one of the mixture's paths: "
                                 f"{', '.join(self._paths)}")
        self._weights = list(map(float, weights.values()))
        self._samples = samples
        self._sources: list[Source] = []  # as of the latest identity, with an epoch's quotas
        super().__init__(" + ".join(self._paths), decode, **options)

    def _source_paths(self) -> list[str]:
        return self._paths

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
        """Raises AttributeError: each dataset of a mixture numbers its own classes."""
        raise AttributeError("a Mixture has no classes: each of its datasets numbers its own")

    def _identify(self, path: str) -> dataset.Identity:
        try:
            return dataset.identify(path, {**self._options,
                                           "index": _index_of(path, self._options)})
        except Error as error:
            if error.code == -errno.ENOENT and len(self._paths) > 1:
                raise Error(error.code, f"{error}. A Mixture takes an index for each dataset: "
                            f"index={{{path!r}: NAME}}") from None
            raise

    def _read_identity(self) -> dataset.Identity:
        found = list(map(self._identify, self._paths))
        total = self._samples or sum(source.samples for source in found)
        quotas = _mixing.quotas(self._weights, total)
        for path, weight, quota in zip(self._paths, self._weights, quotas):
            if weight > 0 and quota == 0:
                raise ValueError(f"{path}: weight {weight} is less than one of an epoch's {total} "
                                 "samples: give a larger samples=")
        self._sources = [Source(path, *found[i], lane=i, quota=quotas[i])
                         for i, path in enumerate(self._paths)]
        said = [*(tuple(source) for source in found), quotas]
        return dataset.Identity(total, zlib.crc32(repr(said).encode()))

    def _accept(self, state: Mapping[str, Any], is_within: bool) -> str | None:
        if not state.get("sources"):  # its dropped tails have places, or it has not begun
            super()._accept(state, is_within)
            total = self._identity(anew=True).samples
            has_begun = state["epoch"] > 0 or state["step"] > 0
            return Origin(total, 0, self._sources).encode() if has_begun else None
        old = Origin.decode(state["sources"]).sources
        self._identity(anew=True)
        for source, j in zip(self._sources, _mixing.match(old, self._sources)):
            if is_within and j is not None and source.quota and source[1:3] != old[j][1:3]:
                raise Error(-errno.ESTALE, (
                    f"{source.path}: the state is of a dataset with other samples or another "
                    "shuffle: some would come twice, and some never. Go on with the dataset as it "
                    "was, or from a state that was saved between epochs"))
        return state["sources"]

    def _go_on(self, span: Span, begin: tuple[int, int, int], sources: str | None) -> str | None:
        old = Origin.decode(sources) if sources else None
        period = _mixing.period_for(self._weights, span.samples)
        if old is not None and _mixing.quotas(self._weights, old.period) == \
                [source.quota for source in old.sources[:len(self._weights)]] and \
                old.period in (span.samples, period):
            period = old.period
        new = Origin(min(span.steps * span.batch, span.samples), 0, [
            source._replace(quota=quota)
            for source, quota in zip(self._sources, _mixing.quotas(self._weights, period))])
        if old is None:
            return new.encode()
        epoch, step, batch = begin
        return _mixing.go_on(old, old.number(epoch, min(step * batch, old.used)), new, span.epoch,
                             span.step * span.batch).encode()

    def _state(self, span: Span, *without: str) -> dict[str, Any]:
        if span.sources is None and (span.epoch or span.step):
            span = span._replace(sources=self._go_on(span, (0, 0, 0), None))
        if span.sources is None:
            return _states.Template(super()._state(span._replace(sources=""), *without))
        return super()._state(span, *without)

    def _batches(self, job: Job, span: Span, stride: int = 0) -> Iterator[Batch]:
        return self._walk(_Reader(span, job, self._options), job, span, stride)

    def _rank_batches(self, job: Job, span: Span) -> Iterator[Batch]:
        return self._batches(job, span)
