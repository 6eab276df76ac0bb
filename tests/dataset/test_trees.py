# SPDX-License-Identifier: BSD-3-Clause
"""Random image folders, packed or indexed, against a plain reading of the tree.

    test_trees.py DIRECTORY CAPSTAN FIRST-SEED COUNT
"""
from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys

import capstan

EXTENSIONS = ["jpg", "JPEG", "png", "pgm", "webp"]
CLASSES = ["ant", "Bee", "cat", "cat-2", "cat.old", "n01440764", "große Möwe", "10", "9",
           "12:30", "train", os.fsdecode(b"caf\xe9"), "x" * 120]
STEMS = ["{i}", "img_{i:04}", "shot 2024-01-05 at 10.15.{i:02}", "a_jpg.rf.{i:x}c{i}",
         "dog.{i}", "v1.5_{i}", "20240105T10:15:{i:02}", "naïve [{i}]", "n" * 110 + "{i}",
         "deep/er/{i}", "same.take{i}"]
STRAYS_ON_TOP = ["LICENSE.txt", "README", "README.md", "labels.csv", ".DS_Store",
                 ".ipynb_checkpoints/a-checkpoint.png", "__MACOSX/cat/._1.jpg"]
STRAYS_IN_CLASS = ["notes.txt", "Thumbs.db", "_annotations.json"]


def write(path: str, data: bytes) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "wb") as file:
        file.write(data)


def draw_tree(rng: random.Random, top: str, count: int) -> None:
    classes = rng.sample(CLASSES, rng.randint(1, 5))
    for name in classes:
        os.makedirs(f"{top}/{name}")
    stems = rng.sample(STEMS, rng.randint(1, 3))
    for i in range(count):
        size = rng.choice([1, 511, 512, 513, rng.randint(1, 20000)])
        write(f"{top}/{rng.choice(classes)}/{rng.choice(stems).format(i=i)}."
              f"{rng.choice(EXTENSIONS)}", rng.randbytes(size))
    for name in rng.sample(STRAYS_ON_TOP, rng.choice([0, 0, 1, 3])):
        write(f"{top}/{name}", b"stray")
    for name in classes:
        if rng.random() < 0.2:
            write(f"{top}/{name}/{rng.choice(STRAYS_IN_CLASS)}", b"stray")


def read_tree(top: str) -> tuple[list[str], dict[str, tuple[int, bytes]]]:
    """The classes, and {name: (label, bytes)} of the pictures in them."""
    classes = sorted((entry.name for entry in os.scandir(top)
                      if entry.is_dir() and entry.name[0] not in "._"), key=os.fsencode)
    pictures = {}
    for label, name in enumerate(classes):
        for directory, _, files in os.walk(f"{top}/{name}"):
            for path in (f"{directory}/{file}" for file in files):
                if path.rsplit(".")[-1] in EXTENSIONS:
                    with open(path, "rb") as file:
                        pictures[path[len(top) + 1:]] = label, file.read()
    return classes, pictures


def load(path: str, rng: random.Random) -> tuple[list[str], list[capstan.Sample]]:
    """By MPI, or as a worker of PyTorch does."""
    with capstan.Dataset(path, batch=rng.randint(1, 40), tail="short",
                         _part=rng.choice([None, (0, 1, 0, 1)])) as data:
        return data.classes, [sample for batch in data for sample in batch]


def member_of(name: str) -> tuple[str, str]:
    """Key and field: the key has no dots."""
    directory, base = os.path.split(name)
    stem, extension = base.rsplit(".", 1)
    return f"{directory}/{stem.replace('.', '_')}", extension.lower()


def check(seed: int, work: str, program: str) -> None:
    rng = random.Random(seed)
    top = work + "/photos"
    draw_tree(rng, top, seed % 12 + 1 if seed % 3 else rng.randint(13, 70))
    classes, pictures = read_tree(top)

    def run(*words: str) -> None:
        done = subprocess.run([program, *words], cwd=work, capture_output=True)
        assert done.returncode == 0, done

    def check_packed(source: str, prefix: str) -> None:
        run("pack", *rng.choice([[], ["--shards", str(rng.randint(1, 20))],
                                 ["--shard-size", str(rng.randint(1, 50000))]]), source, "out")
        found, samples = load(work + "/out", rng)
        assert found == classes, found
        assert not any(sample.is_file for sample in samples)
        assert sorted((sample.key, field, sample.label, bytes(data)) for sample in samples
                      for field, data in sample.fields().items()) == \
            sorted((*member_of(prefix + name), *what) for name, what in pictures.items())
        assert len(samples) == len(pictures)
        shutil.rmtree(work + "/out")

    check_packed(rng.choice(["photos", "./photos/", top]), "")

    # A list shows where the classes are if it has two.
    if len({label for label, _ in pictures.values()}) > 1:
        start = rng.choice(["photos", "./photos", top])
        with open(work + "/list", "wb") as file:
            subprocess.run(["find", start, "-type", "f"], cwd=work, stdout=file, check=True)
        check_packed("list", start.lstrip("./") + "/")

    run("index", "--format", "raw", "photos")
    found, samples = load(top, rng)
    assert found == classes, found
    assert {sample.name: (sample.label, bytes(sample)) for sample in samples} == pictures


def main(directory: str, program: str, first: str, count: str) -> None:
    for seed in range(int(first), int(first) + int(count)):
        print("seed", seed, flush=True)
        check(seed, f"{directory}/{seed}", program)
        shutil.rmtree(f"{directory}/{seed}")


main(*sys.argv[1:])
