# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch.Mixture: samples of several datasets, in proportions.

An epoch has a fixed number of places for each source, spread evenly over it. The n-th place
of a source since epoch 0 has the n-th sample of that source's own run of shuffled epochs.
So a place's sample follows from its number alone, whatever ranks and batches there are.
"""
from __future__ import annotations

import collections
import fractions
import functools
import math
import os
import zlib
from typing import Any, Callable, Iterator, Mapping

from capstan import _alone, dataset
from capstan._torch_iterable import IterableDataset, _Span
from capstan.dataset import Batch, Sample

_OPTIONS = {"transform", "collate_fn", "workers", "comm", "batch", "batch_size", "epochs", "epoch",
            "step", "seed", "shuffle", "window", "tail", "group", "depth", "check", "index"}


def _quotas(weights: list[float], total: int) -> list[int]:
    """Whole numbers in those proportions, by the largest remainders."""
    exact = [fractions.Fraction(weight) for weight in weights]
    shares = [weight * total / sum(exact) for weight in exact]
    quotas = [math.floor(share) for share in shares]
    for i in sorted(range(len(shares)), key=lambda i: quotas[i] - shares[i])[:total - sum(quotas)]:
        quotas[i] += 1
    return quotas


def _source_of(place: int, quotas: list[int]) -> tuple[int, int]:
    """Whose place of an epoch it is, and which of that source's. The first source takes its
    places as Bresenham draws a line, and the next does so among those that are left."""
    left = sum(quotas)
    for source, quota in enumerate(quotas):
        before = place * quota // left
        if (place + 1) * quota // left > before:
            return source, before
        place, left = place - before, left - quota
    raise IndexError(place)


class _Reader:
    """One rank's steps, for _alone.walk()."""

    def __init__(self, paths: list[str], quotas: list[int], span: _Span, place: tuple[int, int],
                 options: dict[str, Any]):
        self._quotas, self._batch, self._total = quotas, span.batch, sum(quotas)
        self._tail, group = options.get("tail") or "drop", options.get("group") or 1
        if place[1] % group != 0:
            raise ValueError(f"group={group} does not divide {place[1]} ranks")
        self._share, self._shares = place[0] // group, place[1] // group
        self.steps = dataset.steps_of(self._total, span.batch, self._tail == "drop")
        if self.steps == 0:
            raise ValueError(f"a batch of {span.batch} is more than samples={self._total}")
        self._sources = [
            _alone.Samples(path, options.get("index"), dataset.order_options(
                options, (span.seed + source * 0x9e3779b97f4a7c15) % (1 << 64)),
                check=options.get("check", True)) for source, path in enumerate(paths)]

    def _places(self, step: int) -> range:
        """As plan_rank_step() in src/loader."""
        first, count = step * self._batch, self._batch
        if self._tail != "pad":
            count = min(count, max(self._total - first, self._shares))
        return range(*(first + count * (self._share + i) // self._shares for i in (0, 1)))

    def step(self, epoch: int, step: int) -> list[Sample]:
        wanted: dict[int, dict[int, int]] = collections.defaultdict(dict)  # numbers by place
        found = {}
        for place in self._places(step):
            source, nth = _source_of(place % self._total, self._quotas)
            samples = self._sources[source]
            wanted[source][place] = samples.number_at(
                *divmod(epoch * self._quotas[source] + nth, len(samples)))
        for source, numbers in wanted.items():
            samples = self._sources[source]
            for place, (array, number, _) in zip(numbers, samples.get(list(numbers.values()))):
                found[place] = Sample(array, number, place >= self._total, samples.type,
                                      samples.file_of(number), source)
        return [found[place] for place in sorted(found)]


class Mixture(IterableDataset):
    """An IterableDataset of several datasets.

    weights   {path: weight}: a dataset's share of the samples, in every step as nearly as
              can be. sample.source is its place among them.
    samples   of an epoch; by default as many as the datasets have together

    Each dataset gives all its samples before it gives one again, over as many epochs as that
    takes. Each rank reads for itself; the options for MPI, and `weight`, are refused."""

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
        self._paths, self._weights = list(map(os.fsdecode, weights)), list(weights.values())
        self._samples = samples
        super().__init__(" + ".join(self._paths), decode, **options)

    def _quotas(self, total: int) -> list[int]:
        quotas = _quotas([float(weight) for weight in self._weights], total)
        for path, weight, quota in zip(self._paths, self._weights, quotas):
            if weight > 0 and quota == 0:
                raise ValueError(f"{path}: weight {weight} is less than one of an epoch's {total} "
                                 "samples: give a larger samples=")
        return quotas

    @functools.cached_property
    def class_to_idx(self) -> dict[str, int]:
        raise AttributeError("a Mixture has no classes: each of its datasets numbers its own")

    def _read_identity(self) -> dataset.Identity:
        sources = [dataset.identify(path, self._options) for path in self._paths]
        total = self._samples or sum(source.samples for source in sources)
        said = [*(tuple(source) for source in sources), self._quotas(total)]
        return dataset.Identity(total, zlib.crc32(repr(said).encode()))

    def _batches(self, span: _Span, part: tuple[int, ...], stride: int = 0) -> Iterator[Batch]:
        reader = _Reader(self._paths, self._quotas(span.samples), span, (part[0], part[1]),
                         self._options)
        depth = 0 if stride else self._options.get("depth") or 2
        for epoch, step, samples in _alone.walk(
                reader, span.epoch, span.step, span.end and span.end - span.epoch, depth,
                stride=stride or 1):
            yield Batch(epoch, step, reader.steps, samples)

    def _rank_batches(self, job: Any, span: _Span) -> Iterator[Batch]:
        return self._batches(span, job[:2])
