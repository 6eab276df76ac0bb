# SPDX-License-Identifier: BSD-3-Clause
"""The checks of test_gpt2.sh. Ranks are forked, because the frameworks take seconds to import.

Each framework trains on two ranks, is killed within the second epoch, and resumes on three. It
must see each sample once an epoch, and end with the weights that one process of plain PyTorch
gets from those batches, without Capstan.
"""
from __future__ import annotations

import functools
import json
import os
import runpy
import signal
import subprocess
import sys
from typing import Any, Callable
from unittest import mock

import numpy
import tokenizers
import torch
import torch.distributed as dist
import torch.distributed.checkpoint as dcp
from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict
from torch.distributed.fsdp import fully_shard
from transformers import GPT2Config, GPT2LMHeadModel

import capstan.torch
from checks import command, gathered, on_ranks, raises, run_checks

CONTEXT, BATCH, STEPS, EPOCHS = 4, 6, 3, 2
SAVED_AT, KILLED_AT = 4, 5  # steps that are done
ADAM = {"lr": 1e-3, "eps": 1e-3, "weight_decay": 0}  # a small eps would magnify rounding errors
CONFIG = GPT2Config.from_pretrained("published", attn_pdrop=0., embd_pdrop=0., resid_pdrop=0.)
TEXT = numpy.array(tokenizers.Tokenizer.from_file("published/tokenizer.json").encode(
    open("prose").read()).ids[:CONTEXT * BATCH * STEPS + 1], "u2")


def trained(model: Any) -> dict[str, Any]:
    return {name: tensor for name, tensor in model.named_parameters() if tensor.requires_grad}


def frozen(model: Any) -> Any:
    """Only the last block learns, which saves time."""
    model.requires_grad_(False).transformer.h[-1].requires_grad_(True)
    return model


def stock_model() -> Any:
    return frozen(GPT2LMHeadModel.from_pretrained("published", config=CONFIG))


def empty_model() -> Any:
    with torch.device("meta"):
        model = GPT2LMHeadModel(CONFIG)
    model.to_empty(device="cpu").tie_weights()
    return frozen(model)


def loaded_model() -> Any:
    return runpy.run_path("weights_line.py", {"model": empty_model(), "capstan": capstan})["model"]


def bytes_sent() -> int:
    status = json.loads(subprocess.check_output(["capstan", "status", "--json"]))
    return sum(target["bytes_sent"] for target in status["targets"])


@torch.no_grad()
def test_four_ranks_get_the_stock_loader_s_logits() -> None:
    def load(_: int) -> None:
        assert torch.equal(loaded_model().eval()(ids).logits, expected)

    ids = torch.from_numpy(TEXT[None, :16].astype("int64"))
    expected, before = stock_model()(ids).logits, bytes_sent()
    on_ranks(4, load)
    times = (bytes_sent() - before) / os.path.getsize("published/model.safetensors")
    print(f"the servers sent {times:.4f} times the file")
    assert 1 <= times < 1.01


def dataset() -> Any:
    return capstan.torch.IterableDataset(
        "capstan:///text", transform=lambda sample: sample.value[:-1].astype("int64"), batch=BATCH)


def watched(model: Any, step: Callable[[], int]) -> Any:
    """Record the batches in `seen`, and kill a rank of the first attempt."""
    def record(_: Any, __: Any, inputs: dict[str, Any]) -> None:
        rows = sum(gathered(inputs["input_ids"].tolist()), [])
        if dist.get_rank() == 0:
            with open("seen", "a") as file:
                print(json.dumps([step(), rows]), file=file)
            if step() == KILLED_AT and not is_resumed():
                os.kill(os.getpid(), signal.SIGKILL)

    model.register_forward_pre_hook(record, with_kwargs=True)
    return model


def is_resumed() -> bool:
    return dist.get_world_size() == 3


def check_job(train: Callable[[], dict[str, Any]], between: Callable[[], None] = lambda: None,
              start: Callable[[], Any] = stock_model) -> None:
    """train() returns the weights that it has trained; start() gives the model before that."""
    def attempt(rank: int) -> None:
        weights = train()
        if rank == 0:
            torch.save({name: tensor.detach().clone() for name, tensor in weights.items()}, "final")

    open("seen", "w").close()
    on_ranks(2, attempt, -signal.SIGKILL)
    between()
    on_ranks(3, attempt)
    with open("seen") as file:
        seen = list(map(json.loads, file))
    assert [step for step, _ in seen] == [*range(KILLED_AT + 1), *range(SAVED_AT, STEPS * EPOCHS)]
    batches = list(dict(seen).values())
    assert all(sorted(rows) == sorted(batches[step]) for step, rows in seen), seen
    for first in range(0, len(batches), STEPS):
        assert sorted(sum(batches[first:first + STEPS], [])) == \
            sorted(TEXT[:-1].reshape(-1, CONTEXT).tolist())
    model = start()
    optimizer = torch.optim.AdamW(trained(model).values(), **ADAM)
    for ids in map(torch.tensor, batches):
        model(input_ids=ids, labels=ids).loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    torch.testing.assert_close(torch.load("final"), trained(model), rtol=0, atol=ADAM["lr"] / 50)


def test_trainer_resumes_from_a_mount() -> None:
    from transformers import Trainer, TrainingArguments  # noqa: F401  (once, for all ranks)

    def train() -> dict[str, Any]:
        model = watched(empty_model() if is_resumed() else loaded_model(),
                        lambda: names["trainer"].state.global_step)
        model.accepts_loss_kwargs = False  # else Trainer scales the loss by its count of labels
        names = {"model": model, "arguments": TrainingArguments(
            "mnt/trainer", use_cpu=True, ddp_backend="gloo", report_to=[], disable_tqdm=True,
            per_device_train_batch_size=BATCH // dist.get_world_size(), num_train_epochs=EPOCHS,
            save_steps=SAVED_AT, learning_rate=ADAM["lr"], adam_epsilon=ADAM["eps"],
            lr_scheduler_type="constant", max_grad_norm=0)}
        with open("trainer_lines.py") as file:
            exec(file.read(), names)
        return trained(model)

    os.mkdir("mnt/trainer")
    check_job(train)


