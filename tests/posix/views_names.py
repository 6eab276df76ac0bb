# SPDX-License-Identifier: BSD-3-Clause
"""Steps of views.py that change names. In each, an observer fills its caches, another actor
changes something, and the observer uses the paths at once."""
import contextlib
import os
from typing import Any, Iterator

from views_world import Actor, World, expect

DIRECTORIES = ("d0", "d1", "d2")
FILES = ("f0", "f1", "f2")
DIRECTORY_LINK, FILE_LINK = "current", "latest"


def any_directory(world: World, depth: int = 2) -> str:
    """Draw a path to a directory that exists, perhaps through a link."""
    path = world.top
    for _ in range(world.rng.randint(0, depth)):
        below = f"{path}/{world.rng.choice(DIRECTORIES + (DIRECTORY_LINK,))}"
        if os.path.isdir(world.oracle.root + below):
            path = below
    return path


def any_file(world: World, directory: str = "") -> str:
    return f"{directory or any_directory(world)}/{world.rng.choice(FILES)}"


def provide(world: World, *files: str) -> None:
    """Make the files that are missing, and their directories."""
    for path in files:
        maker = world.actor(lambda actor: actor.way in ("default", "preload"))
        if not os.path.lexists(world.oracle.root + os.path.dirname(path)):
            world.play(maker, "mkdir", os.path.dirname(path))
        if not os.path.exists(world.oracle.root + path):
            world.play(maker, "write", path, world.data())


def any_use(world: World, actor: Actor, path: str) -> tuple[Any, ...]:
    rng, directory = world.rng, os.path.dirname(path)
    kind = rng.choice(("flock", "fcntl", "excl"))
    lock = directory + ("/name.lock" if kind == "excl" else "/lock")
    uses: list[tuple[Any, ...]] = [
        ("read", path), ("read", path), ("write", path, world.data()),
        ("write", path, world.data()), ("unlink", path), ("stat", path), ("copy_out", path),
        ("listdir", directory), ("mkdir", f"{directory}/{rng.choice(DIRECTORIES)}"),
        ("truncate", path, rng.randrange(9)), ("chmod", path, rng.choice((0o600, 0o644, 0o666))),
        ("rename", path, any_file(world)), ("link", path, any_file(world)),
        ("look_locked", path, lock, kind), ("look_locked", path, lock, kind)]
    if not actor.is_mpi:
        flags = rng.choice((0, os.O_APPEND, os.O_CREAT, os.O_CREAT | os.O_EXCL))
        uses.append(("write", path, world.data(), flags))
    return rng.choice([use for use in uses if actor.can(use[0])])


@contextlib.contextmanager
def observed(world: World, *paths: str) -> Iterator[None]:
    """Have an actor look at files before the change, and use them after it."""
    observer = world.actor(lambda actor: True)
    for path in paths:
        world.play(observer, "read" if observer.is_mpi or world.rng.random() < 0.3 else "stat",
                   path)
    yield
    for path in world.rng.sample(paths, len(paths)):
        if world.rng.random() < 0.3 and observer.can("stat"):
            world.play(observer, "stat", world.rng.choice(paths))
        world.play(observer, *any_use(world, observer, path))


def written_file(world: World) -> None:
    path = any_file(world)
    with observed(world, path):
        world.play(world.actor(lambda actor: True), "write", path, world.data())


def removed_file(world: World) -> None:
    path = any_file(world)
    provide(world, path)
    with observed(world, path):
        world.play(world.actor(lambda actor: True), "unlink", path)


def moved_file(world: World) -> None:
    old, new = any_file(world), any_file(world)
    provide(world, old)
    with observed(world, old, new):
        world.play(world.actor(), "rename", old, new)
        if world.rng.random() < 0.5:
            provide(world, old)


def replaced_linked_file(world: World) -> None:
    """Replace a file while a hard link keeps the old one."""
    path, backup, changer = any_file(world), any_file(world), world.actor()
    provide(world, path)
    with observed(world, path, backup):
        world.play(changer, "link", path, backup)
        world.play(changer, "write", path + ".new", world.data())
        world.play(changer, "rename", path + ".new", path)


