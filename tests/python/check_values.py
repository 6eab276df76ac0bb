# SPDX-License-Identifier: BSD-3-Clause
"""Random trees of values are saved by one to three ranks, and must come back equal: by a load,
and by an export. SEED and DRAWS choose the trees."""
from __future__ import annotations

import argparse
import collections
import contextlib
import io
import json
import math
import os
import pathlib
import random
import time
import types
from typing import Any

import numpy
import safetensors
import torch
import torch.distributed as dist

import capstan.torch
from capstan import export
from checks import on_ranks, raises

Pair = collections.namedtuple("Pair", "low high")
KEYS = ["a", "b", "w", "dtype", "shape", "format", "meta", "größe", 0, 1, (1, "x"), None, 2.5,
        pathlib.Path("key")]
SHAPES = [(), (0,), (0, 3), (2, 0), (1,), (5,), (3, 4), (1024,), (2, 1500)]
TYPES = [torch.float32, torch.bfloat16, torch.int64, torch.uint8, torch.bool, torch.complex64]
PLAIN = [None, True, 0, -7, 2 ** 70, 0.5, math.inf, math.nan, "", "text", b"\0\xff", 2j, range(3),
         pathlib.Path("runs/a b"), pathlib.PurePosixPath("/"), {1, "a"}, torch.Size([2, 0]),
         torch.float16, numpy.float32(0.1), numpy.int64(3), numpy.bool_(False)]


class Attributes(dict):
    def __init__(self, *items: Any):
        super().__init__(*items)
        self.__dict__ = self


class Bounded(collections.OrderedDict):
    def __init__(self, items: Any = ()):
        self.limit = 99
        super().__init__(items)

    def __setitem__(self, key: Any, value: Any) -> None:
        assert len(self) < self.limit
        super().__setitem__(key, value)


class Drawer:
    """Ranks draw the same tree, except in the subtrees that they draw with their own seed."""

    def __init__(self, seed: int, rank: int, has_tensors: bool = True):
        self.rng, self.rank, self.has_tensors = random.Random(seed), rank, has_tensors
        self.tensors: list[Any] = []

    def tensor(self) -> Any:
        rng = self.rng
        if self.tensors and rng.random() < 0.3:
            other = rng.choice(self.tensors)
            return rng.choice([other, other.detach(), other.reshape(-1)[1::2], other.t(),
                               other.reshape(-1)[:0], other.expand(2, *other.shape)])
        values = numpy.random.RandomState(rng.getrandbits(32)).randint(0, 99, rng.choice(SHAPES))
        if rng.random() < 0.2:
            return numpy.asarray(values).astype(rng.choice(["<f8", ">i2", "u1"])).T
        self.tensors.append(torch.tensor(values).to(rng.choice(TYPES)))
        is_trained = self.tensors[-1].is_floating_point() and rng.random() < 0.2
        return torch.nn.Parameter(self.tensors[-1]) if is_trained else self.tensors[-1]

    def entries(self, depth: int, keys: list[Any] = KEYS) -> dict[Any, Any]:
        return {key: self.value(depth - 1) for key in self.rng.sample(keys, self.rng.randint(0, 5))}

    def value(self, depth: int) -> Any:
        rng, choice = self.rng, self.rng.random()
        if choice < 0.15:
            own = Drawer(rng.getrandbits(32) + self.rank, 0, self.has_tensors)
            own.tensors = list(self.tensors)
            return own.value(depth)
        if depth <= 0 or choice < 0.6:
            return self.tensor() if self.has_tensors and rng.random() < 0.7 else rng.choice(PLAIN)
        kind = rng.choice([dict, collections.OrderedDict, Attributes, Bounded, list, tuple, Pair,
                           collections.deque, argparse.Namespace, types.SimpleNamespace])
        if kind is Pair:
            return Pair(self.value(depth - 1), self.value(depth - 1))
        if kind in (argparse.Namespace, types.SimpleNamespace):
            return kind(**self.entries(depth, KEYS[:8]))
        entries = self.entries(depth)
        return kind(entries if issubclass(kind, dict) else entries.values())


def describe(value: Any, found: list[Any]) -> Any:
    """Equal for equal values of equal types. Adds the tensors to `found`."""
    kind = type(value).__name__
    if isinstance(value, torch.Tensor):
        found.append(value)
        return kind, value.dtype, value.shape, value.requires_grad, value.tolist()
    if isinstance(value, numpy.ndarray):
        return kind, value.dtype.name, value.shape, value.tolist()
    if isinstance(value, dict):
        assert not isinstance(value, Attributes) or vars(value) is value
        return kind, [describe(item, found) for item in value.items()]
    if isinstance(value, (argparse.Namespace, types.SimpleNamespace)):
        return kind, describe(vars(value), found)
    if isinstance(value, (list, tuple, collections.deque)):
        return kind, [describe(item, found) for item in value]
    return kind, value if isinstance(value, set) else repr(value)


