# SPDX-License-Identifier: BSD-3-Clause
"""commit_savers.py FRAMEWORK DIRECTORY: real programs for commit_deaths.py, with tiny models.

Each resumes in its framework's usual way, and prints "resumed STEP DIGEST". It then follows its
input. At "save" it goes on to its next checkpoint, and prints "saved STEP DIGEST". At "commit" it
waits for a commit, and prints "safe 0 -". At "die" it is killed, and at the input's end it ends.
Those lines go to descriptor 3 too, since the output is redirected into DIRECTORY.
"""
from __future__ import annotations

import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

out = Path(sys.argv[2])
STEPS_MAX = 10_000
children: list[subprocess.Popen[bytes]] = []


def say(line: str) -> None:
    print(line, flush=True)
    os.write(3, f"\n{line}\n".encode())


def tell(event: str, step: int, arrays: Any = ()) -> None:
    """Print the event, and return when the next save is wanted."""
    digest = hashlib.sha256(b"".join(array.tobytes() for array in arrays)).hexdigest()[:16]
    say(f"{event} {step} {digest}")
    while (order := sys.stdin.readline()) == "commit\n":
        subprocess.run(["capstan", "commit", "--wait", "/run"], check=True)
        say("safe 0 -")
    if order == "die\n":
        for child in children:
            child.kill()
            child.wait()
        os.kill(os.getpid(), signal.SIGKILL)
    if not order:
        sys.exit(0)


def arrays_of(optimizer: Any) -> list[Any]:
    """The weights, and the optimizer's moments."""
    weights = [weight for group in optimizer.param_groups for weight in group["params"]]
    moments = [optimizer.state.get(weight, {}).get("exp_avg", weight) for weight in weights]
    return [tensor.detach().numpy() for tensor in weights + moments]


def trainer() -> None:
    import torch
    import transformers

    class Teller(transformers.TrainerCallback):
        def on_train_begin(self, _: Any, state: Any, control: Any, **given: Any) -> None:
            tell("resumed", state.global_step, arrays_of(given["optimizer"]))

        def on_save(self, _: Any, state: Any, control: Any, **given: Any) -> None:
            tell("saved", state.global_step, arrays_of(given["optimizer"]))

    model = transformers.GPT2LMHeadModel(transformers.GPT2Config(
        vocab_size=500, n_positions=16, n_embd=64, n_layer=2, n_head=2))
    data = [{"input_ids": ids, "labels": ids} for ids in torch.arange(480).reshape(30, 16)]
    arguments = transformers.TrainingArguments(
        str(out), max_steps=STEPS_MAX, save_steps=1, save_total_limit=2, use_cpu=True,
        report_to=[], disable_tqdm=True)
    transformers.Trainer(model, arguments, train_dataset=data, callbacks=[Teller()]).train(
        resume_from_checkpoint=transformers.trainer_utils.get_last_checkpoint(str(out)))


def lightning() -> None:
    import lightning
    import torch

    class Model(lightning.LightningModule):
        def __init__(self) -> None:
            super().__init__()
            self.layer, self.event = torch.nn.Linear(200, 200), "resumed"

        def training_step(self, batch: torch.Tensor) -> torch.Tensor:
            tell(self.event, self.global_step, arrays_of(self.trainer.optimizers[0]))
            self.event, loss = "saved", self.layer(batch).square().mean()
            self.log("loss", loss)
            return loss

        def configure_optimizers(self) -> torch.optim.Optimizer:
            return torch.optim.Adam(self.parameters())

    saver = lightning.pytorch.callbacks.ModelCheckpoint(out, save_last=True, every_n_train_steps=1)
    logger = lightning.pytorch.loggers.CSVLogger(out, flush_logs_every_n_steps=1)
    lightning.Trainer(callbacks=[saver], logger=logger, log_every_n_steps=1, max_steps=STEPS_MAX,
                      enable_progress_bar=False).fit(
        Model(), torch.utils.data.DataLoader(torch.ones(STEPS_MAX, 200)), ckpt_path="last")


