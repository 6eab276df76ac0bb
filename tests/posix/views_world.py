# SPDX-License-Identifier: BSD-3-Clause
"""The actors of views.py, and the oracle that their answers are compared with."""
import errno
import os
import pickle
import random
import subprocess
import sys
from typing import Any, Callable

import views_actor
from views_actor import Answer


class Broken(Exception):
    """A promise does not hold."""


class Unfit(Exception):
    """No actor can play a step."""


class Actor:
    """A process with one way to the cluster."""

    def __init__(self, way: str, root: str, preload: str) -> None:
        self.way, self.name = way, f"{way} {os.path.basename(root)}"
        self.is_mpi = way == "mpi"
        self.is_mount = way in ("default", "close-to-open")
        self.process = subprocess.Popen(
            [sys.executable, views_actor.__file__, "mpi" if self.is_mpi else "posix", root],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env={**os.environ, "LD_PRELOAD": preload} if way == "preload" else None)

    def can(self, call: str) -> bool:
        if call == "look_locked":
            return self.is_mount
        return hasattr(views_actor.Mpi if self.is_mpi else views_actor.Posix, call)

    def start(self, call: str, *arguments: Any) -> None:
        pickle.dump((call, arguments), self.process.stdin)
        self.process.stdin.flush()

    def answer(self) -> Answer:
        return pickle.load(self.process.stdout)

    def ask(self, call: str, *arguments: Any) -> Answer:
        self.start(call, *arguments)
        return self.answer()

    def finish(self, call: str) -> Any:
        """Return the value of a call that must succeed."""
        error, value = self.answer()
        if error:
            raise Broken(f"{self.name}: {call}: {os.strerror(error)}")
        return value

    def do(self, call: str, *arguments: Any) -> Any:
        self.start(call, *arguments)
        return self.finish(call)

    def end(self) -> None:
        self.process.stdin.close()
        self.process.wait()


def brief(value: Any) -> str:
    text = repr(value)
    return text if len(text) < 100 else text[:100] + "..."


def expect(what: str, got: Any, wanted: Any) -> None:
    if got != wanted:
        raise Broken(f"{what}: {brief(got)}, not {brief(wanted)}")


class World:
    """One seed's tree: `top` in the cluster, and the same in the oracle's local directory."""

    def __init__(self, actors: list[Actor], oracle: str, top: str, seed: int) -> None:
        self.actors, self.top = actors, top
        self.rng = random.Random(seed)
        self.oracle = views_actor.Posix(oracle)
        self.history: list[str] = []
        self.serial = 0

    def actor(self, fits: Callable[[Actor], bool] = lambda actor: not actor.is_mpi) -> Actor:
        fitting = [actor for actor in self.actors if fits(actor)]
        if not fitting:
            raise Unfit
        return self.rng.choice(fitting)

    def fresh_name(self) -> str:
        self.serial += 1
        return f"{self.top}.bytes/{self.serial}"

    def data(self) -> bytes:
        return self.rng.randbytes(self.rng.choice((1, 5, 100, 5000, 70000)))

    def play(self, actor: Actor, call: str, *arguments: Any) -> bool:
        """Make a call in the cluster and on the oracle, and compare. Return its success."""
        self.history.append(f"{actor.name}: {call} {' '.join(map(brief, arguments))}")
        error, value = actor.ask(call, *arguments)
        wanted = views_actor.attempt(lambda: getattr(self.oracle, call)(*arguments))
        if not (error and wanted[0]):
            expect(self.history[-1], (errno.errorcode.get(error), value),
                   (errno.errorcode.get(wanted[0]), wanted[1]))
        return not error

    def compare_trees(self) -> None:
        """Compare every name and byte, as an actor without a cache of files sees them."""
        actor = self.actor(lambda actor: actor.way in ("default", "preload"))
        for directory, _, files in os.walk(self.oracle.root + self.top):
            path = os.path.relpath(directory, self.oracle.root)
            self.play(actor, "listdir", path)
            for name in files:
                self.play(actor, "stat", f"{path}/{name}")
                self.play(actor, "read", f"{path}/{name}")
