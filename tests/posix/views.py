# SPDX-License-Identifier: BSD-3-Clause
"""The model test of one view: mounts of both modes, the preload library and MPI programs take
random steps on one tree. The oracle is a local directory: doc/mounts.md promises that every
call sees the names, and every open the bytes, that others have finished with.

A seed ends at its first broken promise, which is printed with the calls that led to it.
"""
import argparse
import os
import sys

import views_bytes
import views_names
from views_world import Actor, Broken, Unfit, World


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--steps", type=int, default=40, help="of each seed")
    parser.add_argument("--only", action="append", help="the name of a step to draw")
    parser.add_argument("--preload", default="", help="the preload library")
    parser.add_argument("oracle", help="an empty local directory")
    parser.add_argument("actors", nargs="+", metavar="WAY=ROOT",
                        help="WAY: default, close-to-open, preload or mpi")
    return parser.parse_args()


def play(world: World, options: argparse.Namespace) -> bool:
    steps = [step for step in views_names.STEPS + views_bytes.STEPS
             if not options.only or step.__name__ in options.only]
    maker, name = world.actor(views_bytes.is_current), "start"
    try:
        world.play(maker, "mkdir", world.top)
        maker.do("mkdir", world.top + ".bytes")
        for _ in range(options.steps):
            step = world.rng.choice(steps)
            name = step.__name__
            try:
                step(world)
            except Unfit:
                pass
        name = "the end"
        world.compare_trees()
    except Broken as broken:
        print(*world.history[-12:], f"BROKEN in {name}: {broken}", sep="\n", flush=True)
        return False
    return True


def main() -> None:
    options = parse_options()
    os.umask(0o022)
    actors = [Actor(*text.split("=", 1), options.preload) for text in options.actors]
    broken = []
    for seed in range(options.first, options.first + options.seeds):
        print("seed", seed, flush=True)
        if not play(World(actors, options.oracle, f"views-{os.getpid()}-{seed}", seed), options):
            broken.append(seed)
    for actor in actors:
        actor.end()
    if broken:
        sys.exit(f"seeds with broken promises: {broken}")


if __name__ == "__main__":
    main()
