# SPDX-License-Identifier: BSD-3-Clause
"""What Lightning, Accelerate and torchdata mean by an iteration of an IterableDataset.

None tells the dataset, which sees only a DataLoader. So it looks for them among its
callers. A worker that was forked has its parent's callers still. That takes names which
are theirs to change: one that is missing is an error, with what the program must do. That
is a warning once the user has turned this hook off. Only their frames' variables are read.

Otherwise programs would silently train on wrong data: Lightning tells only samplers its epoch,
and Accelerate divides one rank's samples among all ranks as if they were the whole dataset.
"""
from __future__ import annotations

import functools
import gc
import inspect
import math
import sys
import warnings
import weakref
from typing import Any, Iterator, NamedTuple

from capstan import _hooks

_LIGHTNINGS = "lightning.pytorch", "pytorch_lightning"
_LOOPS = "_FitLoop", "_EvaluationLoop", "_PredictionLoop"
_BY_LIGHTNING = ("IterableDataset does not follow the trainer's epoch: call its set_epoch() in "
                 "on_train_epoch_start()")
_LOADERS = "DataLoaderShard", "DataLoaderDispatcher", "IterableDatasetShard"
_BY_ACCELERATE = ("IterableDataset may lose samples, and its state may be wrong: leave its "
                  "DataLoader out of prepare()")
_STATEFUL = "torchdata.stateful_dataloader"
_BY_TORCHDATA = ("a StatefulDataLoader may resume IterableDataset at a wrong step: give the "
                 "dataset workers=N, and save its own state_dict()")
_DCP = "torch.distributed.checkpoint"
_BY_DCP = ("load() may not notice that a dataset has changed: store the dataset's state with "
           "capstan.save_checkpoint()")
_DATA = "torch.utils.data"
_BY_DATA = ("a wrapper that repeats IterableDataset in a DataLoader's workers may lose or repeat "
            "steps: give the dataset workers=N instead")

# The local variables that are read, by package, module and function.
_VARIABLES = {
    (_DCP, "state_dict_loader"): {"load": ["storage_reader"]},
    (_DATA, "_utils.fetch"): {"_IterableDatasetFetcher.fetch": ["self"]},
    (_STATEFUL, "worker"): {"_worker_loop": ["r", "fetcher"]},
    (_STATEFUL, "stateful_dataloader"): {
        "_StatefulSingleProcessDataLoaderIter.__init__": ["self", "next_iter_state"],
        "_StatefulMultiProcessingDataLoaderIter.__init__": ["self", "next_iter_state"]}}

# The datasets into which an iterator of a StatefulDataLoader has loaded states.
_restored: weakref.WeakKeyDictionary[Any, list[Any]] = weakref.WeakKeyDictionary()


class Trainer(NamedTuple):
    """Lightning's position when it asks for training batches."""
    epoch: int
    batches: int  # that it has trained on in its latest epoch
    is_within: bool  # that epoch has more
    is_spent: bool  # it resumes behind an epoch's last batch, and takes one batch at most
    ahead: int  # batches that it reads ahead
    is_in_step: bool  # its checkpoint was saved in a step
    unloaded: dict[str, Any] | None  # the dataset's state in it, which Lightning does not load


class Restoring(NamedTuple):
    """What the state says that a StatefulDataLoader is loading."""
    is_finished: bool  # its iteration has ended, and the loader will begin another
    has_given: bool  # items of that iteration
    first_worker: int  # whose item comes next
    is_of_one: bool = True  # it holds the state of one of our datasets, not of several


def _is_enabled() -> bool:
    return "callers" in _hooks.ENABLED


def _missing(package: str, name: str, consequence: str) -> RuntimeError:
    return RuntimeError(f"{_hooks.missing(package, name, consequence)}, and leave `callers' out of "
                        f"{_hooks.VARIABLE}")


def _running(package: str) -> list[Any]:
    """The frames of the running functions of a package or module, the innermost first."""
    found = []
    frame: Any = sys._getframe(1) if package in sys.modules else None
    while frame is not None:
        if f"{frame.f_globals.get('__name__')}.".startswith(package + "."):
            found.append(frame)
        frame = frame.f_back
    return found


