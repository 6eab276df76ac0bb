#!/usr/bin/env python3
# SPDX-License-Identifier: BSD-3-Clause
"""Trains on a directory of HDF5 files with one volume each, as CosmoFlow does.

    mpirun -n 2 python3 volumes.py make capstan:/universes
    mpirun -n 2 python3 volumes.py train capstan:/universes

`make` writes synthetic volumes. `train` fits a small 3D network to their parameters: each rank
opens and reads its own samples, and the ranks average their gradients by MPI. It needs an h5py
that was built for MPI, mpi4py and PyTorch. A directory on a mount works too.
"""
import os
import subprocess
import sys

import h5py
import numpy
import torch
from mpi4py import MPI

WORLD = MPI.COMM_WORLD
SAMPLES, EDGE, CHANNELS = 128, 16, 4
EPOCHS, BATCH = 5, 8


def make(directory: str) -> None:
    """Write volumes whose densities follow from their parameters."""
    os.makedirs(directory, exist_ok=True)  # in an MPI program, this takes capstan: paths too
    for number in range(WORLD.rank, SAMPLES, WORLD.size):
        draw = numpy.random.default_rng(number)
        parameters = draw.uniform(-1, 1, CHANNELS).astype("f4")
        counts = draw.poisson(numpy.exp(2 + parameters), (EDGE, EDGE, EDGE, CHANNELS))
        with h5py.File(f"{directory}/{number}.h5", "w", driver="mpio", comm=MPI.COMM_SELF) as file:
            file["full"] = counts.astype("i2")
            file["unitPar"] = parameters


class Universes(torch.utils.data.Dataset):
    def __init__(self, directory: str) -> None:
        self.paths = WORLD.bcast(list_files(directory) if WORLD.rank == 0 else None)

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, index: int) -> tuple[torch.Tensor, torch.Tensor]:
        with h5py.File(self.paths[index], "r", driver="mpio", comm=MPI.COMM_SELF) as file:
            counts, parameters = file["full"][:], file["unitPar"][:]
        volume = numpy.log1p(counts.astype("f4")).transpose(3, 0, 1, 2) - 2
        return torch.from_numpy(volume), torch.from_numpy(parameters)


def list_files(directory: str) -> list[str]:
    if directory.startswith("capstan:"):
        names = subprocess.check_output(["capstan", "ls", directory], text=True).splitlines()
    else:
        names = os.listdir(directory)
    return sorted(f"{directory}/{name}" for name in names if name.endswith(".h5"))


def train(directory: str) -> None:
    torch.manual_seed(0)  # all ranks begin with the same weights
    torch.set_num_threads(1)
    model = torch.nn.Sequential(
        torch.nn.Conv3d(CHANNELS, 16, 2, stride=2), torch.nn.LeakyReLU(0.3),
        torch.nn.AdaptiveAvgPool3d(1), torch.nn.Flatten(), torch.nn.Linear(16, CHANNELS))
    optimizer = torch.optim.Adam(model.parameters(), 0.01)
    data = Universes(directory)
    sampler = torch.utils.data.DistributedSampler(data, WORLD.size, WORLD.rank)
    loader = torch.utils.data.DataLoader(data, BATCH, sampler=sampler)
    for epoch in range(EPOCHS):
        sampler.set_epoch(epoch)
        total = 0.0
        for volumes, parameters in loader:
            optimizer.zero_grad()
            loss = torch.nn.functional.mse_loss(model(volumes), parameters)
            (loss / WORLD.size).backward()
            for weights in model.parameters():
                WORLD.Allreduce(MPI.IN_PLACE, weights.grad.numpy())
            optimizer.step()
            total += loss.item() / len(loader) / WORLD.size
        total = WORLD.allreduce(total)
        if WORLD.rank == 0:
            print(f"epoch {epoch}: {len(data)} samples, loss {total:.4f}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[1] not in ("make", "train"):
        sys.exit("usage: volumes.py make|train DIRECTORY")
    (make if sys.argv[1] == "make" else train)(sys.argv[2])
