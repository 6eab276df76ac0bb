# SPDX-License-Identifier: BSD-3-Clause
"""Weights and checkpoints with PyTorch 2, by test_torchrun.sh.

    test_torchrun.py save WORK CAPSTAN    under torchrun; ranks 0 and 1 are a node, 2 another
    test_torchrun.py load WORK CAPSTAN    under mpirun, with other ranks
"""
from __future__ import annotations

import contextlib
import errno
import json
import os
import subprocess
import sys
import time
import warnings
from typing import Any, Callable, Iterator

import torch
import torch.distributed as dist

import capstan.torch

WORK, PROGRAM = sys.argv[2:4]
RANK = int(os.environ.get("RANK") or os.environ["OMPI_COMM_WORLD_RANK"])
BIG = {"a": torch.arange(600 * 1000.).reshape(600, 1000), "b": -torch.arange(400_000.),
       "one": torch.tensor(7), "none": torch.empty(0, 3)}
BYTES = 4_000_000
SAVED = ["sync", "thread", "process", "free", "stock", "id"]


def same(a: Any, b: Any) -> bool:
    return a.keys() == b.keys() and all(torch.equal(a[name], b[name]) for name in a)


def sent() -> int:
    dist.barrier()
    status = subprocess.check_output([PROGRAM, "status", "--json"]) if RANK == 0 else "{}"
    dist.barrier()
    return sum(target["bytes_sent"] for target in json.loads(status).get("targets", ()))


@contextlib.contextmanager
def reads_once() -> Iterator[None]:
    before = sent()
    yield
    left = sent() - before
    assert RANK > 0 or BYTES <= left < 1.05 * BYTES, left


