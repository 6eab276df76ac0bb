# SPDX-License-Identifier: BSD-3-Clause
"""The steps of all ranks, read by one rank for Accelerate to deal out: an item for each rank.

Accelerate joins a step's items and cuts them into equal parts. It would fill a short step with
samples that nothing marks, so the last step is padded here.
"""
from __future__ import annotations

import errno
import os
from typing import Any

from capstan import _alone, _position, dataset
from capstan._lib import Error
from capstan._position import Job, Span
from capstan.dataset import Sample


class Reader:
    """For _alone.walk(). An epoch's order is the same for any batch, so the items of whole steps
    are the steps of a smaller batch."""

    def __init__(self, path: str | os.PathLike, span: Span, job: Job, options: dict[str, Any]):
        if span.steps == 0:
            raise Error(-errno.EINVAL, f"{os.fsdecode(path)}: a batch of {job.batch} is more than "
                        f'its {span.samples} samples: give a smaller one, or leave tail="drop" out')
        self._span, self._job, self.steps = span, job, span.steps
        self._tail = options.get("tail") or dataset.TAIL
        order = dataset.order_options(options, span.seed)
        order.batch, order.tail, order.epoch = span.batch, dataset._TAILS["pad"], span.epoch
        order.epochs = span.end - span.epoch if span.end else 0
        for name in "group", "depth", "files_max":
            setattr(order, name, dataset.count(options.get(name, 0), name))
        index = os.fsdecode(options["index"]) if options.get("index") else None
        self._samples = _alone.Samples(path, index, order, check=options.get("check", True))
        dataset.check_planned(self._samples, order, span)
        self.opened = [self._samples]

    def step(self, epoch: int, step: int) -> list[Sample]:
        samples, batch, total = self._samples, self._span.batch, self._span.samples
        _, places = _position.places(self._span, self._job, step, self._tail)
        read = {at: samples.step(epoch, at)
                for at in sorted({place % total // batch for place in places})}
        items = (read[place % total // batch][place % total % batch] for place in places)
        return [Sample(array, number, place >= total, samples.type, samples.file_of(number))
                for place, (array, number, _) in zip(places, items)]
