# SPDX-License-Identifier: BSD-3-Clause
"""Datasets: tails, groups, peeks, states, Accelerate, mixtures. capstan:///images has 96
samples."""
from __future__ import annotations

import collections
import copy
import itertools
import operator
import os
import shutil
from typing import Any

import accelerate
import torch.distributed.checkpoint as dcp
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch
from checks import command, gathered, on_ranks, raises, variables, without

IMAGES = "capstan:///images"


def make(path: str = IMAGES, **options: Any) -> Any:
    return capstan.torch.IterableDataset(path, transform=operator.attrgetter("number"),
                                         **{"batch_size": 8, **options})


def order(epoch: int) -> list[int]:
    with capstan.Dataset(IMAGES, batch=96, epoch=epoch, _part=(0, 1)) as data:
        return [sample.number for sample in next(data)]


def flat(batches: Any, count: int | None = None) -> list[int]:
    return [int(number) for batch in itertools.islice(batches, count) for number in batch]


def pack(name: str, count: int, text: str = "") -> str:
    shutil.rmtree("texts", ignore_errors=True)
    shutil.rmtree(name, ignore_errors=True)
    os.mkdir("texts")
    for i in range(count):
        with open(f"texts/{i:03}.txt", "w") as file:
            file.write(f"{text}{i}")
    command("pack", "texts", name)
    return name


def test_a_tail_is_kept() -> None:
    for read in lambda **tail: flat(make(batch_size=40, **tail)), lambda **tail: [
            sample for batch in capstan.Dataset(IMAGES, batch=40, **tail) for sample in batch]:
        assert len(read(tail="drop")) == 80 and len(read()) == len(read(tail="short")) == 96


