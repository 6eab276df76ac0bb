# SPDX-License-Identifier: BSD-3-Clause
"""Ranks learn together to tell noisy pictures of two kinds apart.

    python3 deb_train.py make DIR            # 600 pictures
    mpirun -n 4 python3 deb_train.py DATASET
"""
import sys

import numpy as np


def make(directory):
    random = np.random.default_rng(1)
    kinds = random.integers(0, 255, (2, 64))
    for i in range(600):
        picture = (kinds[i % 2] + random.normal(0, 60, 64)).clip(0, 255)
        with open(f"{directory}/{i:03d}.raw", "wb") as file:
            file.write(picture.astype(np.uint8).tobytes())
        with open(f"{directory}/{i:03d}.cls", "w") as file:
            file.write(str(i % 2))


def train(dataset):
    from mpi4py import MPI
    import capstan

    world = MPI.COMM_WORLD
    weights = np.zeros(65)
    for batch in capstan.Dataset(dataset, batch=100, epochs=10):
        fields = [sample.fields() for sample in batch]
        pictures = np.array([np.frombuffer(f["raw"], np.uint8) for f in fields])
        pictures = np.column_stack((pictures / 128 - 1, np.ones(len(fields))))
        kinds = np.array([int(bytes(f["cls"])) for f in fields])
        guesses = 1 / (1 + np.exp(-pictures @ weights))
        step = world.allreduce(pictures.T @ (kinds - guesses))
        weights += step / 100
        right = world.allreduce(int(sum((guesses > 0.5) == kinds)))
    if world.rank == 0:
        print(f"{right} of the last 100 pictures told right")
    assert right >= 95


if sys.argv[1] == "make":
    make(sys.argv[2])
else:
    train(sys.argv[1])
