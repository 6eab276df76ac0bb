# SPDX-License-Identifier: BSD-3-Clause
"""What training programs do with files, for the script `training_jobs`.

    training_jobs.py write DIRECTORY TURN    on one host; turn 0 also makes the inputs
    training_jobs.py read DIRECTORY TURN     then on another

Prints each job's seconds, and the bytes on the link over those that it uses. What is read is
compared, by samples.
"""
import io
import multiprocessing
import os
import random
import sys
import tarfile
import time
from typing import Callable

import numpy
import pyarrow.dataset  # or read_table() imports it, in the time of its job
import pyarrow.parquet
import safetensors.torch
import torch

import busy

MIB = 1 << 20
SHRINK = int(os.environ.get("SHRINK", 1))
WORKERS = 2
VOLUMES, VOLUME = 6, 40_000_000 // SHRINK
SHARDS, RECORDS, RECORD = 4, 400 // SHRINK, 115_000
TOKEN_BLOCKS, BATCHES, BATCH, WINDOW = 8, 20 // SHRINK, 12, 1025
SEEKS = 500 // SHRINK
LAYERS, LAYER = 64 // SHRINK, 8 * MIB
COLUMNS, ROWS, WANTED = 32, 500_000 // SHRINK, (3, 4, 17, 30)
NOISE = numpy.frombuffer(
    bytearray(numpy.random.default_rng(1).bytes(max(64 // SHRINK, 10) * MIB)), "u1")


def noise(number: int, size: int) -> numpy.ndarray:
    return NOISE[number * 1024:][:size]


def check(got: object, number: int, size: int) -> int:
    data = numpy.frombuffer(got, "u1")
    assert data.size == size and (data[::4093] == noise(number, size)[::4093]).all(), "wrong bytes"
    return size


def model(layers: int) -> dict[str, torch.Tensor]:
    return {f"{i}.{name}": torch.from_numpy(noise(i, size).view("f4").copy())
            for i in range(layers) for name, size in (("weight", LAYER), ("bias", 4096))}


def check_model(state: dict[str, torch.Tensor], layers: int) -> int:
    return sum(check(state[f"{i}.{name}"].numpy(), i, size)
               for i in range(layers) for name, size in (("weight", LAYER), ("bias", 4096)))


def link_bytes() -> int:
    with open("/proc/net/dev") as file:
        counts = next(line for line in file if "eth0:" in line).split(":")[1].split()
    return int(counts[0]) + int(counts[8])


def timed(name: str, job: Callable[[], int]) -> None:
    """job() returns the bytes that it has used."""
    drop_pages()
    pids = os.environ.get("BUSY_PIDS", "")
    before, lost_ms, start = link_bytes(), busy.lost_ms(pids), time.monotonic()
    used = job()
    print(f"{name} {time.monotonic() - start:.5f}")
    if pids:
        print(f"{name}:lost-ms {busy.lost_ms(pids) - lost_ms:.1f}")
    print(f"{name}:moved/used {(link_bytes() - before) / used:.3f}", flush=True)


def drop_pages() -> None:
    for name in os.listdir(place):
        with open(f"{place}/{name}", "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def make_inputs() -> None:
    os.mkdir(place)
    for i in range(VOLUMES):
        numpy.savez(f"{place}/{i}.npz", x=noise(i, VOLUME), y=[i])
    for i in range(SHARDS):
        with open(f"{place}/{i}.tar", "wb", MIB) as file, \
                tarfile.open(fileobj=file, mode="w") as tar:
            for number in range(i * RECORDS, (i + 1) * RECORDS):
                member = tarfile.TarInfo(f"{number}.jpg")
                member.size = RECORD
                tar.addfile(member, io.BytesIO(noise(number, RECORD)))
    with open(f"{place}/tokens.bin", "wb") as file:
        for _ in range(TOKEN_BLOCKS):
            file.write(NOISE)
    safetensors.torch.save_file(model(LAYERS // 2), f"{place}/model.safetensors")
    table = pyarrow.table({f"c{i}": noise(i, 8 * ROWS).view("i8") for i in range(COLUMNS)})
    pyarrow.parquet.write_table(table, f"{place}/table.parquet", row_group_size=ROWS // 20,
                                use_dictionary=False, compression="none")


def volume(i: int) -> int:
    """One large sample in each file, as for a 3D U-Net."""
    with numpy.load(f"{place}/{i}.npz") as file:
        return check(file["x"], i, VOLUME)


def shard_by_blocks(i: int) -> int:
    """The calls of TensorFlow's reader of TFRecords."""
    at = 0
    with open(f"{place}/{i}.tar", "rb", 0) as file:
        while block := os.pread(file.fileno(), 256 << 10, at):
            at += len(block)
    assert at > RECORDS * RECORD, "too short"
    return at


def shard_by_tarfile(i: int) -> int:
    """WebDataset's way: Python's own buffer, whose size is the file system's choice."""
    with open(f"{place}/{i}.tar", "rb") as file, tarfile.open(fileobj=file, mode="r|") as tar:
        return sum(check(tar.extractfile(member).read(), int(member.name[:-4]), RECORD)
                   for member in tar)


def windows() -> int:
    """nanoGPT's way: random windows of a file of tokens, which is mapped anew for each batch."""
    draw, block = random.Random(1), NOISE.view("u2")
    for _ in range(BATCHES):
        tokens = numpy.memmap(f"{place}/tokens.bin", "u2", "r")
        for _ in range(BATCH):
            at = draw.randrange(block.size - WINDOW)
            got = tokens[draw.randrange(TOKEN_BLOCKS) * block.size + at:][:WINDOW]
            assert (got == block[at:at + WINDOW]).all(), "wrong bytes"
    return BATCHES * BATCH * WINDOW * 2


def records() -> int:
    """Records at known offsets, by seek() and read() of an ordinary Python file."""
    draw = random.Random(2)
    with open(f"{place}/tokens.bin", "rb") as file:
        for number in draw.sample(range(NOISE.size // 1024 - 2), SEEKS):
            file.seek(draw.randrange(TOKEN_BLOCKS) * NOISE.size + number * 1024)
            check(file.read(2048), number, 2048)
    return SEEKS * 2048


def weights(into: dict[str, torch.Tensor]) -> int:
    for name, tensor in safetensors.torch.load_file(f"{place}/model.safetensors").items():
        into[name].copy_(tensor)
    return check_model(into, LAYERS // 2)


def columns() -> int:
    table = pyarrow.parquet.read_table(f"{place}/table.parquet", columns=[f"c{i}" for i in WANTED])
    return sum(check(table[f"c{i}"].to_numpy(), i, 8 * ROWS) for i in WANTED)


def write() -> None:
    def save() -> int:
        with open(f"{place}/{turn}.pt", "wb") as file:
            torch.save(state, file)
            file.flush()
            os.fsync(file.fileno())
        return LAYERS * LAYER

    if turn == "0":
        make_inputs()
    state = model(LAYERS)
    timed("torch.save", save)


def read() -> None:
    with multiprocessing.get_context("fork").Pool(WORKERS) as pool:
        for name, job, count in (("npz", volume, VOLUMES),
                                 ("shards-256k", shard_by_blocks, SHARDS),
                                 ("shards-tarfile", shard_by_tarfile, SHARDS)):
            timed(name, lambda: sum(pool.map(job, range(count), 1)))
    timed("memmap", windows)
    timed("seek-read", records)
    into = {name: tensor.zero_() for name, tensor in model(LAYERS // 2).items()}
    timed("safetensors", lambda: weights(into))
    timed("parquet", columns)
    timed("torch.load", lambda: check_model(torch.load(f"{place}/{turn}.pt"), LAYERS))


if __name__ == "__main__":
    what, place, turn = sys.argv[1:]
    torch.save(model(1), first := io.BytesIO())  # The first calls import modules.
    torch.load(io.BytesIO(first.getvalue()))
    {"write": write, "read": read}[what]()
