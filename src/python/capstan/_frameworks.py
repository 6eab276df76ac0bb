# SPDX-License-Identifier: BSD-3-Clause
"""What Lightning and Accelerate mean by an iteration of an IterableDataset.

Neither tells the dataset, which sees only a DataLoader. So it looks for them among its
callers. A worker that was forked has its parent's callers still. That takes names which
are theirs to change: one that is missing is a warning, with what the program must do.
"""
from __future__ import annotations

import sys
import warnings
from typing import Any, Iterator

_LIGHTNINGS = "lightning.pytorch", "pytorch_lightning"
_LOOPS = "_FitLoop", "_EvaluationLoop", "_PredictionLoop"
_BY_LIGHTNING = ("IterableDataset does not follow the trainer's epoch: call its set_epoch() in "
                 "on_train_epoch_start()")
_LOADERS = "DataLoaderShard", "DataLoaderDispatcher", "IterableDatasetShard"
_BY_ACCELERATE = ("IterableDataset may lose samples, and its state may be wrong: leave its "
                  "DataLoader out of prepare()")


def warn_missing(package: str, name: str, consequence: str) -> None:
    version = getattr(sys.modules.get(package.partition(".")[0]), "__version__", "")
    warnings.warn(f"{package} {version} has no {name}, so {consequence}", RuntimeWarning)


def _callers(package: str) -> list[tuple[Any, str]]:
    """Objects of this package whose methods are running, the innermost first, and the names
    of those methods."""
    found = []
    frame: Any = sys._getframe(1)
    while frame is not None:
        if str(frame.f_globals.get("__name__")).startswith(package + "."):
            found.append((frame.f_locals.get("self"), frame.f_code.co_name))
        frame = frame.f_back
    return found


def _calling(package: str, module: str, names: tuple[str, ...],
             consequence: str) -> Iterator[tuple[str, Any, str]]:
    """The callers that are of those classes: the class's name, the object, the method."""
    callers = _callers(package)
    classes = {name: getattr(sys.modules.get(f"{package}.{module}"), name, None) for name in names}
    for name, kind in classes.items() if callers else ():
        if kind is None:
            warn_missing(package, f"{module}.{name}", consequence)
    return ((name, caller, method) for caller, method in callers for name, kind in classes.items()
            if kind is not None and issubclass(type(caller), kind))


def stored_keys() -> list[str] | None:
    """The keys of the checkpoint that torch.distributed.checkpoint.load() is about to read,
    or None if it is not asking."""
    frame: Any = sys._getframe(1)
    while frame is not None:
        if frame.f_globals.get("__name__") == "torch.distributed.checkpoint.state_dict_loader":
            try:
                return list(frame.f_locals["storage_reader"].read_metadata().state_dict_metadata)
            except Exception:  # load() reads them again, and tells what is wrong
                return []
        frame = frame.f_back
    return None


def is_batched_by_caller() -> bool:
    """For __iter__(): is its own caller a DataLoader that stacks items by default_collate()?
    A dataset in between may take the batches apart."""
    frame: Any = sys._getframe(1).f_back
    if frame is None or frame.f_globals.get("__name__") != "torch.utils.data._utils.fetch":
        return False
    fetcher = frame.f_locals.get("self")
    return getattr(fetcher, "auto_collation", False) and \
        getattr(fetcher, "collate_fn", None) is sys.modules["torch.utils.data"].default_collate


def _accelerate() -> Iterator[tuple[str, Any, str]]:
    return _calling("accelerate", "data_loader", _LOADERS, _BY_ACCELERATE)


def is_distributed_by_caller() -> bool:
    """Accelerate takes the batches of all ranks from one dataset, and deals them out."""
    return any(name != "DataLoaderShard" for name, _, _ in _accelerate())


def is_accelerate_iterating() -> bool:
    return any(method == "__iter__" for _, _, method in _accelerate())


def prepared_loader() -> tuple[Any, bool]:
    """The DataLoader of Accelerate's that is asking, or None; and whether it reads on the
    first rank alone."""
    for name, loader, _ in _accelerate():
        if name != "IterableDatasetShard":
            return loader, name == "DataLoaderDispatcher"
    return None, False


def has_given_last(loader: Any) -> bool:
    """Has the program got the last batch of a prepared DataLoader?"""
    if not hasattr(loader, "end_of_dataloader"):
        warn_missing("accelerate", "end_of_dataloader", _BY_ACCELERATE)
    return getattr(loader, "end_of_dataloader", False)


def training_epoch() -> int | None:
    """The epoch that Lightning wants training batches for. None: it is not asking."""
    for package in _LIGHTNINGS:
        for name, loop, _ in _calling(package, "loops", _LOOPS, _BY_LIGHTNING):
            if name != "_FitLoop":
                return None
            try:
                epochs = loop.epoch_progress.current
                # A checkpoint behind an epoch's last batch has not counted that epoch yet.
                return epochs.processed + (epochs.started > epochs.processed and
                                           loop.epoch_loop.batch_progress.is_last_batch)
            except AttributeError as error:
                warn_missing(package, f"count of epochs ({error})", _BY_LIGHTNING)
                return None
    return None