def _permitted(frames: list[Any], package: str, consequence: str) -> list[Any]:
    if not frames or _is_enabled():
        return frames
    warnings.warn(f"{package} is calling and {_hooks.VARIABLE} lacks `callers', so {consequence}",
                  RuntimeWarning)
    return []


def _variables_of(module: str, path: str) -> tuple[str, ...]:
    try:
        function: Any = functools.reduce(getattr, path.split("."), sys.modules.get(module))
        code = inspect.unwrap(function).__code__
    except AttributeError:
        return ()
    return code.co_varnames + code.co_cellvars


def _frames(package: str, module: str, consequence: str) -> list[Any]:
    """The running frames of a module of _VARIABLES. A frame cannot tell a variable that was
    renamed from one that is not set yet, so the names are looked up in the code."""
    if not _running(package):
        return []
    for path, names in _VARIABLES[package, module].items() if _is_enabled() else ():
        for name in set(names).difference(_variables_of(f"{package}.{module}", path)):
            raise _missing(package, f"variable {name} in {module}.{path}()", consequence)
    return _permitted(_running(f"{package}.{module}"), package, consequence)


def _calling(package: str, module: str, names: tuple[str, ...],
             consequence: str) -> Iterator[tuple[str, Any, str]]:
    """The callers that are of those classes: the class's name, the object, the method."""
    callers = [(frame.f_locals.get("self"), frame.f_code.co_name)
               for frame in _permitted(_running(package), package, consequence)]
    classes = {name: getattr(sys.modules.get(f"{package}.{module}"), name, None) for name in names}
    for name, kind in classes.items() if callers else ():
        if kind is None:
            raise _missing(package, f"{module}.{name}", consequence)
    return ((name, caller, method) for caller, method in callers for name, kind in classes.items()
            if kind is not None and issubclass(type(caller), kind))


def stored_keys() -> list[str] | None:
    """The keys of the checkpoint that torch.distributed.checkpoint.load() is about to read,
    or None if it is not asking."""
    for frame in _frames(_DCP, "state_dict_loader", _BY_DCP):
        if "storage_reader" not in frame.f_locals:
            continue
        try:
            return list(frame.f_locals["storage_reader"].read_metadata().state_dict_metadata)
        except Exception:  # load() reads them again, and tells what is wrong
            return []
    return None


def is_dcp_saving() -> bool:
    return bool(_running(f"{_DCP}.state_dict_saver"))


def _restoring_frame() -> Any:
    return next((frame for frame in _frames(_STATEFUL, "stateful_dataloader", _BY_TORCHDATA)
                 if frame.f_locals.get("next_iter_state")), None)


def restoring() -> Restoring | None:
    """None: no StatefulDataLoader is loading a state."""
    if (frame := _restoring_frame()) is None:
        return None
    state = frame.f_locals["next_iter_state"]
    try:
        is_finished, snapshot = state["_iterator_finished"], state.get("_snapshot")
        given = snapshot["_snapshot_step"] if snapshot else state["_num_yielded"]
        return Restoring(is_finished, given > 0,
                         snapshot["_last_yielded_worker_id"] + 1 if snapshot else 0)
    except KeyError as error:
        raise _missing(_STATEFUL, f"{error} in its state", _BY_TORCHDATA) from error


def restored_with(dataset: Any) -> list[Any]:
    """The datasets that the StatefulDataLoader has loaded before this one."""
    if (frame := _restoring_frame()) is None:
        return []
    datasets = _restored.setdefault(frame.f_locals["self"], [])
    datasets.append(dataset)
    return [other for other in datasets if other is not dataset]


def worker_start() -> Any:
    """In a worker of a StatefulDataLoader that prepares an iteration: an object that stands for
    that iteration. Else None."""
    for frame in _frames(_STATEFUL, "worker", _BY_TORCHDATA):
        if frame.f_code.co_name == "_worker_loop":
            request = frame.f_locals.get("r", frame.f_code)
            return None if isinstance(request, tuple) else request
    return None


def fetcher() -> Any:
    """In a DataLoader's worker: an object that stands for the loader's iteration, or None."""
    if not _is_enabled() and all(frame.f_code.co_name != "fetch" for frame in _running(_DATA)):
        return None  # the loader itself begins an iteration, so this is no repeat to warn of
    for frame in _frames(_DATA, "_utils.fetch", _BY_DATA):
        return frame.f_locals.get("self")
    return next((frame.f_locals["fetcher"] for frame in _frames(_STATEFUL, "worker", _BY_TORCHDATA)
                 if "fetcher" in frame.f_locals), None)


