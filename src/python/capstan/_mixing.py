# SPDX-License-Identifier: BSD-3-Clause
"""Which source has a place of a mixture, and how far each source has come.

The places that steps take are numbered through all epochs; a dropped tail has none. The sources
share them in a pattern that repeats, with a quota of places for each. A source fills its places
with its own run of shuffled epochs, which are called rounds here.
"""
from __future__ import annotations

import fractions
import json
import math
from typing import NamedTuple, Sequence

import numpy

_TOLERANCE = 0.05  # of a source's share: by so much a pattern or a rank may miss it
_FINER = 1000  # epochs of a pattern, where one epoch is too coarse for the weights
_TRIAL_PLACES, _TRIAL_STEPS = 1 << 16, 64  # of is_fair()'s long and short run
_GOLDEN = 0x9e3779b97f4a7c15  # 2 ** 64 / the golden ratio


class Source(NamedTuple):
    path: str
    samples: int  # and order: dataset.Identity
    order: int
    lane: int  # its shuffles differ by it from those of other sources
    quota: int = 0
    offset: int = 0  # samples that it has given beyond its places

    def seed(self, seed: int) -> int:
        return (seed + self.lane * _GOLDEN) % (1 << 64)


def quotas(weights: Sequence[float], total: int) -> list[int]:
    """Whole numbers in those proportions, by the largest remainders."""
    exact = [fractions.Fraction(weight) for weight in weights]
    shares = [weight * total / sum(exact) for weight in exact]
    found = [math.floor(share) for share in shares]
    for i in sorted(range(len(shares)), key=lambda i: found[i] - shares[i])[:total - sum(found)]:
        found[i] += 1
    return found


def period_for(weights: Sequence[float], total: int) -> int:
    """The places of the pattern, for epochs of `total` samples."""
    is_near = all(abs(quota / total * sum(weights) - weight) <= _TOLERANCE * weight
                  for weight, quota in zip(weights, quotas(weights, total)))
    return total if is_near else total * _FINER


class Origin(NamedTuple):
    """Ties a mixture's (epoch, step) to its sources. It changes only when a state is loaded."""
    used: int  # places of an epoch
    shift: int  # the number of the first place of epoch 0
    sources: list[Source]  # the mixture's, then former ones, without a quota

    def encode(self) -> str:
        return json.dumps(self)

    @classmethod
    def decode(cls, text: str) -> Origin:
        used, shift, sources = json.loads(text)
        return cls(used, shift, [Source(*source) for source in sources])

    @property
    def period(self) -> int:
        return sum(source.quota for source in self.sources)

    def number(self, epoch: int, place: int) -> int:
        return self.shift + epoch * self.used + place

    def source_of(self, number: int) -> tuple[int, int]:
        """The source of a place, and how many samples it has given before. The first source takes
        its places as Bresenham draws a line, and the next does so among those that are left."""
        left = self.period
        for i, source in enumerate(self.sources):
            before = number * source.quota // left
            if (number + 1) * source.quota // left > before:
                return i, source.offset + before
            number, left = number - before, left - source.quota
        raise IndexError(number)

    def given(self, number: int) -> list[int]:
        """How many samples each source has given before a place."""
        left, counts = self.period, []
        for source in self.sources:
            before = number * source.quota // left if left else 0
            counts.append(source.offset + before)
            number, left = number - before, left - source.quota
        return counts

    def is_fair(self, batch: int, shares: int) -> bool:
        """Do ranks that take the same part of each step get each source's share, in the short
        run and in the long? False also where a source is too rare to tell."""
        steps = numpy.arange(max(_TRIAL_PLACES // batch, 1))
        epochs, within = divmod(steps, -(-self.used // batch))
        places = within[:, None] * batch + numpy.arange(batch)
        step, place = numpy.nonzero(places < self.used)
        share = ((place + 1) * shares - 1) // batch
        left = self.period
        numbers = (self.shift % left + epochs[:, None] * self.used + places)[step, place]
        if left >= 1 << 31:  # products would overflow
            numbers = numbers.astype(object)
        sizes = [numpy.bincount(share[step < end], minlength=shares)
                 for end in (_TRIAL_STEPS, len(steps))]
        for quota in (source.quota for source in self.sources if source.quota):
            before = numbers * quota // left
            is_own = (numbers + 1) * quota // left > before
            for end, size in zip((_TRIAL_STEPS, len(steps)), sizes):
                due = size * (quota / self.period)
                got = numpy.bincount(share[is_own & (step < end)], minlength=shares)
                if (abs(got - due) > _TOLERANCE * due + 2).any():
                    return False
            if due.min() < 1 / _TOLERANCE:
                return False
            numbers, step, share = (numbers - before)[~is_own], step[~is_own], share[~is_own]
            left -= quota
        return True


def turn(step: int, count: int) -> int:
    """By how many of its `count` places a step is rotated. Multiples of the golden ratio are
    spread evenly, also over every n-th step, so no pattern of sources keeps in step with them."""
    return step * _GOLDEN % (1 << 64) * count >> 64


def match(old: list[Source], new: list[Source]) -> list[int | None]:
    """For each new source the old one that it is: the same, changed in place, or moved."""
    found: list[int | None] = [None] * len(new)
    for fields in slice(0, 3), slice(1, 3), slice(0, 1):
        for i, source in enumerate(new):
            if found[i] is None:
                found[i] = next((j for j, other in enumerate(old)
                                 if j not in found and other[fields] == source[fields]), None)
    return found


def go_on(old: Origin, number: int, new: Origin, epoch: int, place: int) -> Origin:
    """The sources and quotas of `new`, such that its (epoch, place) is place `number` of `old`
    and each source goes on where it stood. One whose samples have changed begins a round."""
    given, found = old.given(number), match(old.sources, new.sources)
    lanes = iter(range(len(old.sources), len(old.sources) + len(found)))
    sources = []
    for source, j, before in zip(new.sources, found, new.given(number)):
        if j is None:
            sources.append(source._replace(lane=next(lanes), offset=-before))
            continue
        was, count = old.sources[j], given[j]
        if was[1:3] != source[1:3]:
            count = -(-count // was.samples) * source.samples
        sources.append(source._replace(lane=was.lane, offset=count - before))
    sources += [source._replace(quota=0, offset=given[j])
                for j, source in enumerate(old.sources) if j not in found]
    return Origin(new.used, number - new.number(epoch, place), sources)
