# SPDX-License-Identifier: BSD-3-Clause
"""The hooks into frameworks, when they are off and when a framework has changed."""
from __future__ import annotations

import functools
import itertools
from typing import Any, Iterator
from unittest import mock

import accelerate
import lightning
import torch
import torch.distributed.checkpoint as dcp
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader, stateful_dataloader, worker

import capstan.torch
from capstan import _checkpoint_id, _hooks
from check_trainers import Model
from checks import raises, warns

hooks_off = mock.patch.object(_hooks, "ENABLED", set())


def make(**options: Any) -> Any:
    return capstan.torch.IterableDataset("capstan:///images", batch=24,
                                         transform=lambda sample: sample.number, **options)


def numbers(*parts: Any) -> list[int]:
    return torch.cat(list(itertools.chain(*parts))).tolist()


class Twice(torch.utils.data.IterableDataset):
    def __iter__(self) -> Iterator[Any]:
        yield from itertools.chain(*[make()] * 2)


@hooks_off
def test_plain_loops_need_no_hook() -> None:
    expected = numbers(make(epochs=2))
    loader = DataLoader(make(), batch_size=None, num_workers=2, persistent_workers=True)
    assert numbers(loader, loader) == expected
    first, second = make(workers=1), make(workers=2)
    seen = numbers(itertools.islice(DataLoader(first, batch_size=None), 3))
    second.load_state_dict(first.state_dict())
    assert seen + numbers(second, second) == expected
    with mock.patch.object(_checkpoint_id, "_wrap_all") as wrap:
        _checkpoint_id.install.__wrapped__()
    wrap.assert_not_called()


@hooks_off
def test_a_framework_warns_that_its_hook_is_off() -> None:
    with warns("save its own state_dict()"):
        numbers(StatefulDataLoader(make(), batch_size=None))
    with warns("out of prepare()"):
        numbers(accelerate.data_loader.DataLoaderShard(make(), batch_size=None))
    with raises("workers=N instead"):  # the worker's warning is an error here
        numbers(DataLoader(Twice(), batch_size=None, num_workers=1))
    data, model = make(), Model()
    remedy = lightning.pytorch.callbacks.LambdaCallback(
        on_train_epoch_start=lambda trainer, _: data.set_epoch(trainer.current_epoch))
    with warns("call its set_epoch()"):
        lightning.Trainer(max_epochs=2, limit_train_batches=1, callbacks=[remedy],
                          barebones=True).fit(model, DataLoader(data, batch_size=None))
    assert model.seen == numbers(make())[:24] + numbers(make(epoch=1))[:24]


def renamed(function: Any, variable: str) -> Any:
    """A copy of a framework's function, in which a variable has another name."""
    code = function.__code__
    names = {kind: tuple(name + "_" * (name == variable) for name in getattr(code, kind))
             for kind in ("co_varnames", "co_cellvars")}
    return type(function)(code.replace(**names), function.__globals__, None, function.__defaults__,
                          function.__closure__)


def test_a_renamed_variable_is_an_error_until_the_hook_is_off() -> None:
    kind = stateful_dataloader._StatefulSingleProcessDataLoaderIter
    with mock.patch.object(kind, "__init__", renamed(kind.__init__, "next_iter_state")), \
            raises("has no variable next_iter_state"):
        with hooks_off, warns("save its own state_dict()"):
            assert len(numbers(StatefulDataLoader(make(), batch_size=None))) == 96
        numbers(StatefulDataLoader(make(), batch_size=None))
    with mock.patch.object(worker, "_worker_loop", renamed(worker._worker_loop, "r")), \
            raises("has no variable r in worker._worker_loop()"):
        numbers(StatefulDataLoader(make(), batch_size=None, num_workers=1))


def test_a_changed_function_of_pytorch_keeps_working() -> None:
    saver = dcp.state_dict_saver
    changed = functools.partial(mock.patch.object, saver, "_storage_setup")
    with changed(lambda writer, path: path) as other, warns("has no _storage_setup(storage, "):
        _checkpoint_id._wrap_all()
        assert saver._storage_setup is other
    with changed(lambda added, storage, checkpoint_id: (added, type(storage))):
        _checkpoint_id._wrap_all()
        assert saver._storage_setup(7, None, "capstan:/x") == (7, capstan.torch.StorageWriter)
