# SPDX-License-Identifier: BSD-3-Clause
"""What benchmarks/weights runs: a model, and ranks that load it.

    weights.py make DIRECTORY MB       model.safetensors, and model.pt by torch.save()
    weights.py run WAY MODEL MB        under mpirun or torchrun; prints an object of JSON
    weights.py table ROWS [RATE SERVERS]   ROWS: an object a line; RATE: bytes a second
                                       of each link

Ways: mount, torch.load() on each rank; safetensors, its own load_file() on each rank;
broadcast, torch.load() on one rank, and each tensor to the others by MPI_Bcast; capstan,
capstan.torch.load_safetensors(); shards, the same in two tensor shards: half of the rows
or, in turn, of the columns of each matrix.

Two ways save a model whose rows are spread over the ranks, by torch.distributed.checkpoint
under torchrun: save, by Capstan's StorageWriter; save-mount, by PyTorch's own writer.

A rank is done when it has read each number of its tensors once, so memory that is
merely mapped is no advantage. The sums are compared between ranks, and by the script
between ways.
"""
import importlib
import json
import os
import struct
import sys
import time
from typing import Any

import numpy

WIDTH = 4096  # a layer: a square matrix and a bias, in bfloat16


def layers(megabytes):
    """Names and shapes."""
    for i in range(max(1, round(megabytes * 1e6 / (2 * WIDTH * (WIDTH + 1))))):
        yield f"layer.{i}.weight", (WIDTH, WIDTH)
        yield f"layer.{i}.bias", (WIDTH,)


def make(directory, megabytes):
    import torch

    os.makedirs(directory)
    header, at, tensors = {}, 0, {}
    for name, shape in layers(megabytes):
        size = 2 * WIDTH ** len(shape)
        header[name] = {"dtype": "BF16", "shape": shape, "data_offsets": [at, at + size]}
        at += size
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    random = numpy.random.default_rng(1).integers(0, 1 << 15, WIDTH * WIDTH, "i2")
    with open(directory + "/model.safetensors", "wb") as file:
        file.write(struct.pack("<Q", len(text)) + text)
        for i, (name, entry) in enumerate(header.items()):
            values = (random[:WIDTH ** len(entry["shape"])] + i).reshape(entry["shape"])
            tensors[name] = torch.from_numpy(values).view(torch.bfloat16)
            values.tofile(file)
    torch.save(tensors, directory + "/model.pt")
    print(f"{len(tensors)} tensors, {at} bytes")


def from_mount(path, _):
    import torch

    return torch.load(path)


def by_safetensors(path: str, _: Any) -> Any:
    import safetensors.torch

    return safetensors.torch.load_file(path)


def by_broadcast(path, comm):
    """The usual way: what there is, then one tensor after the other."""
    import torch
    from mpi4py import MPI

    tensors = torch.load(path) if comm.rank == 0 else {}
    shapes = comm.bcast({name: tuple(tensor.shape) for name, tensor in tensors.items()})
    for name, shape in shapes.items():
        if comm.rank > 0:
            tensors[name] = torch.empty(shape, dtype=torch.bfloat16)
        bits = tensors[name].view(torch.int16).numpy()
        comm.Bcast([bits, bits.nbytes, MPI.BYTE])
    return tensors


def from_capstan(path, _):
    import capstan.torch

    return capstan.torch.load_safetensors(path)