def has_items_left(base_seed: int, dataset: Any, count: float) -> bool:
    """May the DataLoader whose workers have that seed still hold some of a dataset's `count`
    items? A wrapper has another number of them."""
    if not _is_enabled():
        return True
    for found in gc.get_objects():
        if "MultiProcessingDataLoaderIter" in type(found).__name__ and \
                getattr(found, "_base_seed", None) == base_seed and \
                any(getattr(found, "_workers_status", ())) and \
                (found._dataset is not dataset or found._num_yielded < count):
            return True
    return False


def is_batched_by_caller() -> bool:
    """For __iter__(): is its own caller a DataLoader that stacks items by default_collate()?
    A dataset in between may take the batches apart."""
    frame: Any = sys._getframe(1).f_back
    if not _is_enabled() or frame is None or \
            frame.f_globals.get("__name__") != f"{_DATA}._utils.fetch":
        return False
    fetcher = frame.f_locals.get("self")
    return getattr(fetcher, "auto_collation", False) and \
        getattr(fetcher, "collate_fn", None) is sys.modules[_DATA].default_collate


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
        raise _missing("accelerate", "end_of_dataloader", _BY_ACCELERATE)
    return loader.end_of_dataloader


def _states_in(tree: Any) -> Iterator[dict[str, Any]]:
    if isinstance(tree, dict) and tree.keys() >= {"epoch", "step", "batch", "seed"}:
        yield tree
    elif isinstance(tree, dict):
        for value in tree.values():
            yield from _states_in(value)


def _unloaded_state(loop: Any, dataset: Any) -> dict[str, Any] | None:
    """Lightning loads the states of DataLoaders only within an epoch, or if it has max_steps.
    Of workers' states this is the one whose step comes next. It is empty if the DataLoader's
    state has none of the dataset, or those of several datasets."""
    states = loop._combined_loader_states_to_load
    if not states or loop.restarting or not getattr(loop, "is_resuming", False) or \
            loop._combined_loader is None:
        return None
    loaders = loop._combined_loader.flattened
    stateful = [loader for loader in loaders if hasattr(loader, "load_state_dict")]
    found = [own for loader, state in zip(stateful, states) for own in _states_in(state)
             if len(loaders) == 1 or getattr(loader, "dataset", loader) is dataset]
    if len({(own["seed"], own.get("order")) for own in found}) != 1:
        return {} if found or len(stateful) == len(loaders) else None
    return min(found, key=lambda own: (own["epoch"], own["step"]))


def _trainer_of(loop: Any, dataset: Any) -> Trainer:
    epochs, batches = loop.epoch_progress.current, loop.epoch_loop.batch_progress
    is_in_step = batches.total.processed > batches.total.completed
    is_spent = loop.epoch_loop.restarting and batches.is_last_batch and not is_in_step
    # A checkpoint in an epoch's last step has not counted that epoch yet.
    epoch = epochs.processed + (epochs.started > epochs.processed and batches.is_last_batch and
                                not is_spent)
    loader, count = loop._combined_loader, batches.current.ready
    length = (min if loader._mode == "min_size" else max)(loader.limits) \
        if loader is not None and loader.limits else 0
    return Trainer(
        epoch, count or (length if epoch > 0 and length < math.inf else 0),
        count > 0 and not batches.is_last_batch, is_spent,
        # It reads ahead to find the last batch, unless it knows their number.
        getattr(loop._data_fetcher, "prefetch_batches", 0) if length == math.inf else 0,
        is_in_step, _unloaded_state(loop, dataset))


def trainer(dataset: Any) -> Trainer | None:
    """None: Lightning is not asking for training batches."""
    for package in _LIGHTNINGS:
        for name, loop, _ in _calling(package, "loops", _LOOPS, _BY_LIGHTNING):
            if name != "_FitLoop":
                return None
            try:
                return _trainer_of(loop, dataset)
            except AttributeError as error:
                raise _missing(package, f"count of epochs ({error})", _BY_LIGHTNING) from error
    return None
