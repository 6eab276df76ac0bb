# SPDX-License-Identifier: BSD-3-Clause
"""The position of an IterableDataset: which steps an iteration has, and what a step holds.

A Span says where an iteration begins and ends. Its steps are counted in one way for the rank,
for workers and for states, and places() turns a step into places of the epoch's order. The
Cursor decides on the next Span, from set_epoch(), a loaded state and the trainer's epoch.
"""
from __future__ import annotations

import errno
from typing import Any, Mapping, NamedTuple

from capstan._frameworks import Restoring, Trainer
from capstan._lib import Error


class Job(NamedTuple):
    """What a rank knows when an iteration begins, and a spawned worker does not."""
    rank: int
    ranks: int
    batch: int  # samples a step, of all ranks
    dealt: int = 0  # the caller deals this rank's items out to so many ranks
    items: int = 1  # of a step; with more, a Span counts each as a step
    ahead: int = 0  # items that the caller holds back when it asks for the state
    trainer: Trainer | None = None
    restoring: Restoring | None = None


class Span(NamedTuple):
    """The steps of an iteration."""
    epoch: int
    step: int  # from that epoch's beginning; a worker's may lie beyond its end
    end: int | None  # the first epoch that is not in it
    batch: int
    seed: int
    samples: int  # and order: dataset.Identity
    order: int
    steps: int  # of an epoch
    sources: str | None  # of a Mixture: _mixing.Origin
    seen: Any = None  # (epoch, places of it) of a loaded state that ends within the first step

    @property
    def left(self) -> float:
        """How many steps it has."""
        if self.end is None:
            return float("inf")
        return (self.end - self.epoch) * self.steps - self.step

    def after(self, steps: int) -> Span:
        more, step = divmod(self.step + steps, max(self.steps, 1))
        return self._replace(epoch=self.epoch + more, step=step)

    def position(self) -> Span:
        """The same, or in steps of one sample if a loaded state has had part of the first step."""
        if self.seen and (self.epoch, self.step * self.batch) < tuple(self.seen):
            return self._replace(step=self.seen[1], batch=1)
        return self

    def state(self, *without: str) -> dict[str, Any]:
        return {name: value for name, value in self._asdict().items()
                if name not in ("steps", "seen", *without) and (name, value) != ("sources", None)}