def in_shards(path: str, comm: Any) -> Any:
    import capstan.torch

    half = slice(comm.rank % 2 * WIDTH // 2, (comm.rank % 2 + 1) * WIDTH // 2)

    def shard(name: str, shape: tuple[int, ...]) -> Any:
        if len(shape) == 1:
            return ...
        return (slice(None), half) if int(name.split(".")[1]) % 2 else half

    return capstan.torch.load_safetensors(path, shard=shard)


WAYS = {"mount": from_mount, "safetensors": by_safetensors, "broadcast": by_broadcast,
        "capstan": from_capstan, "shards": in_shards}


class TorchRanks:
    """What is used here of an MPI communicator, for ranks of torchrun."""

    def __init__(self) -> None:
        import torch.distributed as dist

        dist.init_process_group("gloo")
        self.rank, self.size, self.Barrier = dist.get_rank(), dist.get_world_size(), dist.barrier
        self._dist = dist

    def allgather(self, value: Any) -> list[Any]:
        values = [None] * self.size
        self._dist.all_gather_object(values, value)
        return values

    def close(self) -> None:
        self._dist.destroy_process_group()


def memory():
    """Bytes of this rank, its part of what it shares."""
    with open("/proc/self/smaps_rollup", encoding="ascii") as file:
        return next(int(line.split()[1]) << 10 for line in file
                    if line.startswith("Pss:"))


def total(tensors):
    import torch

    return sum(int(tensor.view(torch.int16).numpy().sum(dtype="i8"))
               for tensor in tensors.values())


def save(way: str, path: str, megabytes: float, comm: Any) -> None:
    import torch
    import torch.distributed.checkpoint as dcp
    from torch.distributed.tensor import DeviceMesh, Shard, distribute_tensor

    from capstan.torch import StorageWriter

    mesh = DeviceMesh("cpu", list(range(comm.size)))
    state = {name: distribute_tensor(torch.rand(shape, dtype=torch.bfloat16), mesh, [Shard(0)],
                                     src_data_rank=None) for name, shape in layers(megabytes)}
    writer = StorageWriter(path) if way == "save" else dcp.FileSystemWriter(path)
    before, processor = memory(), time.process_time()
    comm.Barrier()
    begin = time.perf_counter()
    dcp.save(state, storage_writer=writer)
    seconds = max(comm.allgather(time.perf_counter() - begin))
    used = sum(comm.allgather(time.process_time() - processor))
    grown = sum(comm.allgather(memory() - before))
    size = sum(tensor.numel() * 2 for tensor in state.values())
    if comm.rank == 0:
        print(json.dumps({"way": way, "ranks": comm.size, "seconds": seconds, "processor": used,
                          "memory": grown, "load_seconds": seconds, "bytes": size,
                          "rank_bytes": size // comm.size}))


def run(way: str, path: str, megabytes: str) -> None:
    comm: Any = TorchRanks() if "TORCHELASTIC_RUN_ID" in os.environ else \
        importlib.import_module("mpi4py.MPI").COMM_WORLD
    # So that no way pays for imports.
    importlib.import_module("safetensors.torch" if way == "safetensors" else "capstan.torch")
    if way in WAYS:
        load(way, path, comm)
    else:
        save(way, path, float(megabytes), comm)
    if isinstance(comm, TorchRanks):
        comm.close()


def load(way, path, comm):
    before, processor = memory(), time.process_time()
    comm.Barrier()
    begin = time.perf_counter()
    tensors = WAYS[way](path, comm)
    loaded = time.perf_counter() - begin
    sums = total(tensors)
    comm.Barrier()
    seconds = time.perf_counter() - begin
    used = sum(comm.allgather(time.process_time() - processor))
    # All have theirs now, so what they share is counted once.
    grown = sum(comm.allgather(memory() - before))
    sums = comm.allgather(sums)
    # load_file() only maps the file.
    loaded = seconds if way == "safetensors" else max(comm.allgather(loaded))
    if comm.rank == 0:
        parts = 2 if way == "shards" else 1
        assert sums[parts:] == sums[:-parts], "ranks have different weights"
        size = sum(tensor.nelement() * 2 for tensor in tensors.values())
        # Each part has all biases.
        biases = {name: bias for name, bias in tensors.items() if bias.dim() == 1}
        print(json.dumps({
            "way": way, "ranks": comm.size, "seconds": seconds, "processor": used,
            "memory": grown, "load_seconds": loaded, "rank_bytes": size,
            "sum": sum(sums[:parts]) - (parts - 1) * total(biases),
            "bytes": parts * size - (parts - 1) * len(biases) * 2 * WIDTH}))


def table(path, rate=None, servers=None):
    with open(path, encoding="utf-8") as file:
        rows = [json.loads(line) for line in file]
    assert len({row["sum"] for row in rows if "sum" in row}) <= 1, "ways have different weights"
    ways = {row["way"]: [] for row in rows}
    for row in sorted(rows, key=lambda row: row["seconds"]):
        ways[row["way"]].append(row)
    print("way          GB left servers  times the model  seconds  processor s  "
          "memory GB" + ("  share of the links" if rate else ""))
    for rounds in ways.values():
        row, share = rounds[len(rounds) // 2], ""
        if rate:
            least = max(row["bytes"] / servers, row["rank_bytes"]) / rate
            share = f" {least / row['load_seconds']:>19.2f}"
        print(f"{row['way']:<12} {row['bytes_left'] / 1e9:>15.2f} "
              f"{row['bytes_left'] / row['bytes']:>16.2f} {row['seconds']:>8.2f} "
              f"{row['processor']:>12.2f} {row['memory'] / 1e9:>10.2f}{share}")


if __name__ == "__main__":
    if sys.argv[1] == "make":
        make(sys.argv[2], float(sys.argv[3]))
    elif sys.argv[1] == "run":
        run(*sys.argv[2:])
    else:
        table(sys.argv[2], *map(int, sys.argv[3:]))
