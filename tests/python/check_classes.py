# SPDX-License-Identifier: BSD-3-Clause
"""Capstan's classes when programs subclass, wrap, join and split them as they do PyTorch's."""
from __future__ import annotations

import importlib.util
import itertools
import os
import random
import shutil
from typing import Any

import accelerate
import numpy
import torch
from PIL import Image
from torch.utils.data import ConcatDataset, DataLoader, Subset

import capstan.torch
from capstan.torch import ImageFolder, IterableDataset
from check_epochs import pack
from checks import command, gathered, on_ranks, raises

# In the order of torchvision: by class, then by directory, then by file.
NAMES = ["car/1 (2).png", "car/1.5.png", "car/1.png", "car/1_2.png", "car/z.png", "car/a/1.png",
         "car/a b/1.png", "car/a/b/1.png", "car mirror/1.png", "car-2/1.png", "cat/1.png"]
LABELS = [0] * 8 + [1, 2, 3]
WIDTH = {"transform": lambda picture: picture.width - 1}


def make_pictures() -> str:
    """Picture i is i + 1 wide."""
    if not os.path.exists("cars"):
        for i, name in enumerate(NAMES):
            os.makedirs(os.path.dirname(f"cars/{name}"), exist_ok=True)
            Image.new("RGB", (i + 1, 1)).save(f"cars/{name}")
        command("pack", "--select", "pictures", "cars", "packed-cars")
    return "packed-cars"


def loaded(data: Any) -> list[Any]:
    return sum(DataLoader(data, batch_size=4, collate_fn=list), [])


def test_pictures_are_in_torchvision_s_order() -> None:
    packed = make_pictures()
    if importlib.util.find_spec("torchvision"):  # `tests/run pip` has it
        from torchvision import datasets

        assert loaded(datasets.ImageFolder("cars", **WIDTH)) == loaded(ImageFolder(packed, **WIDTH))
    shutil.copytree("cars", "indexed-cars")
    command("index", "--format", "raw", "indexed-cars")
    for path in packed, "indexed-cars":
        assert loaded(ImageFolder(path, **WIDTH)) == list(enumerate(LABELS))


class Coarse(ImageFolder):
    def __getitem__(self, number: int) -> Any:
        picture, label = super().__getitem__(number)
        return picture, label // 2


class Twice(ImageFolder):
    def __len__(self) -> int:
        return 2 * super().__len__()

    def __getitem__(self, number: int) -> Any:
        return self.__getitems__([number // 2])[0]


class Decorated(Twice):
    @torch.no_grad()
    def __getitem__(self, number: int) -> Any:
        return next(self.__getitems__([half])[0] for half in [number // 2])


class Both(Coarse):
    def __getitems__(self, numbers: Any) -> list[Any]:
        return [(picture, label // 2) for picture, label in super().__getitems__(numbers)]


class ByPath(ImageFolder):
    def __getitem__(self, number: int) -> Any:
        path, label = self.samples[number]
        return self.loader(path).width - 1, label // 2


class Wrapper:
    def __init__(self, data: Any):
        self.data = data

    def __getattr__(self, name: str) -> Any:
        return getattr(self.data, name)

    def __len__(self) -> int:
        return len(self.data)

    def __getitem__(self, number: int) -> Any:
        return self.data[number][0], self.data[number][1] // 2


def test_a_data_loader_gives_the_items_of_subclasses_and_wrappers() -> None:
    path, coarse = make_pictures(), [(i, label // 2) for i, label in enumerate(LABELS)]
    plain = ImageFolder(path, **WIDTH)
    for data in *(kind(path, **WIDTH) for kind in (Coarse, Both, ByPath)), Wrapper(plain):
        assert loaded(data) == [data[i] for i in range(len(data))] == coarse, data
        assert loaded(Subset(data, [9, -1, 0])) == [coarse[9], coarse[-1], coarse[0]]
        assert loaded(ConcatDataset([data, plain])) == coarse + loaded(plain)
    assert loaded(Twice(path, **WIDTH))[::2] == loaded(plain)
    assert loaded(Decorated(path, **WIDTH))[::2] == loaded(plain)
    reads = plain._samples.reads
    loaded(Subset(plain, range(8)))
    assert plain._samples.reads == reads + 2  # a batch is read together


def test_items_follow_the_list_of_samples() -> None:
    data = ImageFolder(make_pictures(), **WIDTH)
    data.samples = [(path, 7) for path, label in reversed(data.samples) if label > 0]
    data.samples[0], data.classes = (data.samples[0][0], 5), ["all"]
    assert loaded(data) == [(10, 5), (9, 7), (8, 7)]
    with raises("find_classes() would not be called"):
        type("Few", (ImageFolder,), {"find_classes": None})


def random_states() -> Any:
    return torch.get_rng_state().tolist(), random.getstate(), str(numpy.random.get_state())


def test_the_program_s_random_numbers_are_left_alone() -> None:
    def draw(_: Any) -> Any:
        return torch.rand(1).item(), random.random(), numpy.random.rand()

    path, before = pack("draws", 8), random_states()
    for workers in 0, 1:
        list(IterableDataset(path, len, batch=2, workers=workers))
        list(capstan.torch.Mixture({path: 1}, len, batch=2, workers=workers))
    data, again = (IterableDataset(path, draw, batch=2, workers=workers) for workers in (1, 2))
    whole = list(data) + list(itertools.islice(data, 1))
    again.load_state_dict(data.state_dict())
    assert list(again) == list(data)[1:] and len(set(numpy.ravel(whole))) == 15
    assert random_states() == before


def validate_prepared(_: int) -> None:
    for batch_size, tail, workers in (4, "short", 0), (3, "short", 2), (4, "drop", 0):
        data = IterableDataset("odd", transform=lambda sample: (sample.number, sample.is_padding),
                               batch_size=batch_size, tail=tail)
        loader = accelerate.Accelerator(cpu=True).prepare(
            DataLoader(data, batch_size=None, num_workers=workers))
        batches = [numbers[~is_padding].tolist() for numbers, is_padding in loader]
        seen = sum(sum(gathered(batches), []), [])
        assert len(batches) == len(loader) == len(data)
        assert len(seen) == len(set(seen)) == (12 if tail == "drop" else 19), (tail, seen)


def test_accelerate_keeps_the_tail() -> None:
    pack("odd", 19)
    on_ranks(3, validate_prepared)