def test_batch_size_is_a_rank_s_in_groups() -> None:
    for rank in range(4):
        with variables(RANK=rank, WORLD_SIZE=4):
            expected = order(0)[rank // 2 * 4:][:4]
            assert flat(make(batch_size=4, group=2), 1) == expected
            with capstan.Dataset(IMAGES, batch_size=4, group=2) as data:
                assert [sample.number for sample in next(data)] == expected


def test_a_peek_leaves_the_epoch_alone() -> None:
    for own, workers in (0, 0), (1, 0), (0, 1):
        data, seen = make(workers=own), []
        loader = DataLoader(data, batch_size=None, num_workers=workers)
        for step, batch in enumerate(loader, 1):
            seen += batch.tolist()
            if step in (3, 12):
                next(iter(loader))
                state = {} if workers else data.state_dict()
                assert workers or (state["epoch"], state["step"]) == divmod(step, 12), state
        assert seen == order(0) and flat(loader) == order(1), (own, workers)


def test_a_state_of_other_data_is_refused() -> None:
    def stateful() -> Any:
        return StatefulDataLoader(make("set"), batch_size=None, num_workers=2)

    data, workers = make(pack("set", 32)), stateful()
    flat(data, 2)
    flat(workers, 1)
    within, of_workers = data.state_dict(), copy.deepcopy(workers.state_dict())
    flat(data)
    between = data.state_dict()
    with raises("another shuffle"):
        make("set", shuffle="none").load_state_dict(within)
    shutil.copytree("set", "copy")
    make("copy").load_state_dict(within)
    capstan.Dataset("copy", batch=8).load_state_dict(within)
    for count, text, why in (32, "other", "other samples"), (40, "", "32 samples"):
        opened = capstan.Dataset(pack("set", 32), batch=8)
        next(opened)
        pack("set", count, text)
        with raises(why):
            opened.load_state_dict(opened.state_dict())
        for again in make("set"), capstan.Dataset("set", batch=8):
            with raises(why):
                again.load_state_dict(within)
            again.load_state_dict(between)
            again.load_state_dict({key: within[key] for key in ("epoch", "step", "batch", "seed")})
    with raises("32 samples"):
        workers = stateful()
        workers.load_state_dict(of_workers)
        flat(workers)
    assert sorted(flat(make("set", epoch=within["epoch"]))) == list(range(40))
    assert sorted(flat(data)) == list(range(40))  # one that was open has the new samples
    data.load_state_dict({**between, "epoch": 2})
    with raises("would repeat samples"):
        data.set_epoch(0)


def test_dcp_loads_states_with_and_without_the_identity() -> None:
    data = make(pack("set", 32))
    flat(data, 1)
    state = data.state_dict()
    data.load_state_dict(state)
    rest = flat(data)
    assert len(rest) == 24
    dcp.save({"data": state}, checkpoint_id="new")
    dcp.save({"data": {key: state[key] for key in ("epoch", "step", "batch", "seed")}},
             checkpoint_id="of-0.3")
    for name in "new", "of-0.3":
        data, fresh = make("set"), make("set")
        flat(data, 2)
        dcp.load({"data": data}, checkpoint_id=name)
        assert flat(data) == rest
        wanted = {"data": fresh.state_dict()}
        dcp.load(wanted, checkpoint_id=name)
        fresh.load_state_dict(wanted["data"])
        assert flat(fresh) == rest
    with raises("32 samples"):
        dcp.load({"data": make(pack("set", 40))}, checkpoint_id="new")


def of_all(batches: Any, count: int | None = None) -> list[int]:
    own = [flat([batch]) for batch in itertools.islice(batches, count)]
    return flat(itertools.chain(*zip(*gathered(own))))


def resume_prepared(rank: int) -> None:
    prepare, size = accelerate.Accelerator(cpu=True).prepare, len(gathered(None))
    data, states = make(epoch=2), []
    loader = prepare(DataLoader(data, batch_size=None))
    for _ in loader:
        states += [data.state_dict()] if rank == 0 else []
    states = gathered(states)[0]
    if rank > 0:
        with raises("first rank alone"):
            data.state_dict()
    assert of_all(DataLoader(data, batch_size=None)) == order(3)
    for steps in 1, len(states) - 1, len(states):
        data = make()
        loader = prepare(DataLoader(data, batch_size=None, num_workers=steps == 1))
        data.load_state_dict(states[steps - 1])
        assert steps == len(states) or of_all(loader) == order(2)[8 * size * steps:], steps
        assert of_all(loader) == order(3)
    data.set_epoch(7)
    assert of_all(loader) == order(7)
    loader.set_epoch(1)
    assert of_all(loader) == order(1) and of_all(loader) == order(2)
    with without(accelerate.data_loader, "IterableDatasetShard"), raises("out of prepare()"):
        flat(loader)


def resume_prepared_within_a_step(_: int) -> None:
    data = make()
    loader = accelerate.Accelerator(cpu=True).prepare(DataLoader(data, batch_size=None))
    data.load_state_dict({"epoch": 0, "step": 3, "batch": 6, "seed": 0})
    assert of_all(loader) == order(0)[18:]


def resume_prepared_stateful(_: int) -> None:
    prepare = accelerate.Accelerator(cpu=True, dataloader_config=accelerate.DataLoaderConfiguration(
        use_stateful_dataloader=True)).prepare
    first, second = (prepare(DataLoader(make(), batch_size=None)) for _ in range(2))
    assert of_all(first) == order(0)
    taken = of_all(first, 2)
    second.load_state_dict(gathered(first.state_dict())[0])
    assert taken + of_all(second) == order(1) and of_all(second) == order(2)


def test_accelerate_resumes() -> None:
    for size in 1, 2:
        on_ranks(size, resume_prepared)
        on_ranks(size, resume_prepared_within_a_step)
        on_ranks(size, resume_prepared_stateful)


def test_a_mixture_resumes_on_other_ranks() -> None:
    weights = {IMAGES: 1, pack("small", 7): 0.5, pack("large", 50): 0.5}

    def mix(weights: Any = weights, **options: Any) -> Any:
        return capstan.torch.Mixture(
            weights, transform=operator.attrgetter("source", "number", "is_padding"),
            collate_fn=list, **{"batch": 12, "samples": 48, "epochs": 4, "seed": 3, **options})

    def steps(size: int, state: Any = None, **options: Any) -> list[Any]:
        shares = []
        for rank in range(size):
            with variables(RANK=rank, WORLD_SIZE=size):
                data = mix(**options)
                state and data.load_state_dict(state)
                shares.append([list(map(tuple, items)) for items in data])
        return [sum(step, []) for step in zip(*shares)]

    whole = steps(1)
    assert len(whole) == len(mix()) == 16 and whole != steps(1, seed=4)
    for step in whole:
        assert collections.Counter(source for source, _, _ in step) == {0: 6, 1: 3, 2: 3}
    for source, count in enumerate((96, 7, 50)):
        numbers = [number for step in whole for own, number, _ in step if own == source]
        rounds = [numbers[i:i + count] for i in range(0, len(numbers), count)]
        assert all(len(set(one)) == len(one) for one in rounds) and rounds[0] != sorted(rounds[0])
    data = mix()
    list(itertools.islice(data, 5))
    state = data.state_dict()
    assert steps(3, state) == steps(1, state, workers=2) == whole[5:]
    assert sum(steps(1, state, batch=4), []) == sum(whole[5:], [])
    for shared, alone in zip(steps(2, state, batch=4), steps(1, state, batch=4), strict=True):
        assert sorted(shared) == sorted(alone)
    tail = steps(5, samples=50, epochs=1, tail="short")[-1]
    assert [is_padding for _, _, is_padding in tail] == [False] * 2 + [True] * 3
    with raises("other weights"):  # release 0.4 has not recorded the sources
        mix({**weights, IMAGES: 2}).load_state_dict({**state, "sources": ""})
    with raises("larger samples="):
        len(mix({**weights, "small": 1e-6}))
    with raises("negative"):
        mix({IMAGES: -1})
    with raises("no option plan"):
        mix(plan=2)


def test_an_image_folder_takes_labels_from_cls() -> None:
    os.mkdir("labelled")
    for i in range(3):
        with open(f"labelled/{i}.bmp", "wb") as file:  # its label lies far behind the header
            file.write(b"P5 64 64 255\n" + bytes(4096))
        with open(f"labelled/{i}.cls", "w") as text:
            text.write(str(7 - i))
    command("pack", "labelled", "capstan:///labelled")
    data = capstan.torch.ImageFolder("capstan:///labelled")
    assert [label for _, label in data] == data.targets == [7, 6, 5]


def test_an_image_folder_has_targets() -> None:
    shutil.copytree("images", "tree")
    with open("tree/class3/0003.cls", "w") as file:  # in front of its picture
        file.write("3" * 5000)
    shutil.move("tree/class4/0004.pgm", f"tree/class4/{'long' * 60}.PGM")
    command("pack", "tree", "capstan:///tree")
    command("index", "--format", "raw", "images")
    for path, tree in ("capstan:///tree", "tree"), ("images", "images"):
        data = capstan.torch.ImageFolder(path)
        assert data.targets == [label for _, label in data] and data.imgs is data.samples
        assert data.samples == [(f"{path}/class{i}/{name}", i) for i in range(10)
                                for name in sorted(os.listdir(f"{tree}/class{i}"))
                                if not name.endswith("cls")]
