# SPDX-License-Identifier: BSD-3-Clause
"""Train with Lightning, which saves and requeues at SIGUSR1: lightning_trainer.py DIRECTORY

In a job's first attempt, it waits for that signal after three steps, if the file `pause` exists.
"""
import os
import pathlib
import sys
import time

import capstan.torch  # noqa: F401 (it registers capstan://)
import lightning
import torch


class Model(lightning.LightningModule):
    def __init__(self) -> None:
        super().__init__()
        torch.manual_seed(0)
        self.layer = torch.nn.Linear(500, 500)

    def on_train_batch_start(self, batch: torch.Tensor, index: int) -> None:
        if self.global_step == 3 and os.path.exists("pause"):
            pathlib.Path(f"paused-{self.global_rank}").touch()
            while not self.trainer.received_sigterm:
                time.sleep(0.1)
            os._exit(0)

    def training_step(self, batch: torch.Tensor) -> torch.Tensor:
        self.print("step", self.global_step, flush=True)
        return self.layer(batch).sub(self.global_step).square().mean()

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.SGD(self.parameters(), lr=0.01, momentum=0.9)


model = Model()
trainer = lightning.Trainer(default_root_dir=sys.argv[1], num_nodes=2, devices=1, strategy="ddp",
                            max_steps=6, logger=False, enable_progress_bar=False)
trainer.fit(model, torch.utils.data.DataLoader(torch.ones(40, 500)))
model.print("weights", model.layer.weight.double().sum().item().hex())