def dcp() -> None:
    import torch
    import torch.distributed.checkpoint as checkpoint
    from torch.distributed.checkpoint.state_dict import get_state_dict, set_state_dict

    model = torch.nn.Sequential(torch.nn.Linear(200, 200), torch.nn.Linear(200, 200))
    optimizer = torch.optim.Adam(model.parameters())
    first = max((int(path.name[5:]) for path in out.glob("step-*")), default=0)
    if first:
        state = dict(zip(("model", "optimizer"), get_state_dict(model, optimizer)))
        checkpoint.load(state, checkpoint_id=out / f"step-{first}")
        set_state_dict(model, optimizer, model_state_dict=state["model"],
                       optim_state_dict=state["optimizer"])
    tell("resumed", first, arrays_of(optimizer))
    for step in range(first + 1, STEPS_MAX):
        model(torch.ones(200)).square().mean().backward()
        optimizer.step()
        optimizer.zero_grad()
        checkpoint.save(dict(zip(("model", "optimizer"), get_state_dict(model, optimizer))),
                        storage_writer=checkpoint.FileSystemWriter(out / f"step-{step}",
                                                                   thread_count=3))
        shutil.rmtree(out / f"step-{step - 2}", ignore_errors=True)
        tell("saved", step, arrays_of(optimizer))


def orbax() -> None:
    import numpy
    import orbax.checkpoint as ocp

    manager = ocp.CheckpointManager(out, options=ocp.CheckpointManagerOptions(max_to_keep=2))
    state = {name: numpy.zeros(40_000, "f4") for name in ("moments", "weights")}
    first = manager.latest_step() or 0
    if first:
        state = manager.restore(first, args=ocp.args.StandardRestore(state))
    tell("resumed", first, state.values())
    for step in range(first + 1, STEPS_MAX):
        state = {name: array + numpy.random.rand(array.size).astype("f4")
                 for name, array in state.items()}
        manager.save(step, args=ocp.args.StandardSave(state))
        manager.wait_until_finished()
        tell("saved", step, state.values())


def gmx(*words: str) -> str:
    done = subprocess.run(["gmx", "-quiet", *words], text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert done.returncode == 0, done.stdout
    return done.stdout


def prepare_water() -> None:
    Path("md.top").write_text('#include "oplsaa.ff/forcefield.itp"\n#include "oplsaa.ff/spc.itp"\n'
                              "[ system ]\nwater\n[ molecules ]\n")
    Path("md.mdp").write_text("nsteps = -1\nnstxout = 100\nnstxout-compressed = 50\nnstlog = 100\n"
                              "nstenergy = 100\nrcoulomb = 0.8\nrvdw = 0.8\n"
                              "coulombtype = reaction-field\ntcoupl = v-rescale\n"
                              "tc-grps = system\ntau-t = 1\nref-t = 300\n")
    gmx("solvate", "-cs", "spc216.gro", "-box", "1.86206", "-p", "md.top", "-o", "water.gro")
    gmx("grompp", "-f", "md.mdp", "-p", "md.top", "-c", "water.gro", "-o", "md.tpr")


def gromacs() -> None:
    """mdrun never pauses: it appends to four files, and saves every three seconds. When it
    resumes, it checks their lengths and checksums against its checkpoint."""
    def await_text(name: str, pattern: str, count: int) -> int:
        while len(found := re.findall(pattern, Path(name).read_text())) <= count:
            assert mdrun.poll() is None, said.read_text()
            time.sleep(0.1)
        return int(found[-1] or 0)

    os.chdir(out)
    if not Path("md.tpr").exists():
        prepare_water()
    said, writing = Path("mdrun.out"), r"Writing checkpoint, step (\d+) "
    mdrun = subprocess.Popen("gmx mdrun -deffnm md -cpi -cpt 0.05 -nt 1 -pin off".split(),
                             stdin=subprocess.DEVNULL, stderr=said.open("w"))
    children.append(mdrun)
    try:
        tell("resumed", await_text(str(said), r"infinite ps(?:\.| \(continuing from step (\d+),)",
                                   0))
        while True:
            step = await_text("md.log", writing,
                              len(re.findall(writing, Path("md.log").read_text())))
            while not Path("md.cpt").exists() or \
                    int(re.findall(r"\nstep = (\d+)", gmx("dump", "-cp", "md.cpt"))[0]) < step:
                time.sleep(0.1)
            tell("saved", step)
    except SystemExit:
        mdrun.terminate()
        mdrun.wait()
        for trajectory in "md.trr", "md.xtc":
            text = gmx("check", "-f", trajectory)
            assert not re.search("don't match|incomplete", text, re.I), text


{"trainer": trainer, "lightning": lightning, "dcp": dcp, "orbax": orbax,
 "gromacs": gromacs}[sys.argv[1]]()
