# SPDX-License-Identifier: BSD-3-Clause
"""Lightning's Trainer on an IterableDataset: test_lightning.py DATASET DIRECTORY RANKS

DATASET has 96 samples. With 2 ranks it tries some DataLoaders, then trains for two epochs
and a part of the third, and all its processes are killed. With 3 it goes on from the
checkpoint in DIRECTORY. Lightning starts the ranks itself, and sets no RANK.
"""
import logging
import os
import signal
import sys
import warnings

import lightning
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader
from torchdata.stateful_dataloader import StatefulDataLoader

import capstan.torch

path, directory, ranks = sys.argv[1], sys.argv[2], int(sys.argv[3])
BATCH, STEPS, EPOCHS = 12, 8, 4
warnings.simplefilter("ignore")
logging.disable(logging.INFO)


def make(**options):
    return capstan.torch.IterableDataset(path, transform=lambda sample: sample.number,
                                         batch=BATCH, seed=3, **options)


def epoch_order(epoch):
    with capstan.Dataset(path, batch=BATCH, seed=3, epoch=epoch, _part=(0, 1)) as data:
        return [sample.number for batch in data for sample in batch]


class Model(lightning.LightningModule):
    """Its checkpoints hold what it was trained on: seen[loader][epoch], of all ranks."""

    def __init__(self, loaders, last_step=None):
        super().__init__()
        self.layer, self.seen = torch.nn.Linear(1, 1), {}
        self.loaders, self.last_step = loaders, last_step

    def train_dataloader(self):
        return self.loaders()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=1e-6)

    def training_step(self, batches):
        for name, numbers in batches.items():
            seen = self.seen.setdefault(name, {}).setdefault(self.current_epoch, [])
            seen += self.all_gather(numbers).flatten().tolist()
        if self.global_step == self.last_step:
            os.killpg(0, signal.SIGKILL)
        return self.layer(numbers.float()[:, None]).square().mean()

    def on_save_checkpoint(self, checkpoint):
        checkpoint["seen"] = self.seen

    def on_load_checkpoint(self, checkpoint):
        self.seen = checkpoint["seen"]


def fit(model, epochs, checkpoint=None, **options):
    options.setdefault("enable_checkpointing", "callbacks" in options)
    lightning.Trainer(accelerator="cpu", strategy="ddp", devices=ranks, max_epochs=epochs,
                      logger=False, enable_progress_bar=False, enable_model_summary=False,
                      **options).fit(model, ckpt_path=checkpoint)
    return model.seen


def check(seen, epochs, steps=STEPS, shape=list):
    assert seen
    for name, orders in seen.items():
        assert list(orders) == list(range(epochs)), (name, orders)
        for epoch, order in orders.items():
            assert shape(order) == shape(epoch_order(epoch)[:steps * BATCH]), (name, epoch)


def plain(persistent=True):
    return {"none": DataLoader(make(), batch_size=None),
            "own": DataLoader(make(workers=2), batch_size=None),
            "workers": DataLoader(make(), batch_size=None, num_workers=3),
            "persistent": DataLoader(make(), batch_size=None, num_workers=2,
                                     persistent_workers=persistent)}


def stateful():
    return {"none": StatefulDataLoader(make(), batch_size=None),
            "own": StatefulDataLoader(make(workers=1), batch_size=None),
            "workers": StatefulDataLoader(make(), batch_size=None, num_workers=3)}


def saved(step):
    return f"{directory}/step={step}.ckpt"


assert all(sorted(epoch_order(epoch)) == list(range(96)) for epoch in range(EPOCHS))
assert len({tuple(epoch_order(epoch)) for epoch in range(EPOCHS)}) == EPOCHS
if ranks == 2:
    early = plain()  # made before there are ranks
    check(fit(Model(lambda: early), 2), 2)
    check(fit(Model(plain), 3, limit_train_batches=2), 3, steps=2)
    check(fit(Model(lambda: plain(False)), 2, reload_dataloaders_every_n_epochs=1), 2)
    print("ok: epochs", flush=True)
    saver = ModelCheckpoint(directory, "{step}", every_n_train_steps=4, save_top_k=-1)
    fit(Model(stateful, last_step=2 * STEPS + 6), EPOCHS, callbacks=[saver])
    sys.exit("it was not killed")
check(fit(Model(stateful), EPOCHS, saved(2 * STEPS + 4)), EPOCHS)
# From behind an epoch's last batch. Workers then take their turns from another one on.
check(fit(Model(stateful), 3, saved(2 * STEPS)), 3, shape=sorted)
print("ok: resumed", flush=True)
