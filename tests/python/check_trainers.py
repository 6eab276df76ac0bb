# SPDX-License-Identifier: BSD-3-Clause
"""The manual's line for weights and the recipes of doc/pytorch.md, with transformers and Lightning.
test_frameworks.sh has put their lines into files."""
from __future__ import annotations

import functools
import json
import logging
import os
import signal
from typing import Any
from unittest import mock

import fsspec
import lightning
import numpy
import safetensors.torch
import torch
import transformers
from torchdata.stateful_dataloader import StatefulDataLoader
from transformers import LlamaForCausalLM, Trainer  # noqa: F401  (once, for all ranks)

import capstan.fsspec
import capstan.torch
from capstan import _lightning
from checks import command, gathered, on_ranks, raises, warns, without

TINY = {"vocab_size": 64, "hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1,
        "num_attention_heads": 2}
SAMPLES, EPOCHS, KILLED_AT = 48, 3, 9  # 6 steps an epoch, and a checkpoint after each fourth
logging.disable(logging.WARNING)


def run_lines(name: str, **names: Any) -> dict[str, Any]:
    with open(f"{name}.py") as file:
        exec(file.read().strip(), names)
    return names


def test_renamed_weights_load() -> None:
    experts = {"num_key_value_heads": 2, "num_experts_per_tok": 2}
    for config, dtype in (
            (transformers.MixtralConfig(**TINY, **experts, num_local_experts=11), torch.bfloat16),
            (transformers.Qwen3MoeConfig(**TINY, **experts, num_experts=3, moe_intermediate_size=8,
                                         tie_word_embeddings=True), torch.float32),
            (transformers.GPTNeoXConfig(**TINY), torch.float16)):
        saved, model = (transformers.AutoModelForCausalLM.from_config(config, dtype=dtype)
                        for _ in range(2))
        saved.save_pretrained("renamed")
        command("rm", "-r", "/model")
        command("put", "-r", "renamed", "/model")
        random = torch.get_rng_state()
        run_lines("weights_line", model=model, capstan=capstan)
        assert torch.equal(random, torch.get_rng_state())
        assert all(torch.equal(tensor, saved.state_dict()[name])
                   for name, tensor in model.state_dict().items())
    load = functools.partial(capstan.torch.load_safetensors, "capstan:///model")
    assert torch.equal(load()["embed_out.weight"], load(rename=False)["embed_out.weight"])
    assert "embed_out.weight" in load(rename=False)
    with without(transformers.PreTrainedModel, "from_pretrained"), warns("cannot rename"):
        assert "embed_out.weight" in load()


def test_tensors_that_transformers_skips_are_set_aside() -> None:
    for config, old in (
            (transformers.GPT2Config(**TINY), "transformer.h.0.attn.bias"),
            (transformers.LlamaConfig(**TINY), "model.layers.0.self_attn.rotary_emb.inv_freq")):
        model = transformers.AutoModelForCausalLM.from_config(config)
        model.save_pretrained("old")
        stored = safetensors.torch.load_file("old/model.safetensors")
        os.remove("old/model.safetensors")
        safetensors.torch.save_file({**stored, old: torch.ones(1), "foreign": torch.ones(1)},
                                    "old/model.safetensors", {"format": "pt"})
        _, said = type(model).from_pretrained("old", output_loading_info=True)
        found = capstan.torch.load_safetensors("old")
        assert model.load_state_dict(found, strict=False) == ([], list(said["unexpected_keys"]))
        assert "foreign" in found and old not in list(found) and found[old] == 1
        assert old in list(capstan.torch.load_safetensors("old", rename=False))


def test_transposed_weights_are_converted_or_refused() -> None:
    model = transformers.Qwen3VLMoeForConditionalGeneration(transformers.Qwen3VLMoeConfig(
        text_config={**TINY, "num_key_value_heads": 2, "head_dim": 8, "num_experts": 3,
                     "num_experts_per_tok": 2, "moe_intermediate_size": 6, "rope_parameters": {
                         "rope_type": "default", "rope_theta": 1e4, "mrope_section": [2, 1, 1]}},
        vision_config={"depth": 1, "hidden_size": 16, "intermediate_size": 16, "num_heads": 2,
                       "out_hidden_size": 16, "patch_size": 2, "deepstack_visual_indexes": [0],
                       "num_position_embeddings": 4})).bfloat16()
    wanted = model.state_dict()
    model.save_pretrained("experts")
    name = next(name for name in wanted if ".experts." in name)
    load = functools.partial(capstan.torch.load_safetensors, "experts")
    for dimension in 1, 2:  # as the model has them, and as they are published
        safetensors.torch.save_file(
            {name: tensor.transpose(1, dimension).contiguous() if ".experts." in name else tensor
             for name, tensor in wanted.items()}, "experts/model.safetensors", {"format": "pt"})
        for found in load(), *([load(shard="rows")] if dimension == 1 else []):
            assert all(found[name].dtype == tensor.dtype and torch.equal(found[name], tensor)
                       for name, tensor in wanted.items())
    with raises("rename=False"):
        load(shard="rows")
    assert torch.equal(load(shard="rows", rename=False)[name], wanted[name].transpose(1, 2))
    with without(transformers.PreTrainedModel, "from_pretrained"), warns("cannot rename"):
        found = load()
    with raises("rename=False"):
        found[name]
    assert name not in found


