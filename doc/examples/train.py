# SPDX-License-Identifier: BSD-3-Clause
"""Train a classifier on a folder of pictures, such as photos/cat/0001.jpg.

    capstan pack photos capstan:///photos
    mpirun -n 2 python3 train.py capstan:///photos capstan:///checkpoint

If the job is killed, the same command resumes at the last checkpoint, also within an
epoch and on another number of ranks. `torchrun --nproc_per_node 2 train.py ...` works too,
and needs no mpi4py, but Debian 12's torchrun fails with any program.

At SIGUSR1 or SIGTERM, which `capstan run` and Slurm send as warnings, it saves and ends.
"""
import argparse
import errno
import signal

import capstan.torch
import numpy
import torch

SIDE = 32  # pixels


def decode(sample: capstan.Sample) -> tuple[torch.Tensor, int]:
    picture = capstan.torch.image(sample).resize((SIDE, SIDE))
    return torch.from_numpy(numpy.array(picture)).flatten() / 255, sample.label


def resume(path: str, parts: dict) -> int:
    """Load the checkpoint into the parts, and return its step, or 0 without one."""
    try:
        state, step = capstan.torch.load_checkpoint(path)
    except capstan.Error as error:
        if -error.code not in (errno.ENOENT, errno.ENODATA):  # no save has begun, or ended
            raise
        return 0
    for name, part in parts.items():
        part.load_state_dict(state[name])
    return step


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("dataset")
    parser.add_argument("checkpoint")
    parser.add_argument("--batch", type=int, default=8, help="samples of all ranks in a step")
    parser.add_argument("--steps", type=int, default=20, help="the step at which to stop")
    parser.add_argument("--save-every", type=int, default=10, metavar="STEPS")
    args = parser.parse_args()

    capstan.torch.init_process_group()
    torch.manual_seed(0)
    data = capstan.torch.IterableDataset(args.dataset, transform=decode, batch=args.batch,
                                         epochs=None, tail="drop")
    model = torch.nn.Linear(3 * SIDE * SIDE, len(data.classes))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.001, momentum=0.9)
    parts = {"model": model, "optimizer": optimizer, "data": data}
    done = resume(args.checkpoint, parts)
    if done and torch.distributed.get_rank() == 0:
        print(f"resuming after step {done} of {args.steps}", flush=True)
    parallel = torch.nn.parallel.DistributedDataParallel(model)
    warnings = []
    for number in signal.SIGUSR1, signal.SIGTERM:
        signal.signal(number, lambda number, frame: warnings.append(number))

    for step, (images, labels) in zip(range(done + 1, args.steps + 1), data):
        optimizer.zero_grad()
        loss = torch.nn.functional.cross_entropy(parallel(images), labels)
        loss.backward()
        optimizer.step()
        warned = torch.tensor(len(warnings))
        torch.distributed.all_reduce(warned)  # all ranks stop after the same step
        if step % args.save_every == 0 or step == args.steps or warned:
            # All ranks save. The previous checkpoint stays until this one is durable.
            state = {name: part.state_dict() for name, part in parts.items()}
            capstan.save_checkpoint(args.checkpoint, state, meta=step)
            if torch.distributed.get_rank() == 0:
                print(f"saved step {step}, loss {loss.item():.3f}", flush=True)
        if warned:
            break
    data.close()
    torch.distributed.destroy_process_group()


if __name__ == "__main__":
    main()