def test_lightning_resumes_through_fsspec() -> None:
    import lightning
    from lightning.pytorch.plugins.environments import LightningEnvironment
    from torchdata.stateful_dataloader import StatefulDataLoader

    class Module(lightning.LightningModule):
        def __init__(self) -> None:
            super().__init__()
            self.model = watched(empty_model() if is_resumed() else loaded_model(),
                                 lambda: self.global_step)

        def configure_optimizers(self) -> Any:
            return torch.optim.AdamW(trained(self.model).values(), **ADAM)

        def training_step(self, ids: Any) -> Any:
            return self.model(input_ids=ids, labels=ids).loss

    def train() -> dict[str, Any]:
        module = Module()
        saver = lightning.pytorch.callbacks.ModelCheckpoint("capstan:///lightning", "saved",
                                                            every_n_train_steps=SAVED_AT)
        lightning.Trainer(
            accelerator="cpu", strategy="ddp", devices=dist.get_world_size(), max_epochs=EPOCHS,
            plugins=[LightningEnvironment()],  # its own search would start MPI in each rank
            callbacks=[saver], logger=False, enable_progress_bar=False, enable_model_summary=False
        ).fit(module, StatefulDataLoader(dataset(), batch_size=None),
              ckpt_path="capstan:///lightning/saved.ckpt" if is_resumed() else None)
        return trained(module.model)

    check_job(train)


def rest_of(data: Any) -> Any:
    return (ids for _ in range(data.state_dict()["epoch"], EPOCHS) for ids in data)


def train_fsdp2() -> dict[str, Any]:
    def state() -> dict[str, Any]:
        weights, moments = get_state_dict(model, optimizer)
        return {"model": weights, "optimizer": moments, "data": data, "step": step}

    model, data, step = watched(empty_model(), lambda: step), dataset(), 0
    mesh = dist.init_device_mesh("cpu", (dist.get_world_size(),))
    for module in *model.transformer.h, model:
        fully_shard(module, mesh=mesh)
    optimizer = torch.optim.AdamW(trained(model).values(), **ADAM)
    if is_resumed():
        dcp.load(found := state(), storage_reader=capstan.torch.StorageReader("capstan:///fsdp2"))
        set_state_dict(model, optimizer, model_state_dict=found["model"],
                       optim_state_dict=found["optimizer"])
        step = found["step"]
    else:
        dcp.load(model.state_dict(), storage_reader=capstan.torch.StorageReader("capstan:///model"))
        with raises("StorageWriter"):
            capstan.save_checkpoint("capstan:///shards", model.state_dict())
    for ids in rest_of(data):
        model(input_ids=ids, labels=ids).loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        step += 1
        if step == SAVED_AT:
            dcp.save(state(), storage_writer=capstan.torch.StorageWriter("capstan:///fsdp2"))
    return {name: tensor.full_tensor() for name, tensor in trained(model).items()}


def test_fsdp2_resumes_from_one_file() -> None:
    check_job(train_fsdp2)


def small_model(seed: int = 0) -> Any:
    """For DeepSpeed, whose universal checkpoints hold only weights that learn."""
    torch.manual_seed(seed)
    return GPT2LMHeadModel(GPT2Config.from_dict(CONFIG.to_dict(), n_embd=12, n_layer=1))


def train_deepspeed(stage: int) -> dict[str, Any]:
    import deepspeed

    model, data = watched(small_model(is_resumed()), lambda: engine.global_steps), dataset()
    engine, *_ = deepspeed.initialize(
        model=model, optimizer=torch.optim.AdamW(model.parameters(), **ADAM), config={
            "train_batch_size": BATCH, "gradient_accumulation_steps": 1, "gradient_clipping": 0,
            "zero_optimization": {"stage": stage, "reduce_bucket_size": 1 << 20},
            "checkpoint": {"load_universal": is_resumed()}})
    if is_resumed():
        data.load_state_dict(engine.load_checkpoint(f"mnt/zero{stage}")[1]["data"])
    for ids in rest_of(data):
        engine.backward(engine(input_ids=ids, labels=ids).loss)
        engine.step()
        if engine.global_steps == SAVED_AT:
            engine.save_checkpoint(f"mnt/zero{stage}", "saved", {"data": data.state_dict()})
    return {name: deepspeed.utils.safe_get_full_fp32_param(tensor)
            for name, tensor in trained(model).items()}


def test_deepspeed_resumes_from_a_mount() -> None:
    import deepspeed
    from deepspeed.checkpoint import ds_to_universal

    def convert() -> None:
        with mock.patch("sys.argv", ["ds_to_universal", "--inject_missing_state",
                                     f"--input_folder=mnt/zero{stage}/saved",
                                     f"--output_folder=mnt/zero{stage}/universal"]):
            ds_to_universal.main(ds_to_universal.parse_arguments())

    # Gloo serves instead of an operator that DeepSpeed would compile for minutes.
    deepspeed.ops.__compatible_ops__["deepspeed_shm_comm"] = False
    for stage in 2, 3:
        check_job(functools.partial(train_deepspeed, stage), convert, small_model)


if __name__ == "__main__":
    os.mkdir("mnt/text")
    TEXT.tofile("mnt/text/tokens.bin")
    command("index", "--tokens", str(CONTEXT), "--type", "u2", "capstan:///text")
    run_checks(sys.modules[__name__])