def moved_directory(world: World) -> None:
    old = f"{any_directory(world, 1)}/{world.rng.choice(DIRECTORIES)}"
    new = f"{any_directory(world, 1)}/{world.rng.choice(DIRECTORIES)}"
    path, changer = any_file(world, old), world.actor()
    if os.path.isdir(world.oracle.root + new):
        world.play(world.actor(lambda actor: actor.way in ("default", "preload")),
                   "remove_tree", new)
    provide(world, path)
    with observed(world, path, f"{new}/{os.path.basename(path)}"):
        if world.play(changer, "rename", old, new) and world.rng.random() < 0.8:
            world.play(changer, "mkdir", old)


def remade_directory(world: World) -> None:
    directory = f"{any_directory(world, 1)}/{world.rng.choice(DIRECTORIES)}"
    path = any_file(world, directory)
    changer = world.actor(lambda actor: actor.way in ("default", "preload"))
    provide(world, path)
    with observed(world, path):
        world.play(changer, "remove_tree", directory)
        world.play(changer, "mkdir", directory)


def remade_after_own_rename(world: World) -> None:
    """An actor renames a directory, another remakes it, and the first makes a name in it."""
    base, renamer = world.fresh_name(), world.actor()
    changer = world.actor(lambda actor: actor.way in ("default", "preload"))
    for path in "", "/old":
        changer.do("mkdir", base + path)
    changer.do("write", base + "/old/file", b"1")
    renamer.do("stat", base + "/old/file")
    renamer.do("rename", base + "/old", base + "/new")
    if world.rng.random() < 0.5:
        changer.do("remove_tree", base + "/new")
    else:
        changer.do("rename", base + "/new", base + "/away")
    changer.do("mkdir", base + "/new")
    renamer.do("mkdir", base + "/new/made")
    expect(f"{renamer.name}: a new name in a remade directory",
           changer.do("listdir", base + "/new"), ["made"])


def repointed_link(world: World) -> None:
    parent, changer = any_directory(world, 1), world.actor()
    if world.rng.random() < 0.7:
        link, texts = f"{parent}/{DIRECTORY_LINK}", world.rng.sample(DIRECTORIES, 2)
        path = any_file(world, link)
    else:
        link, texts = f"{parent}/{FILE_LINK}", world.rng.sample(FILES, 2)
        path = link
    provide(world, *(f"{parent}/{text}{path[len(link):]}" for text in texts))
    if not os.path.lexists(world.oracle.root + link):
        world.play(changer, "symlink", link, texts[0])
    with observed(world, path if path != link else f"{parent}/{texts[0]}"):
        world.play(world.actor(lambda actor: True), "read", path)
        if world.rng.random() < 0.5:
            world.play(changer, "symlink", link + ".new", texts[1])
            world.play(changer, "rename", link + ".new", link)
        else:
            world.play(changer, "unlink", link)
            world.play(changer, "symlink", link, texts[1])
        for actor in world.actors if path == link else ():
            world.play(actor, "read", path)


def moved_working_directory(world: World) -> None:
    """`..` leads to where the working directory is now."""
    base, worker, mover = world.fresh_name(), world.actor(), world.actor()
    if worker.is_mount:
        mover = worker  # Linux itself resolves `..`, by what its mount has seen
    for path in "", "/old", "/new", "/old/a", "/old/a/b":
        mover.do("mkdir", base + path)
    worker.do("enter", base + "/old/a/b")
    try:
        worker.do("write_here", "../../first")
        mover.do("rename", base + "/old/a", base + "/new/a")
        worker.do("write_here", "../../second")
    finally:
        worker.do("enter", "/")
    expect(f"{worker.name}: a new file in ../..", mover.do("listdir", base + "/new"),
           ["a", "second"])


STEPS = [written_file, written_file, removed_file, moved_file, moved_file, moved_file,
         replaced_linked_file, replaced_linked_file, moved_directory, moved_directory,
         remade_directory, remade_after_own_rename, repointed_link, moved_working_directory]
