# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints: the memory that a load takes and keeps, and reads beside a save."""
from __future__ import annotations

import gc
import threading
from typing import Any
from unittest import mock

import torch
import torch.distributed.checkpoint as dcp

import capstan.torch
from capstan import _client, _dcp_reader
from capstan.torch import StorageReader, StorageWriter, load_checkpoint
from checks import on_ranks

PATH = "capstan:///memory"
MIB = 1 << 20


def mebibytes(key: str) -> int:
    with open("/proc/self/status") as file:
        return int(next(line for line in file if line.startswith(key)).split()[1]) >> 10


def test_a_small_tensor_does_not_keep_the_checkpoint() -> None:
    def resume(_: int) -> None:
        for rows in None, {"moment": (1, 16 * MIB), "step": (0, 1)}:
            state = load_checkpoint(PATH, rows=rows)[0]
            assert state["moment"].min() == 1
            before, step = mebibytes("VmRSS"), state["step"]
            del state
            gc.collect()
            assert before - mebibytes("VmRSS") > 48 and step == 7

    capstan.save_checkpoint(PATH, {"moment": torch.ones(16 * MIB), "step": torch.tensor([7])})
    on_ranks(1, resume)
    on_ranks(2, resume)


def test_a_conversion_holds_a_piece_at_a_time() -> None:
    class Planner(dcp.DefaultLoadPlanner):
        def commit_tensor(self, item: Any, tensor: torch.Tensor) -> None:
            grown.append(mebibytes("VmRSS") - before)

    capstan.save_checkpoint(PATH, {"w": torch.ones(32 * MIB)})
    model, grown = {"w": torch.zeros(32 * MIB, dtype=torch.int8)}, []
    before = mebibytes("VmRSS")
    dcp.load(model, storage_reader=StorageReader(PATH), planner=Planner())
    assert len(grown) == 1 and grown[0] < 96 and model["w"].min() == 1, grown


def test_pieces_give_what_the_stock_reader_gives() -> None:
    def load(rank: int) -> None:
        def model() -> dict[str, Any]:
            return {"note": "", **{name: torch.zeros(
                value.shape[::-1], dtype=(torch.float32, torch.bfloat16)[rank]).permute(
                    list(range(value.dim()))[::-1]) for name, value in tensors.items()}}

        stock = model()
        dcp.load(stock, storage_reader=dcp.FileSystemReader("pieces"))
        for size in 12, 100:
            with mock.patch.object(_dcp_reader, "_STAGED", size):
                dcp.load(own := model(), storage_reader=StorageReader(PATH))
            assert own["note"] == "kept"
            assert all(torch.equal(own[name], stock[name]) for name in tensors), size

    tensors = {str(shape): torch.rand(shape, generator=torch.Generator().manual_seed(1))
               for shape in ((), (0, 3), (31,), (7, 5), (1, 3, 2, 7))}
    for writer in StorageWriter(PATH), dcp.FileSystemWriter("pieces"):
        dcp.save({"note": "kept", **tensors}, storage_writer=writer)
    on_ranks(2, load)


def test_samples_are_read_while_a_background_save_writes() -> None:
    def stall(file: _client.File, name: str, *arguments: Any) -> None:
        with file._session.lock:
            if name == "writev" and not is_writing.is_set():
                is_writing.set()
                assert has_read.wait(120), "the read waits for the save"
            call(file, name, *arguments)

    data, call = capstan.torch.Dataset("capstan:///images"), _client.File.call
    is_writing, has_read = threading.Event(), threading.Event()
    with mock.patch.object(_client.File, "call", stall):
        saving = capstan.save_checkpoint(PATH, {"w": torch.ones(9)}, wait=False)
        assert is_writing.wait(120) and len(data[5]) > 0
        has_read.set()
        saving.wait()
    assert load_checkpoint(PATH)[0]["w"].sum() == 9
