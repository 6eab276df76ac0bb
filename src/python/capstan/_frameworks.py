# SPDX-License-Identifier: BSD-3-Clause
"""What Lightning and Accelerate mean by an iteration of an IterableDataset.

Neither tells the dataset, which sees only a DataLoader. So it looks for them among its
callers. A worker that was forked has its parent's callers still.
"""
from __future__ import annotations

import sys
from typing import Any, Iterator

_LIGHTNING = "lightning.pytorch.loops.", "pytorch_lightning.loops."
_DISTRIBUTORS = {"DataLoaderDispatcher", "IterableDatasetShard"}


def _callers(modules: tuple[str, ...]) -> Iterator[tuple[Any, set[str]]]:
    """Objects of these modules whose methods are running, the innermost first, and the
    names of their classes."""
    frame: Any = sys._getframe(1)
    while frame is not None:
        if str(frame.f_globals.get("__name__")).startswith(modules):
            caller = frame.f_locals.get("self")
            yield caller, {kind.__name__ for kind in type(caller).__mro__}
        frame = frame.f_back


def is_distributed_by_caller() -> bool:
    """Accelerate takes the batches of all ranks from one dataset, and deals them out."""
    return any(kinds & _DISTRIBUTORS for _, kinds in _callers(("accelerate.data_loader",)))


def training_epoch() -> int | None:
    """The epoch that Lightning wants training batches for. None: it is not asking."""
    for loop, kinds in _callers(_LIGHTNING):
        if kinds & {"_EvaluationLoop", "_PredictionLoop"}:
            break
        if "_FitLoop" in kinds:
            epochs = loop.epoch_progress.current
            # A checkpoint behind an epoch's last batch has not counted that epoch yet.
            return epochs.processed + (epochs.started > epochs.processed and
                                       loop.epoch_loop.batch_progress.is_last_batch)
    return None