def refuses(text: str, call: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    try:
        call(*arguments, **options)
    except BaseException as error:  # PyTorch's is no Exception
        assert text in str(error), error
        return error
    raise AssertionError(f"no error says {text!r}")


def gathered(value: Any) -> list[Any]:
    values = [None] * dist.get_world_size()
    dist.all_gather_object(values, value)
    return values


def is_shared(tensor: torch.Tensor) -> bool:
    """Do ranks 0 and 1 have it in the same file in memory, at the same place?"""
    with open("/proc/self/maps", encoding="utf-8") as maps:
        for line in maps:
            span, _, offset, _, inode = line.split()[:5]
            begin, end = (int(edge, 16) for edge in span.split("-"))
            if begin <= tensor.data_ptr() < end:
                places = gathered((inode, int(offset, 16) + tensor.data_ptr() - begin))
                return "memfd:capstan" in line and places[0] == places[1]
    raise AssertionError("it is nowhere")


def llama(seed: int) -> Any:
    import transformers

    torch.manual_seed(seed)
    return transformers.LlamaForCausalLM(transformers.LlamaConfig(
        vocab_size=64, hidden_size=16, intermediate_size=16, num_hidden_layers=1,
        num_attention_heads=2, tie_word_embeddings=True))


def make_models() -> None:
    import safetensors.torch

    if RANK == 0:
        llama(1).save_pretrained("model", max_shard_size=4000)
        safetensors.torch.save_file(BIG, "big")
        safetensors.torch.save_model(llama(1), "tied")
        for name in "model", "big", "tied":
            subprocess.run([PROGRAM, "put", "-r", name, "/" + name], check=True)
        os.mkdir("made")
    while not os.path.exists("made"):  # the launcher's time limit ends this
        time.sleep(0.1)


def check_readme() -> None:
    model = llama(2)
    with open("line.py", encoding="utf-8") as line:
        exec(line.read(), {"model": model, "capstan": capstan})
    assert same(model.state_dict(), llama(1).state_dict())


def check_ties() -> None:
    load, expected = capstan.torch.load_safetensors, llama(1).state_dict()
    assert same(load("capstan:/tied"), expected)
    head = load("capstan:/model", shard=lambda name, _: ... if "lm_head" in name else None)
    assert same(head, {"lm_head.weight": expected["lm_head.weight"]})
    module = sys.modules.pop("transformers")
    assert same(load("capstan:/model/model.safetensors.index.json"), expected)
    sys.modules["transformers"] = module


def check_rows(size: int) -> None:
    rows = capstan.torch.load_safetensors("capstan:/big", shard="rows")
    assert torch.equal(rows["a"], BIG["a"][600 * RANK // size:600 * (RANK + 1) // size])


def check_weights() -> None:
    load = capstan.torch.load_safetensors
    with reads_once():
        whole = load("capstan:/big")
    assert same(whole, BIG) and (is_shared(whole["a"]) or RANK == 2)
    with reads_once():
        check_rows(dist.get_world_size())
    columns = slice(None), slice(0, 600) if RANK != 1 else slice(400, 1000)
    with reads_once():
        parts = load("capstan:/big", shard=lambda name, _: columns if name == "a" else ...)
    assert same(parts, {**BIG, "a": BIG["a"][columns]})
    assert is_shared(parts["b"]) or RANK == 2
    for found in whole, parts:  # what a rank changes is its own
        found["b"] += RANK
        dist.barrier()
        assert torch.equal(found["b"], BIG["b"] + RANK)
    assert same(load("big"), BIG)
    assert refuses("nothing", load, "capstan:/nothing").code == -errno.ENOENT
    refuses("not slices", load, "capstan:/big", shard=lambda *_: 3 if RANK == 1 else ...)


def check_alone() -> None:
    """Ranks that do not do the same."""
    load, patience = capstan.torch.load_safetensors, os.environ["CAPSTAN_JOIN_SECONDS"]
    assert ("a" in load("capstan:/big" if RANK == 0 else "capstan:/tied")) == (RANK == 0)
    refuses("different files", capstan.save_checkpoint, f"capstan:/own{RANK}", BIG)
    assert capstan.save_checkpoint(f"capstan:/own{RANK}", {"rank": RANK}, "self") == 1
    assert capstan.load_checkpoint(f"capstan:/own{RANK}", "self")[0] == {"rank": RANK}
    if RANK == 1:
        os.environ["CAPSTAN_JOIN_SECONDS"] = "0"
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            check_rows(3)
            refuses('comm="self"', capstan.save_checkpoint, "capstan:/own", BIG)
        assert "only 1 of 3 ranks came" in str(caught[0].message)
        os.environ["CAPSTAN_JOIN_SECONDS"] = patience
    pair = dist.new_group([0, 2])
    with reads_once():
        if RANK != 1:
            rows = load("capstan:/big", pair, shard="rows")
            assert torch.equal(rows["a"], BIG["a"].chunk(2)[RANK // 2])


def check_checkpoints() -> None:
    mine = capstan.Part(BIG["a"].chunk(3)[RANK], 200 * RANK, 600)
    assert capstan.save_checkpoint("capstan:/state", {"old": 1}) == 1
    saving = capstan.save_checkpoint("capstan:/state", {**BIG, "a": mine}, wait=False)
    assert same(capstan.torch.load_safetensors("capstan:/big"), BIG)
    assert saving.wait() == 2
    with reads_once():
        found, _ = capstan.torch.load_checkpoint("capstan:/state")
    assert same(found, BIG) and (is_shared(found["a"]) or RANK == 2)


def training(steps: int) -> dict[str, Any]:
    """The state of a model in FSDP2's shards, and of its optimizer."""
    from torch.distributed.checkpoint.state_dict import get_state_dict
    from torch.distributed.fsdp import fully_shard

    torch.manual_seed(steps)
    model = torch.nn.Sequential(torch.nn.Linear(8, 7), torch.nn.Linear(7, 1))
    fully_shard(model, mesh=dist.init_device_mesh("cpu", (dist.get_world_size(),)))
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.1 / steps)
    for _ in range(steps):
        model(torch.randn(4, 8)).square().sum().backward()
        optimizer.step()
        optimizer.zero_grad()
    weights, moments = get_state_dict(model, optimizer)
    return {"model": weights, "optimizer": moments, "steps": steps}


def plain(value: Any) -> Any:
    """Whole, and in Python's own types."""
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return list(map(plain, value))
    if isinstance(value, torch.Tensor):
        return (value.full_tensor() if hasattr(value, "full_tensor") else value).tolist()
    return value


def save_training() -> None:
    import torch.distributed.checkpoint as dcp
    from torch.distributed.checkpoint.state_dict_saver import AsyncCheckpointerType

    def writer(name: str) -> Any:
        return capstan.torch.StorageWriter(f"capstan:/runs/{name}/last")

    state = training(2)
    dcp.save(state, checkpoint_id="capstan:/runs/id/last")
    dcp.save(state, storage_writer=writer("sync"))
    dcp.async_save(state, storage_writer=writer("thread")).result()
    dcp.async_save(state, storage_writer=writer("process"),
                   async_checkpointer_type=AsyncCheckpointerType.PROCESS).result()
    dcp.save({**state, "own": RANK}, storage_writer=writer("free"), use_collectives=False)
    own = {"own": -1}
    dcp.load(own, checkpoint_id="capstan:/runs/free/last")
    assert own == {"own": RANK}
    dcp.save(state, checkpoint_id="stock")
    dcp.save(BIG, checkpoint_id="stock-big")
    # PyTorch's own writer reaches the cluster through the preload library.
    dcp.save({"step": 7}, storage_writer=dcp.FileSystemWriter("capstan:/preloaded"))
    dcp.load(found := {"step": 0}, checkpoint_id="capstan:///preloaded")
    assert found == {"step": 7}
    expected = plain(state)
    if RANK == 0:
        for words in (["mkdir", "/runs/stock"], ["put", "-r", "stock", "/runs/stock/last"],
                      ["put", "-r", "stock-big", "/stock-big"]):
            subprocess.run([PROGRAM, *words], check=True)
        with open("expected", "w", encoding="utf-8") as file:
            json.dump(expected, file)
    dist.barrier()


def check_storage(comm: Any) -> None:
    import torch.distributed.checkpoint as dcp

    reader, writer = capstan.torch.StorageReader, capstan.torch.StorageWriter
    # PyTorch gives each rank some of these, whatever the writer's communicator is.
    dcp.save(BIG, storage_writer=writer("capstan:/self", comm))
    for path in "capstan:/self", "capstan:/stock-big", "capstan:/big":
        found = {name: torch.zeros_like(tensor) for name, tensor in BIG.items()}
        with reads_once():
            dcp.load(found, storage_reader=reader(path))
        assert same(found, BIG), path
    for step in range(3):  # the plans are the same, their offsets are not
        dcp.save({"a": BIG["a"] + step, "step": step}, storage_writer=writer("capstan:/cached"),
                 planner=dcp.DefaultSavePlanner(enable_plan_caching=True))
        assert torch.equal(capstan.torch.load_checkpoint("capstan:/cached")[0]["a"],
                           BIG["a"] + step)
    refuses("directory", dcp.save, BIG, storage_writer=writer("capstan:/runs"))


def load_training() -> None:
    import torch.distributed.checkpoint as dcp

    with open("expected", encoding="utf-8") as file:
        expected = json.load(file)
    for name in SAVED:
        state = training(1)
        dcp.load(state, storage_reader=capstan.torch.StorageReader(f"capstan:/runs/{name}/last"))
        assert plain(state) == expected, name


def check_released() -> None:
    """What version 0.2 wrote with two ranks."""
    import torch.distributed.checkpoint as dcp

    grid = torch.arange(30.).reshape(6, 5)
    found, meta = capstan.torch.load_checkpoint("capstan:/released/state")
    assert meta == {"step": 2} and found["epoch"] == 2 and found["betas"] == (0.9, 0.99)
    assert same(found["model"], {"grid": 2 * grid, "half": grid.bfloat16()})
    for step in 2, 3:  # and this version goes on in the same file
        state = {"model": {"grid": torch.zeros(6, 5)}, "groups": [{"lr": 0}]}
        dcp.load(state, checkpoint_id="capstan:/released/dcp")
        assert plain(state) == plain({"model": {"grid": step * grid}, "groups": [{"lr": step}]})
        dcp.save({"model": {"grid": 3 * grid}, "groups": [{"lr": 3}]},
                 checkpoint_id="capstan:/released/dcp")


def save() -> None:
    from capstan import _gloo

    _gloo._node_name = lambda: RANK // 2
    _gloo._RADIX = 2  # so that an allgather of three ranks takes two steps
    make_models()
    interface = os.environ.pop("GLOO_SOCKET_IFNAME")  # MASTER_ADDR is enough
    check_readme()
    check_rows(3)
    os.environ["GLOO_SOCKET_IFNAME"] = interface
    dist.init_process_group("gloo")
    check_ties()
    check_weights()
    check_alone()
    check_checkpoints()
    save_training()
    check_storage("self")
    check_released()
    assert "mpi4py.MPI" not in sys.modules


def load() -> None:
    from mpi4py import MPI
    from test_distributed import check_replaced

    check_readme()
    dist.init_process_group("gloo", f"file://{WORK}/store", rank=RANK, world_size=2)
    check_weights()
    check_storage(MPI.COMM_SELF)
    load_training()
    check_replaced("capstan:/raced", MPI.COMM_WORLD)
    check_replaced(f"{WORK}/raced", MPI.COMM_WORLD, is_directory=True)


if __name__ == "__main__":
    os.chdir(WORK)
    warnings.filterwarnings("error", ".*reads it for itself")
    {"save": save, "load": load}[sys.argv[1]]()
    dist.barrier()
    dist.destroy_process_group()
    print("ok")