def train(rank: int, is_killed: bool) -> None:
    """Appends to `seen` each step's number and the first tokens of its samples."""
    def note(_: Any, __: Any, inputs: dict[str, Any]) -> None:
        step = names["trainer"].state.global_step
        assert inputs["input_ids"].shape[1] == 8  # --tokens is the model's context
        tokens = sum(gathered(inputs["input_ids"][:, 0].tolist()), [])
        if rank == 0:
            with open("seen", "a") as file:
                print(json.dumps([step, tokens]), file=file)
        torch.distributed.barrier()
        if is_killed and step == KILLED_AT and rank == 1:
            os.kill(os.getpid(), signal.SIGKILL)

    if is_killed:  # the other rank may notice before it is killed too
        os.dup2(os.open("killed.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND), 2)
    os.environ["ACCELERATE_TORCH_DEVICE"] = "cpu"
    model = LlamaForCausalLM(transformers.LlamaConfig(**TINY))
    model.register_forward_pre_hook(note, with_kwargs=True)
    names = {"model": model, "arguments": transformers.TrainingArguments(
        "trained", use_cpu=True, per_device_train_batch_size=4, num_train_epochs=EPOCHS,
        save_steps=4, report_to=[], disable_tqdm=True, ddp_backend="gloo")}
    with open("trainer_lines.py") as file:
        exec(file.read(), names)


def test_trainer_is_killed_and_resumes() -> None:
    os.mkdir("text")
    os.mkdir("trained")
    numpy.arange(SAMPLES + 1, dtype="u2").repeat(8)[:SAMPLES * 8 + 1].tofile("text/tokens.bin")
    command("put", "-r", "text", "/text")
    command("index", "--tokens", "8", "--type", "u2", "capstan:///text")
    on_ranks(2, functools.partial(train, is_killed=True), -signal.SIGKILL)
    on_ranks(2, functools.partial(train, is_killed=False))
    with open("seen") as file:
        seen = list(map(json.loads, file))
    assert [step for step, _ in seen] == [*range(KILLED_AT + 1), *range(8, 6 * EPOCHS)], seen
    assert seen[8:10] == seen[10:12]  # the steps that were lost come again
    steps = dict(seen)
    orders = [tuple(token for i in range(6) for token in steps[6 * epoch + i])
              for epoch in range(EPOCHS)]
    assert all(sorted(order) == list(range(SAMPLES)) for order in orders), orders
    assert len(set(orders)) == EPOCHS


class Model(lightning.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        self.layer, self.seen = torch.nn.Linear(1, 1), []  # type: ignore

    def configure_optimizers(self) -> Any:
        return torch.optim.SGD(self.parameters(), lr=1e-6)

    def training_step(self, numbers: Any) -> Any:  # type: ignore
        self.seen += numbers.tolist()
        return self.layer(numbers.float()[:, None]).mean()


def test_lightning_saves_into_the_cluster() -> None:
    quiet = {"logger": False, "enable_progress_bar": False, "enable_model_summary": False}

    def fit(epochs: int) -> list[int]:
        return run_lines("lightning_lines", capstan=capstan, lightning=lightning, model=Model(),
                         decode=lambda sample: sample.number,
                         StatefulDataLoader=StatefulDataLoader,
                         options={"max_epochs": epochs, **quiet})["model"].seen

    with warns("no last checkpoint"):
        seen = fit(1)
    seen += fit(2)
    assert seen == [sample.number for batch in capstan.Dataset(
        "capstan:///images", batch=24, epochs=2) for sample in batch]
    # Both take one slash for a local path, which the preload library serves.
    lightning.Trainer(default_root_dir="capstan:/one", max_steps=1, **quiet).fit(
        Model(), torch.utils.data.DataLoader(range(4)))  # type: ignore
    fsspec.open("capstan:/one/file", "wb").open().close()
    assert len(fsspec.filesystem("capstan").find("/one")) == 2
    assert not os.path.exists("capstan:")
    with mock.patch("capstan._frameworks._LOOPS", ("_Renamed",)), raises("call its set_epoch()"):
        fit(3)


def test_lightning_keeps_and_finds_checkpoints_as_in_a_local_directory() -> None:
    def fit(top: str, name: str | None, epochs: int, start: str | None = None) -> int:
        model = Model()
        saver = lightning.pytorch.callbacks.ModelCheckpoint(name and f"{top}/{name}",
                                                            save_last=True)
        lightning.Trainer(max_epochs=epochs, callbacks=[saver], default_root_dir=top, logger=False,
                          enable_progress_bar=False, enable_model_summary=False).fit(
            model, torch.utils.data.DataLoader(torch.arange(3)), ckpt_path=start)
        return len(model.seen)

    def runs(top: str) -> tuple[list[int], list[str]]:
        with warns("no last checkpoint"):
            steps = [fit(top, "first", 1, "last"),
                     fit(top, "tuned", 3, f"{top}/first/epoch=0-step=3.ckpt"),
                     fit(top, "tuned", 4, "last"),
                     fit(top, "tuned", 6, f"{top}/tuned/epoch=3-step=12.ckpt"),
                     fit(top, None, 1), fit(top, None, 2, "last")]
        system, path = fsspec.core.url_to_fs(top)
        return steps, [name[len(path):] for name in system.find(path)]

    assert runs("capstan:///rules") == runs(os.path.abspath("rules"))
    kind = lightning.pytorch.callbacks.ModelCheckpoint
    with mock.patch.object(kind, "setup", kind.setup):
        with without(kind, "_should_remove_checkpoint"), without(kind, "_find_last_checkpoints"):
            _lightning._wrap(kind.__module__)
        with raises("save to a mount"):
            fit("capstan:///rules", "refused", 1)
        assert fit(os.path.abspath("rules"), "local", 1) == 3
