# SPDX-License-Identifier: BSD-3-Clause
"""Mixtures: shares, tails, new weights, and the states of release 0.4."""
from __future__ import annotations

import collections
import copy
import itertools
import operator
import os
import pathlib
import random
import time
from typing import Any

import torch.distributed.checkpoint as dcp
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch
from check_epochs import pack
from checks import raises, variables

SIZES = {"web": 30, "code": 11, "rare": 7}
RELEASED = {  # by `samples`
    16: "web 11, web 28, code 2, web 15, web 7, code 3, web 14, web 6, "
        "code 0, web 20, web 29, web 18",
    18: "web 14, web 6, web 20, code 2, web 29, web 18, code 3, web 9, "
        "web 8, web 12, code 0, web 27",
}


def mix(weights: dict[str, float], **options: Any) -> Any:
    for name in weights:
        if not os.path.exists(name):
            pack(name, SIZES[name])
    names = list(weights)
    return capstan.torch.Mixture(weights, lambda batch: [
        f"{names[sample.source]} {sample.number}" for sample in batch if not sample.is_padding],
        **options)


def take(batches: Any, count: int) -> list[str]:
    return sum(itertools.islice(batches, count), [])


def check_rounds(samples: list[str]) -> None:
    """No source has repeated a sample before it has given all."""
    for name, size in SIZES.items():
        own = [sample for sample in samples if sample.startswith(name)]
        for first in range(0, len(own), size):
            assert len(set(own[first:first + size])) == len(own[first:first + size]), (name, own)


def test_each_rank_gets_each_share() -> None:
    for weights, ranks, batch_size, samples in (
            ((1, 1), 2, 1, 100), ((3, 1), 4, 1, 64), ((2, 1, 1), 2, 2, 48), ((7, 1), 2, 4, 33),
            ((0.5001, 0.4999), 2, 1, 10_000), ((1, 3), 2, 1, 10)):
        for rank, tail in itertools.product(range(ranks), (None, "drop")):
            with variables(RANK=rank, WORLD_SIZE=ranks):
                seen = take(mix(dict(zip(SIZES, weights)), batch_size=batch_size, samples=samples,
                                epochs=None, tail=tail), 200)
            counts = collections.Counter(sample.split()[0] for sample in seen)
            for name, weight in zip(SIZES, weights):
                due = len(seen) * weight / sum(weights)
                assert abs(counts[name] - due) <= 0.1 * due + 2, (weights, rank, counts)


def test_a_dropped_tail_loses_nothing() -> None:
    data = mix({"rare": 0.02, "web": 0.98}, batch=16, samples=50, tail="drop")
    seen = [sample for _ in range(10) for sample in take(data, 99)]
    assert len(seen) == 480 and sum(sample.startswith("rare") for sample in seen) == 9
    check_rounds(seen)


def test_sources_go_on_with_other_weights() -> None:
    seed = int(os.getenv("SEED") or os.getenv("CAPSTAN_SEED") or time.time())
    print("seed", seed)
    rng = random.Random(seed)
    for workers in 0, 0, 0, 2:
        seen, state, batch = [], None, 4
        for _ in range(3 if workers else 6):
            names = rng.sample(list(SIZES), rng.randint(1, 3))
            batch = batch if workers else rng.randint(1, 7)
            weights = {name: rng.randint(1, 4) for name in names}
            data = mix(weights, batch=batch, epochs=None, samples=rng.choice([40, 41, 53]),
                       tail=rng.choice(["drop", "short"])) if not workers else StatefulDataLoader(
                mix(weights, batch=batch, epochs=None, samples=41), None, num_workers=workers)
            if state:
                data.load_state_dict(state)
            own = take(data, rng.randint(8, 19))
            for name, weight in weights.items():
                due = len(own) * weight / sum(weights.values())
                assert abs(sum(one.startswith(name) for one in own) - due) <= 0.05 * due + 3, own
            seen, state = seen + own, copy.deepcopy(data.state_dict())
        check_rounds(seen)


def test_a_changed_source_is_refused_within_an_epoch() -> None:
    data = mix({"web": 1, pack("grown", 5): 1}, batch=4, samples=8)
    take(data, 1)
    within = data.state_dict()
    take(data, 2)
    between, again = data.state_dict(), mix({"web": 1, pack("grown", 8): 1}, batch=4, samples=8)
    with raises("grown: the state is of a dataset with other samples"):
        again.load_state_dict(within)
    again.load_state_dict(between)
    assert len({one for one in take(again, 2) + take(again, 2) if "grown" in one}) == 8


def test_each_source_has_its_own_index() -> None:
    split, plain = pack("split", 9), pack("plain", 5)
    os.rename("split/index", "split/train.index")
    weights = {split: 9, plain: 5}
    with raises("index={'split': NAME}"):
        take(mix(weights, batch=2), 1)
    with raises("index={'plain': NAME}"):
        take(mix(weights, batch=2, index="train.index"), 1)
    with raises("index: splt is not one of the mixture's paths: split, plain"):
        mix(weights, index={"splt": "train.index"})
    data, again = (mix(weights, batch=2, index={pathlib.Path(split): "train.index"}, workers=n)
                   for n in (0, 1))
    seen = take(data, 3)
    again.load_state_dict(data.state_dict())
    assert sorted(seen + take(again, 9)) == [f"{name} {i}" for name in (plain, split)
                                             for i in range(weights[name])]


def test_states_of_release_0_4_go_on_in_their_order() -> None:
    """RELEASED has the orders that release 0.4 gave from this state."""
    weights, state = {"web": 0.7, "code": 0.3}, {"epoch": 2, "step": 1, "batch": 4, "seed": 3}
    dcp.save({"data": state}, checkpoint_id="of-0.4")
    for samples, order in RELEASED.items():
        options = {"batch": 4, "samples": samples, "tail": "drop"}
        direct, stateful, listed = (mix(weights, **options) for _ in range(3))
        direct.load_state_dict(state)
        dcp.load({"data": stateful}, checkpoint_id="of-0.4")
        wanted = {"data": listed.state_dict()}
        dcp.load(wanted, checkpoint_id="of-0.4")
        listed.load_state_dict(wanted["data"])
        for data in direct, stateful, listed:
            again = mix(weights, **options)
            first = take(data, 1)
            again.load_state_dict(data.state_dict())
            assert ", ".join(first + take(again, 9)) == order


def test_dcp_loads_a_dataset_that_has_not_begun() -> None:
    def make() -> dict[str, Any]:
        return {name: capstan.torch.IterableDataset(
            "web", transform=operator.attrgetter("number"), batch=5) for name in "ab"}

    mix({"web": 1})
    saved = make()
    next(iter(saved["a"]))
    for state in saved, {name: data.state_dict() for name, data in saved.items()}:
        dcp.save(state, checkpoint_id="two")
        loaded = make()
        dcp.load(loaded, checkpoint_id="two")
        assert [len(list(data)) for data in loaded.values()] == [5, 6]
