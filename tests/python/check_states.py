# SPDX-License-Identifier: BSD-3-Clause
"""Checkpoints: what comes back, ranks that differ, saves during a load, exports."""
from __future__ import annotations

import collections
import enum
import json
import os
import random
import subprocess
import sys
import tracemalloc
from typing import Any

import numpy
import safetensors.torch
import torch
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint._fsspec_filesystem import FsspecWriter

import capstan.fsspec
import capstan.torch
from capstan import _checkpoint_id, _commits, export
from capstan.torch import StorageReader, StorageWriter, load_checkpoint
from checks import command, on_ranks, raises, variables, warns, without

PATH = "capstan:///state"
Pair = collections.namedtuple("Pair", "low high")
FP4 = torch.arange(256, dtype=torch.uint8).reshape(4, 64).view(torch.float4_e2m1fn_x2)


class Stage(str, enum.Enum):
    WARM = "warm"


class Settings(dict):
    pass


def check_same(a: Any, b: Any) -> None:
    assert type(a) is type(b), (a, b)
    if isinstance(a, torch.Tensor):
        assert (a.dtype, a.shape, a.requires_grad) == (b.dtype, b.shape, b.requires_grad), (a, b)
        assert torch.equal(*(one.detach().reshape(-1).view(torch.uint8) for one in (a, b)))
    elif isinstance(a, numpy.ndarray):
        assert a.dtype.name == b.dtype.name and numpy.array_equal(a, b)
    elif isinstance(a, (dict, list, tuple)):
        assert len(a) == len(b), (a, b)
        for pair in zip(*(one.items() if isinstance(one, dict) else one for one in (a, b))):
            check_same(*pair)
    else:
        assert a == b, (a, b)
    if not isinstance(a, enum.Enum) and getattr(a, "__dict__", None):
        check_same(vars(a), vars(b))
    for name in "default_factory", "maxlen":
        assert getattr(a, name, None) == getattr(b, name, None)


def rich_state() -> dict[Any, Any]:
    model = torch.nn.Sequential(torch.nn.Linear(3, 2), torch.nn.BatchNorm1d(2)).bfloat16()
    optimizer, settings, noted = torch.optim.SGD(model.parameters()), Settings(a=1), torch.ones(1)
    settings.scale, noted.note = torch.ones(2), "note"  # type: ignore
    return {"model": model.state_dict(), "parameters": list(model.parameters()), "noted": noted,
            "schedule": torch.optim.lr_scheduler.MultiStepLR(optimizer, [3, 3, 9]).state_dict(),
            "random": [random.getstate(), numpy.random.get_state(), torch.get_rng_state()],
            "alpha": torch.zeros((), requires_grad=True), "fp4": FP4, "none": torch.empty(0, 2),
            "settings": settings, (1, "key"): collections.defaultdict(list, {numpy.int64(2): []}),
            "others": [Pair(1, 2.5), Stage.WARM, {3, 1}, frozenset("ab"), bytearray(b"x"), 2j,
                       collections.deque([1], 5), range(1, 9, 2), torch.Size([2, 3]), torch.float16,
                       torch.device("cpu"), numpy.float32(0.1), numpy.bool_(True), 2 ** 70,
                       numpy.array(["a", "bc"]), numpy.arange(3, dtype=">i4")]}


def test_a_state_comes_back_equal_or_is_refused() -> None:
    state = rich_state()
    for value in state["model"], state:
        capstan.save_checkpoint(PATH, value)
        check_same(value, load_checkpoint(PATH)[0])
    check_same({"model": state["model"], "others.0": Pair(1, 2.5)},
               load_checkpoint(PATH, names=["model", "others.0"])[0])
    assert capstan.load_checkpoint(PATH)[0]["model"]._metadata == state["model"]._metadata
    with without(sys.modules[__name__], "Pair"), warns("check_states.Pair comes back as a tuple"):
        load_checkpoint(PATH)
    for value in (object(), torch.eye(2).to_sparse(), numpy.ma.array([1], mask=[1]),
                  numpy.zeros(2, "i4,f4"), collections.defaultdict(os.getpid), {torch.ones(1): 1},
                  torch.ones(1).as_subclass(type("Own", (torch.Tensor,), {}))):
        with raises(""):
            capstan.save_checkpoint(PATH, {"value": value})
    check_same(state, load_checkpoint(PATH)[0])
    capstan.save_checkpoint(PATH, {"w": numpy.ones(2)})
    assert torch.is_tensor(load_checkpoint(PATH)[0]["w"])


