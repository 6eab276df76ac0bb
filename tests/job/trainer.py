# SPDX-License-Identifier: BSD-3-Clause
"""A training program for model.py: trainer.py NAME file|shards

Its weights depend on every step, and on the dataset. It trains up to the step in NAME.gate and
waits there, unless that is the last. After a signal it saves there, and ends. NAME.log tells all.
"""
import hashlib
import os
import signal
import sys
import time

SAVE_EVERY = 4
LAST_STEP = 60
WEIGHT_BYTES = 1_200_000  # on more than one server
RANK = int(os.environ.get("SLURM_PROCID", 0))
RANKS = int(os.environ.get("SLURM_STEP_NUM_TASKS", 1))


def train(weights: bytes, data: bytes, step: int) -> bytes:
    return hashlib.sha256(weights + data[step::1000]).digest() * (WEIGHT_BYTES // 32)


def log(*words: object) -> None:
    with open(f"{sys.argv[1]}.log", "a") as file:
        print(os.environ.get("SLURM_RESTART_COUNT", 0), RANK, *words, file=file)


class OneFile:
    """Capstan's own checkpoint, which is rewritten in place."""

    def load(self) -> tuple[bytes, int]:
        if not fs.exists("/run/checkpoint"):
            return b"", 0
        state, step = capstan.load_checkpoint("capstan:///run/checkpoint", comm="self")
        return state["w"].tobytes(), step

    def save(self, weights: bytes, step: int) -> None:
        if RANK == RANKS - 1:
            capstan.save_checkpoint("capstan:///run/checkpoint",
                                    {"w": numpy.frombuffer(weights, "u1")}, meta=step, comm="self")
            log("saved", step)


class Shards:
    """A directory for each step and a marker, as DeepSpeed has them. Only one is kept."""

    def load(self) -> tuple[bytes, int]:
        if not fs.exists("/run/latest"):
            return b"", 0
        step = int(fs.cat("/run/latest"))
        return b"".join(fs.cat(f"/run/step-{step}/{rank}") for rank in range(RANKS)), step

    def save(self, weights: bytes, step: int) -> None:
        size = WEIGHT_BYTES // RANKS
        fs.makedirs(f"/run/step-{step}", exist_ok=True)
        fs.pipe(f"/run/step-{step}/{RANK}", weights[RANK * size:][:size])
        barrier(f"written-{step}")
        if RANK == 0:
            fs.pipe("/run/latest", b"%d" % step)
            log("saved", step)
            for old in set(fs.glob("/run/step-*")) - {f"/run/step-{step}"}:
                fs.rm(old, recursive=True)
        barrier(f"saved-{step}")


def barrier(name: str) -> None:
    fs.makedirs("/tmp", exist_ok=True)
    fs.pipe(f"/tmp/{name}-{RANK}", b"")
    while not all(fs.exists(f"/tmp/{name}-{rank}") for rank in range(RANKS)):
        time.sleep(0.02)


def main() -> None:
    checkpoint = OneFile() if sys.argv[2] == "file" else Shards()
    data = fs.cat("/data/samples")
    weights, step = checkpoint.load()
    barrier("loaded")
    log("resumed", step)
    while step < LAST_STEP:
        time.sleep(0.1)
        if step < int(os.readlink(f"{sys.argv[1]}.gate")):
            step += 1
            weights = train(weights, data, step)
            if step % SAVE_EVERY == 0:
                checkpoint.save(weights, step)
        elif signals:
            time.sleep(3)  # for servers that would give up, and for a second signal
            checkpoint.save(weights, step)
            log("signals", len(signals))
            return
    fs.pipe(f"/run/weights-{RANK}", weights)


if __name__ == "__main__":
    signals: list[int] = []
    for number in signal.SIGTERM, signal.SIGUSR1:
        signal.signal(number, lambda number, _: signals.append(number))
    import capstan.fsspec
    import numpy
    fs = capstan.fsspec.FileSystem()
    main()
