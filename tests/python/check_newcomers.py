# SPDX-License-Identifier: BSD-3-Clause
"""The manual's training loops, and habits that users bring from PyTorch and other loaders.
test_frameworks.sh has put the loops into files."""
from __future__ import annotations

import functools
import json
import os
import pydoc
import signal
import subprocess
import sys
from typing import Any, Iterator

import fsspec
import torch
from torch.utils.data import DataLoader

import capstan.fsspec
import capstan.torch
from capstan import _commits
from capstan.torch import ImageFolder, IterableDataset
from checks import command, gathered, on_ranks, raises, warns

IMAGES, SAMPLES, STEPS = "capstan:///images", 96, 8  # steps of an epoch


def number(sample: capstan.Sample) -> int:
    return sample.number


def run_lines(name: str, **names: Any) -> None:
    with open(f"{name}.py") as file:
        exec(file.read(), {"capstan": capstan, "fsspec": fsspec, "torch": torch, **names})


def rotate(rank: int, is_killed: bool) -> None:
    """Appends each step's samples to `rotated`. Killed: in the second save, before its commit."""
    def train(numbers: torch.Tensor) -> None:
        model(torch.ones(1)).backward()
        optimizer.step()
        optimizer.zero_grad()
        seen = sum(gathered(numbers.tolist()), [])
        if rank == 0:
            with open("rotated", "a") as file:
                print(json.dumps(seen), file=file)

    def die_in_second(*arguments: Any) -> int:
        commits.append(None)
        if len(commits) == 2:
            os.kill(os.getpid(), signal.SIGKILL)
        return commit(*arguments)

    if is_killed:  # the other rank may notice before it is killed too
        os.dup2(os.open("killed.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND), 2)
    commits: list[None] = []
    commit = _commits.Writing.commit
    if is_killed and rank == 0:
        _commits.Writing.commit = die_in_second  # type: ignore
    model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(1, 1))
    torch.nn.init.zeros_(model.module.bias)
    optimizer = torch.optim.SGD(model.parameters(), lr=1)
    run_lines("rotating_lines", model=model, optimizer=optimizer, decode=number, train=train,
              epochs=2, save_every=3)
    assert round(model.module.bias.item()) == -2 * STEPS


def test_a_job_is_killed_in_a_save_and_resumes_on_other_ranks() -> None:
    fs = fsspec.filesystem("capstan")
    on_ranks(2, functools.partial(rotate, is_killed=True), -signal.SIGKILL)
    assert fs.glob("/job/*") == ["/job/next", "/job/step-000000003"]
    on_ranks(3, functools.partial(rotate, is_killed=False))
    assert fs.glob("/job/*") == [f"/job/step-{step:09}" for step in (9, 12, 15)]
    with open("rotated") as file:
        seen = list(map(json.loads, file))
    assert len(seen) == 2 * STEPS + 3 and seen[3:6] == seen[6:9], seen
    del seen[3:6]
    for epoch in seen[:STEPS], seen[STEPS:]:
        assert sorted(sum(epoch, [])) == list(range(SAMPLES)), seen


def test_pictures_have_labels_and_classes() -> None:
    folder, data, seen = ImageFolder(root=IMAGES), IterableDataset(IMAGES), []
    assert data.classes == folder.classes != [] and data.class_to_idx == folder.class_to_idx
    assert not hasattr(capstan.torch.Mixture({IMAGES: 1}), "classes")
    with raises("path or root"):
        ImageFolder(IMAGES, root=IMAGES)
    run_lines("iterable_lines", transform=lambda picture: picture.mode,
              train=lambda modes, labels: seen.extend(zip(modes, labels.tolist())))
    assert len(seen) == SAMPLES and set(seen) <= {("RGB", label) for label in folder.targets}


def validate_on_second(rank: int) -> None:
    for workers in (0, 1) if rank == 1 else ():
        data = IterableDataset(IMAGES, transform=number, batch_size=40, tail="short", comm="self")
        seen = torch.cat(list(DataLoader(data, batch_size=None, num_workers=workers)))
        assert len(data) == 3 and sorted(seen.tolist()) == list(range(SAMPLES))


def test_one_rank_validates_alone() -> None:
    on_ranks(2, validate_on_second)


class Singles(torch.utils.data.IterableDataset):
    def __init__(self, data: IterableDataset):
        self.data = data

    def __iter__(self) -> Iterator[torch.Tensor]:
        return (sample for batch in self.data for sample in batch)


def test_batches_of_batches_are_a_warning() -> None:
    data = IterableDataset(IMAGES, transform=number, batch_size=48)
    with warns("give the DataLoader batch_size=None"):
        assert next(iter(DataLoader(data))).shape == (1, 48)
    # A warning would be an error here.
    assert next(iter(DataLoader(data, collate_fn=torch.cat, batch_size=2))).shape == (SAMPLES,)
    assert next(iter(DataLoader(Singles(data), batch_size=5))).shape == (5,)
    with raises("into a StatefulDataLoader"):
        data.load_state_dict({"_snapshot": {}})


def test_wrong_paths_say_what_is_wrong() -> None:
    os.mkdir("loose")
    command("mkdir", "/loose")
    for path, text in (("capstan:///imagse", "is no directory of the cluster"),
                       (f"{IMAGES}/shard-{{000000..000007}}.tar", "not a file or a pattern"),
                       (f"{IMAGES}/shard-000000.tar", "not a file or a pattern"),
                       (os.path.abspath("none"), "begin with capstan://"),
                       ("loose", "`capstan pack'"), ("capstan:///loose", "`capstan pack'")):
        with raises(text):
            ImageFolder(path)
    with fsspec.open("capstan:///plain.pt", "wb") as file:
        torch.save({"step": 1}, file)
    with raises("fsspec.open()"):
        capstan.torch.load_checkpoint("capstan:///plain.pt")
    with fsspec.open("capstan:///plain.pt") as file:
        assert torch.load(file) == {"step": 1}


def test_pydoc_has_the_reference() -> None:
    # In a new process: here the names have been imported already.
    text = pydoc.plain(subprocess.check_output([sys.executable, "-m", "pydoc", "capstan"],
                                               text=True))
    assert "class Dataset" in text and "save_checkpoint(path" in text, text