def of_rank(rank: int) -> dict[str, Any]:
    return {"same": torch.arange(5), "shard": {"w": torch.full((2, 2), rank)}, "step": 7,
            "loss": torch.tensor(rank / 2), "seeds": [1, (rank, 2)]}


def save_differing(rank: int) -> None:
    capstan.save_checkpoint(PATH, of_rank(rank), per_rank=False)
    check_same(of_rank(0), load_checkpoint(PATH)[0])
    part = {"w": capstan.Part(torch.full((1,), rank), rank // 2, 2)}
    with raises("one part"):
        capstan.save_checkpoint(PATH, part)
    capstan.save_checkpoint(PATH, part, per_rank=False)
    state = {**of_rank(rank), "uneven": torch.ones(rank), f"only{rank}": torch.ones(1)}
    for given, per_rank in (state, True), (of_rank(rank), True), (of_rank(rank), None):
        capstan.save_checkpoint(PATH, given, per_rank=per_rank, wait=False).wait()
        check_same(given, load_checkpoint(PATH)[0])
    loss = {"loss": torch.zeros(())}
    dcp.load(loss, storage_reader=StorageReader(PATH))
    assert loss["loss"] == rank / 2


def test_ranks_keep_their_own_values() -> None:
    on_ranks(3, save_differing)
    for names in None, ["seeds"], ["shard.w"]:
        with raises("3 ranks saved values of their own"):
            load_checkpoint(PATH, names=names)
    with raises("3 ranks saved values of their own for loss"):
        dcp.load({"loss": torch.zeros(())}, storage_reader=StorageReader(PATH))
    check_same(of_rank(2), load_checkpoint(PATH, rank=2)[0])
    assert load_checkpoint(PATH, names=["step", "same"])[0]["step"] == 7
    with raises("3 ranks saved it"):
        load_checkpoint(PATH, rank=3)
    assert export.main(["--rank", "1", PATH, "one.pt"]) == 0
    check_same(of_rank(1), torch.load("one.pt"))


def save_stages(rank: int) -> None:
    """A pipeline's stages have different names, and the first rank has an entry more."""
    state = {"model": {f"layer{rank}": torch.full((2,), rank)}, **[{"notes": [1]}, {}][rank]}
    for path, per_rank in ("private", True), (PATH, None):
        capstan.save_checkpoint(path, state, per_rank=per_rank)
        check_same(state, dict(load_checkpoint(path)[0]))
    assert load_checkpoint(PATH)[0]["notes"] == [1]
    assert load_checkpoint(PATH, names=["notes"])[0] == {"notes": [1]}
    dcp.save({"own": torch.tensor(rank)}, storage_writer=StorageWriter("free"),
             use_collectives=False)


def test_other_ranks_get_the_entries_of_all_or_a_refusal() -> None:
    on_ranks(2, save_stages)
    whole = {"layer0": torch.full((2,), 0), "layer1": torch.full((2,), 1)}
    check_same({"model": whole, "notes": [1]}, load_checkpoint(PATH)[0])
    check_same({"model.layer1": whole["layer1"]}, load_checkpoint(PATH, names=["model.layer1"])[0])
    for path in "private", "free":
        with raises("rank=0"):
            load_checkpoint(path)
    with raises("load on 2 ranks"):
        dcp.load({"own": torch.tensor(7)}, storage_reader=StorageReader("free"))
    assert load_checkpoint("free", rank=1)[0]["own"] == 1


def save_pairs(rank: int) -> None:
    state = {"shard": torch.full((1 << 18,), float(rank % 2))}
    capstan.save_checkpoint("pairs", state)
    check_same(state, load_checkpoint("pairs")[0])


def test_equal_shards_are_stored_once() -> None:
    on_ranks(4, save_pairs)
    assert 2 << 20 < os.path.getsize("pairs") < 3 << 20


def fail_in_background(rank: int) -> None:
    saving = capstan.save_checkpoint("capstan:///missing/state", {}, wait=False)
    if rank == 0:
        with raises("missing"):
            saving.wait()
    with raises("previous checkpoint was not saved"):
        capstan.save_checkpoint(PATH, {"step": 2})
    assert load_checkpoint(PATH)[0] == {"step": 1}
    capstan.save_checkpoint(PATH, {"step": 2})


def test_a_failed_background_save_is_an_error() -> None:
    capstan.save_checkpoint(PATH, {"step": 1})
    on_ranks(2, fail_in_background)
    on_ranks(1, lambda _: capstan.save_checkpoint("missing/state", {}, wait=False), 1)
    for path, status in ("missing/state", 1), ("present", 0):
        done = subprocess.run([sys.executable, "-c", f"""import capstan
log = open("unflushed", "w")
log.write("{path}")
capstan.save_checkpoint("{path}", {{}}, wait=False)"""], capture_output=True, text=True)
        assert done.returncode == done.stderr.count("was not saved") == status, done
        with open("unflushed") as file:
            assert file.read() == path


class Unsavable:
    def __reduce__(self) -> Any:
        raise OSError("this save fails")


def test_slashes_choose_nothing() -> None:
    def load(checkpoint_id: str) -> int:
        state = {"step": -1}
        dcp.load(state, checkpoint_id=checkpoint_id)
        return state["step"]

    spellings = "capstan:///slashes", "capstan:/slashes", "capstan:///slashes/"
    for step, spelling in enumerate(spellings):
        dcp.save({"step": step}, checkpoint_id=spelling)
        with raises("this save fails"):
            dcp.save({"step": 9, "z": Unsavable()}, checkpoint_id=spelling)
        assert list(map(load, spellings)) == [step] * 3
    for step in 1, 2:
        dcp.save({"step": step}, storage_writer=FsspecWriter("capstan:///stock"))
        with raises("FsspecWriter"):
            dcp.save({"step": 9}, checkpoint_id="capstan:///stock")
        assert load("capstan:///stock") == load("capstan:/stock") == step


def test_a_load_never_mixes_saves() -> None:
    def save(step: int, is_killed: bool = False) -> None:
        commit = _commits.Writing.commit
        if is_killed:
            _commits.Writing.commit = lambda *_: 0  # type: ignore
        capstan.save_checkpoint("mixed", {"w": torch.full((9000,), step)})
        _commits.Writing.commit = commit  # type: ignore

    def load_during(*saves: Any) -> int:
        class Late(dcp.DefaultLoadPlanner):
            def create_local_plan(self) -> Any:
                for arguments in saves:
                    save(*arguments)
                return super().create_local_plan()

        state = {"w": torch.zeros(9000, dtype=torch.int64)}
        dcp.load(state, storage_reader=StorageReader("mixed"), planner=Late())
        return int(state["w"].unique())

    save(1, True)
    for load in load_checkpoint, capstan.load_safetensors, lambda _: load_during():
        with raises("first save was ended"):
            load("mixed")
    save(1)
    assert load_during((2,)) == 1
    with raises("overwritten"):
        load_during((3,), (4, True))
    assert load_during() == 3
    read = capstan.checkpoint._read
    capstan.checkpoint._read = lambda *given: (save(5), save(6), read(*given))[2]  # type: ignore
    with raises("overwritten"):
        load_checkpoint("mixed")
    capstan.checkpoint._read = read


def test_fp4_has_its_bits_and_values() -> None:
    safetensors.torch.save_file({"w": FP4}, "fp4")
    check_same({"w": FP4}, capstan.torch.load_safetensors("fp4"))
    values = capstan.load_safetensors("fp4")["w"]
    assert values.shape == (4, 128) and values[0, 14:20].tolist() == [6, 0, 0, 0, -0.5, 0]
    dcp.save({"w": FP4}, storage_writer=StorageWriter(PATH))
    for path in PATH, "fp4":
        state = {"w": torch.zeros(4, 64, dtype=torch.uint8).view(FP4.dtype)}
        dcp.load(state, storage_reader=StorageReader(path))
        check_same({"w": FP4}, state)


def test_exports_are_read_by_others() -> None:
    rich = rich_state()
    flattened = {"app": {"model": dict(rich["model"])}, "step": 7, "fp4": FP4,
                 "groups": [{"lr": 0.5, "betas": (0.9, torch.ones(1))}]}
    capstan.save_checkpoint(PATH, rich)
    dcp.save(flattened, storage_writer=StorageWriter("capstan:///dcp"))
    found = load_checkpoint("capstan:///dcp")[0]
    check_same(flattened, found)
    for path, state, entry in (PATH, rich, "model"), ("capstan:///dcp", flattened, "app.model"):
        assert export.main([path, "state.pt"]) == 0
        check_same(state, torch.load("state.pt", weights_only=state is flattened, mmap=True))
        assert export.main(["--entry", entry, path, "capstan:///model.safetensors"]) == 0
        command("get", "/model.safetensors", ".")
        check_same(dict(sorted(rich["model"].items())),
                   dict(sorted(safetensors.torch.load_file("model.safetensors").items())))
    assert export.main(["capstan:///dcp", "all.safetensors"]) == 0
    with safetensors.safe_open("all.safetensors", "pt") as file:
        assert json.loads(file.metadata()["step"]) == 7
        check_same(FP4, file.get_tensor("fp4"))
    dcp.save({"pair": Settings, "w": torch.ones(1)}, storage_writer=StorageWriter("capstan:///dcp"))
    before = sorted(os.listdir())
    for text, arguments in (("no type", (PATH, "x.safetensors")), ("--format", (PATH, "x")),
                            ("no export replaces", (PATH, PATH, "torch")),
                            ("--trust", ("capstan:///dcp", "x.pt")),
                            ("nor StorageWriter", ("state.pt", "x.pt")),
                            ("cannot write", (PATH, "no/x.pt"))):
        with raises(text):
            export.export(*arguments)
    assert sorted(os.listdir()) == before
    assert export.main(["--trust", "capstan:///dcp", "x.pt"]) == 0
    assert torch.load("x.pt", weights_only=False)["pair"] is Settings


def test_an_export_needs_little_memory() -> None:
    big = torch.arange(50 << 18, dtype=torch.int32)
    capstan.save_checkpoint("big", {"w": big})
    tracemalloc.start()
    export.export("big", "big.pt")
    assert tracemalloc.get_traced_memory()[1] < 20 << 20
    tracemalloc.stop()
    subprocess.run([sys.executable, "-m", "capstan.export", "big", "big.safetensors"], check=True)
    assert torch.equal(torch.load("big.pt")["w"], big)
    assert torch.equal(safetensors.torch.load_file("big.safetensors")["w"], big)


def test_ranks_without_a_number_load_alone() -> None:
    """As Lightning starts them."""
    capstan.save_checkpoint(PATH, {"w": torch.ones(1)})
    with variables(WORLD_SIZE=2, LOCAL_RANK=1, NODE_RANK=0):
        with warns("reads it for itself"):
            assert capstan.torch.load_safetensors("capstan:///model")["bias"][0] == 640
            assert load_checkpoint(PATH)[0]["w"] == 1
        dcp.load({"w": torch.ones(1)}, storage_reader=StorageReader(PATH))
        with raises("nothing says"):
            capstan.torch.load_safetensors("capstan:///model", shard="rows")
        with raises("nothing says"):
            capstan.save_checkpoint(PATH, {})


def test_a_missing_name_of_pytorch_is_a_warning() -> None:
    with without(dcp.state_dict_saver, "_storage_setup"), warns("has no _storage_setup"):
        _checkpoint_id._wrap_all()