def ties_of(tensors: list[torch.Tensor]) -> list[int]:
    """For each tensor the first that has the same elements in the same memory."""
    firsts: dict[Any, int] = {}
    return [firsts.setdefault((one.data_ptr(), one.shape, one.stride()) if one.numel() else i, i)
            for i, one in enumerate(tensors)]


def check_same(given: Any, loaded: Any, has_ties: bool) -> None:
    before: list[Any] = []
    after: list[Any] = []
    assert describe(given, before) == describe(loaded, after), (given, loaded)
    for tied, first, own in zip(ties_of(after), ties_of(before), range(len(before))):
        assert tied == first if has_ties else ties_of(before)[tied] == first, (own, given)


def check_tree(seed: int, rank: int, size: int) -> None:
    path, is_per_rank = f"values-{seed % 2}", seed % 3 > 0
    drawer = Drawer(seed, rank * is_per_rank)
    state = {"weight": torch.ones(2000), **drawer.entries(4), **drawer.entries(2)}
    if is_per_rank:
        state.update(Drawer(seed + 7 * rank, 0).entries(1, ["own", "other", "c", "d", "e"]))
    meta = Drawer(seed + 1, 0, False).value(3)
    saving = capstan.save_checkpoint(path, state, meta=meta, per_rank=seed % 3 == 1 or None,
                                     wait=seed % 5 > 0)
    if seed % 5 == 0:
        saving.wait()
    loaded, loaded_meta = capstan.torch.load_checkpoint(path)
    assert isinstance(loaded, dict)  # a subclass, if it finds other ranks' entries by name
    check_same(state, dict(loaded), size == 1 or not is_per_rank)
    check_same(meta, loaded_meta, False)
    with contextlib.redirect_stderr(io.StringIO()):
        export.export(path, f"values-{rank}.pt", rank=rank if is_per_rank else None)
    exported = torch.load(f"values-{rank}.pt", weights_only=False)
    for given, found in (state, dict(exported)), (meta, getattr(exported, "meta", None)):
        if "Attributes" not in str(describe(given, [])):  # pickle does not keep its __dict__
            check_same(given, found, False)
    dist.barrier()


def test_random_trees_come_back_equal() -> None:
    def run(rank: int) -> None:
        for seed in range(first + size * count, first + (size + 1) * count):
            try:
                check_tree(seed, rank, size)
            except BaseException:
                print(f"SEED={first} DRAWS={count}: tree {seed} on {size} ranks", flush=True)
                raise

    first = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time()) % (1 << 31)
    count = int(os.environ.get("DRAWS", 10))
    for size in 1, 2, 3:
        on_ranks(size, run)


def save_beside_empty(rank: int) -> None:
    state = {"model": torch.ones(100_000), "tokens": torch.arange(500 * rank)}
    capstan.save_checkpoint("empty", state, per_rank=True)
    check_same(state, capstan.torch.load_checkpoint("empty")[0], True)
    with raises("needs this name"):
        capstan.save_checkpoint("empty", {**state, "tokens@rank1": torch.ones(1)}, per_rank=True)
    capstan.save_checkpoint("empty", {"options": argparse.Namespace(local_rank=rank)})
    assert capstan.load_checkpoint("empty")[0]["options"].local_rank == rank


def test_an_empty_tensor_of_one_rank_harms_no_other() -> None:
    on_ranks(2, save_beside_empty)


def test_an_export_has_meta() -> None:
    state = {"w": torch.ones(1), "meta": 1, "format": pathlib.Path("a")}
    capstan.save_checkpoint("noted", state, meta={"step": 7})
    with contextlib.redirect_stderr(io.StringIO()) as said:
        export.export("noted", "noted.safetensors")
        capstan.save_checkpoint("noted", {"w": state["w"]}, meta={"step": 7})
        export.export("noted", "noted.pt")
    with safetensors.safe_open("noted.safetensors", "pt") as file:
        assert file.metadata() == {"format": "pt", "format_": '"a"', "meta": "1",
                                   "meta_": json.dumps({"step": 7})}
    assert "meta_" in said.getvalue() and torch.load("noted.pt").meta == {"step": 7}
    with raises("not in meta"):
        capstan.save_checkpoint("noted", {}, meta=[torch.ones(1)])
    with raises("dense"):
        capstan.save_checkpoint("noted", {"w": torch.zeros(0, 2).to_sparse()})
