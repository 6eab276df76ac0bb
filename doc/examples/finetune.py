# SPDX-License-Identifier: BSD-3-Clause
"""Train a small language model on a folder of text files, with Hugging Face's Trainer.

    torchrun --nproc_per_node 2 finetune.py TEXTS RESULTS

It uses ordinary paths, and nothing of Capstan: doc/jobs.md runs it in a job. At SIGUSR1
or SIGTERM it saves and ends, and the same command then resumes.
"""
import argparse
import os
import pathlib
import signal
from typing import Any

import torch
import transformers

LENGTH = 64  # bytes of a sample


class Texts(torch.utils.data.Dataset):
    """The first bytes of each file."""

    def __init__(self, folder: str) -> None:
        self.files = sorted(pathlib.Path(folder).iterdir())

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, index: int) -> dict[str, torch.Tensor]:
        tokens = torch.tensor(list(self.files[index].read_bytes()[:LENGTH].ljust(LENGTH)))
        return {"input_ids": tokens, "labels": tokens}


class SaveAtWarning(transformers.TrainerCallback):
    def __init__(self) -> None:
        self.warnings: list[int] = []
        for number in signal.SIGUSR1, signal.SIGTERM:
            signal.signal(number, lambda number, frame: self.warnings.append(number))

    def on_step_end(self, args: Any, state: Any, control: Any, **others: Any) -> None:
        warned = torch.tensor(len(self.warnings), device=args.device)
        if torch.distributed.is_initialized():
            torch.distributed.all_reduce(warned)  # all ranks stop after the same step
        if warned:
            control.should_save = control.should_training_stop = True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("texts")
    parser.add_argument("results")
    parser.add_argument("--steps", type=int, default=1000, help="the step at which to stop")
    args = parser.parse_args()

    if not torch.cuda.is_available():  # else several ranks cannot load their checkpoint
        os.environ["ACCELERATE_TORCH_DEVICE"] = "cpu"
    settings = transformers.TrainingArguments(
        args.results, max_steps=args.steps, save_steps=100, save_total_limit=2, logging_steps=10,
        use_cpu=not torch.cuda.is_available(), disable_tqdm=True, report_to=[])
    transformers.set_seed(0)
    model = transformers.GPT2LMHeadModel(transformers.GPT2Config(
        vocab_size=256, n_positions=LENGTH, n_embd=32, n_layer=1, n_head=2,
        bos_token_id=0, eos_token_id=0))
    trainer = transformers.Trainer(model, settings, train_dataset=Texts(args.texts),
                                   callbacks=[SaveAtWarning()])
    trainer.train(transformers.trainer_utils.get_last_checkpoint(args.results))
    if trainer.is_world_process_zero():
        print(f"stopped after step {trainer.state.global_step}", flush=True)


if __name__ == "__main__":
    main()