def places(span: Span, job: Job, step: int, tail: str, group: int = 1) -> tuple[range, range]:
    """The places of a step of all ranks, and those of this rank's item. Places from
    span.samples on are padding. As plan_rank_step() in src/loader, but a last step that is
    dealt out has equal shares."""
    step, share = divmod(step, job.items) if job.dealt else (step, job.rank // group)
    shares = job.items if job.dealt else job.ranks // group
    first, count = step * job.batch, job.batch
    if tail != "pad":
        left = span.samples - first
        count = min(count, left + -left % job.dealt if job.dealt else max(left, shares))
    return range(first, first + count), \
        range(*(first + count * (share + i) // shares for i in (0, 1)))


class Cursor:
    """Where the next iteration begins. A rank and its workers share its record:

    begin      (epoch, step, batch); batch 0: whatever it is then
    is_empty   the iteration before `begin` has no step left, but is still to come
    first      the epoch from which iterations of `epochs` epochs are counted
    seed, sources
    asked      the epoch of set_epoch(), until an iteration begins
    is_set     the program calls set_epoch(): Lightning's epoch does not count
    lead       epochs that the dataset was ahead of Lightning's when they first met
    counted    Accelerate's own count of its latest iteration, and the epoch behind that
    is_loaded  `begin` is of a state, and no iteration has begun there
    overruled  the epoch of a StatefulDataLoader's state that was beyond set_epoch()'s
    is_restored  a StatefulDataLoader has loaded the latest state
    moves      how often `begin` was moved
    workers    the workers' latest iteration: its key, who has joined and at which epochs, its
               span, is_done
    """

    def __init__(self, record: dict[str, Any], epochs: int | None):
        self.record, self._epochs = record, epochs

    @staticmethod
    def new_record(epoch: int, step: int, seed: int) -> dict[str, Any]:
        return {"begin": (epoch, step, 0), "is_empty": False, "first": epoch, "seed": seed,
                "sources": None, "asked": None, "is_set": False, "lead": None, "counted": None,
                "is_loaded": False, "overruled": None, "is_restored": False, "moves": 0,
                "workers": None}

    def move(self, epoch: int, step: int = 0, batch: int = 0) -> None:
        self.record.update(begin=(epoch, step, batch), is_empty=False,
                           moves=self.record["moves"] + 1)

    def end_of(self, epoch: int) -> int | None:
        """The end of the iteration that an epoch is in."""
        return self._epochs and epoch + self._epochs - (epoch - self.record["first"]) % self._epochs

    def _has_begun(self, wanted: int) -> bool:
        """Is the loaded state in the iteration that begins at that epoch, or at its end?"""
        epoch, step, _ = self.record["begin"]
        end = wanted + (self._epochs or float("inf"))
        self.record["is_empty"] = (epoch, step) == (end, 0)
        return wanted <= epoch < end or self.record["is_empty"]

    def set_epoch(self, wanted: int) -> None:
        record = self.record
        epoch, step, _ = record["begin"]
        if not record["is_loaded"] or not self._has_begun(wanted):
            if record["is_loaded"] and wanted < epoch or \
                    record["overruled"] is not None and wanted <= record["overruled"]:
                raise Error(-errno.EINVAL, (
                    f"set_epoch({wanted}) would repeat samples, for the state that was loaded has "
                    f"led to epoch {epoch}, step {step}: count on from that epoch, or make the "
                    "dataset anew to begin again"))
            if wanted != epoch:  # else it may have a step, too
                record["begin"] = wanted, 0, 0
            record.update(is_loaded=False, is_empty=False)
        record.update(first=wanted, asked=wanted, is_set=True, counted=None, overruled=None)

    def load(self, state: Mapping[str, Any], restoring: Restoring | None) -> None:
        """A StatefulDataLoader loads its state when the iteration begins, and so after the
        program's set_epoch() for that iteration."""
        record, epoch, step = self.record, state["epoch"], state["step"]
        self.move(epoch, step, state["batch"])
        record.update(seed=state["seed"], sources=state["sources"], lead=None, counted=None,
                      is_loaded=True, overruled=None, is_restored=restoring is not None)
        if restoring is None:
            record["asked"] = None
        elif record["asked"] is None:
            is_behind = step == 0 and epoch > record["first"] and self.end_of(epoch - 1) == epoch
            record["is_empty"] = is_behind and restoring.has_given and restoring.is_of_one and \
                not restoring.is_finished
        elif record["asked"] > epoch:
            self.set_epoch(record["asked"])
        elif not self._has_begun(record["asked"]):
            record["overruled"] = epoch  # this iteration is right, but the program's next is not

    def follow(self, trainer: Trainer, epoch: int, step: int, steps: int) -> tuple[int, int]:
        """The (epoch, step) to begin with instead of that one, where an epoch has `steps`.
        Lightning may leave epochs early, begin one twice, resume without a state, or make the
        dataset anew. Its count of epochs may be off by one after a resume, so a state overrules
        it."""
        record, length = self.record, self._epochs or 1
        if record["is_set"]:
            return epoch, step
        wanted, start = trainer.epoch * length, (self.end_of(epoch) or epoch + 1) - length
        record["is_empty"] = False
        if record["is_loaded"] and (trainer.epoch > 0 or trainer.batches > 0):
            if self._epochs is None and trainer.batches > 0:
                start = max(epoch * steps + step - trainer.batches, 0) // max(steps, 1)
            if not trainer.is_within and (epoch, step) != (start, 0):  # it has left the iteration
                start = epoch = start + length
                step = 0
            if trainer.is_within and self._epochs is not None and \
                    (epoch, step) == (record["first"] + wanted + length, 0):
                record.update(lead=record["first"], is_empty=True)  # another dataset goes on
                return epoch, step
            if trainer.is_spent:
                record.update(lead=start - wanted - length, is_empty=True)
                return epoch, step
            if trainer.is_within or record["is_restored"]:
                record["lead"] = start - wanted
        if record["lead"] is None:
            record["lead"] = max(start - wanted, 0)
        wanted += record["lead"] or 0
        return (epoch, step) if start == wanted else (wanted, 0)

    def follow_accelerate(self, count: int) -> None:
        """For a rank that does not read. Accelerate counts the iterations of one DataLoader
        from 0, whatever state was loaded. Its count says only that one has ended."""
        last, _ = self.record["counted"] or (None, None)
        if count - 1 == last:
            self.catch_up()
        if count != last:
            self.record["counted"] = count, self.end_of(self.record["begin"][0])

    def catch_up(self) -> None:
        """Accelerate's latest iteration has ended."""
        _, end = self.record["counted"] or (None, None)
        if end is not None and self.record["begin"][0] < end:
            self.move(end)
