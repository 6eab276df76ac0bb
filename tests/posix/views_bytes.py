# SPDX-License-Identifier: BSD-3-Clause
"""Steps of views.py that concern the bytes and the rights of one new file."""
import json
import os
import shutil
import subprocess
import time

from views_world import Actor, Unfit, World, expect

OWNER, GROUP = 51001, 55000
USERS = [(OWNER, OWNER, []), (51002, 51002, [GROUP]), (51003, 51003, [])]  # as the mode's bits


def is_mount(actor: Actor) -> bool:
    return actor.is_mount


def is_current(actor: Actor) -> bool:
    """True if the actor's next call sees every write that has returned."""
    return actor.way in ("default", "preload")


def new_file(world: World, data: bytes = b"") -> str:
    path = world.fresh_name()
    world.actor(is_current).do("write", path, data)
    return path


def appends(world: World) -> None:
    """Appends take turns, and a follower reads no zeros."""
    path, length = new_file(world), world.rng.choice((100, 300, 3000, 50000, 1 << 20, 1500000))
    count, follower = max(3, min(150, 1000000 // length)), world.actor(is_current)
    first = world.actor(lambda actor: not actor.is_mpi and actor is not follower)
    second = world.actor(lambda actor: not actor.is_mpi and actor not in (first, follower))
    records = [letter * (length - 1) + b"\n" for letter in (b"a", b"b")]
    follower.start("follow", path, 2 * count * length)
    for writer, record in zip((first, second), records):
        writer.start("log", path, record, count, os.O_APPEND)
    errors = [first.answer()[0], second.answer()[0]]
    followed = follower.finish("follow")
    whole, what = follower.do("read", path), f"{first.name} and {second.name} append {length}"
    expect(what, errors, [0, 0])
    expect(f"{what}: whole records", [whole.splitlines(True).count(one) for one in records],
           [count, count])
    expect(f"{what}: {follower.name} follows: zeros", followed.count(0), 0)
    expect(f"{what}: {follower.name} follows", followed, whole)


def growing_file(world: World) -> None:
    """A follower reads no zeros of a writer that does not append, either."""
    path, length = new_file(world), world.rng.choice((100, 3000, 50000))
    count, follower = min(200, 2000000 // length), world.actor(is_current)
    writer = world.actor(lambda actor: is_current(actor) and actor is not follower)
    follower.start("follow", path, count * length)
    error, _ = writer.ask("log", path, b"x" * length, count, 0)
    followed = follower.finish("follow")
    expect(f"{writer.name} writes {length}, {follower.name} follows: error, zeros, bytes",
           (error, followed.count(0), len(followed)), (0, 0, count * length))


def nearby_extents(world: World, offset: int) -> list[tuple[int, int]]:
    """Draw small reads from an offset on: records, or a stream with tiny reads beside it."""
    rng, length = world.rng, world.rng.choice((80, 512, 3000))
    if rng.random() < 0.3:
        return [(offset + 2 * i * length, length) for i in range(12)]
    return [(rng.randrange(offset + 70000), 100) if i % 5 == 4
            else (offset + i * length, rng.randint(1, 2 * length)) for i in range(16)]


def change_near(world: World, writer: Actor, content: bytearray, offset: int) -> str:
    """Write, truncate or allocate at an offset, in the file and in its expected content."""
    data = world.rng.choice((None, b"", world.data(), world.data()))
    time.sleep(world.rng.choice((0, 0.015)))  # the reader's lease lasts, or has ended
    writer.do("change_held", offset, data)
    content.extend(bytes(max(0, offset - len(content))))
    content[offset:None if data is None else offset + len(data)] = data or b""
    return f"{writer.name} changes {data if data is None else len(data)} bytes at {offset}"


def nearby_reads(world: World) -> None:
    """Small reads near each other come from blocks, and still see each change that has returned."""
    content = bytearray(world.rng.randbytes(world.rng.choice((20000, 200000))))
    path = new_file(world, bytes(content))
    reader = world.actor(lambda actor: is_current(actor) or actor.is_mpi)
    writer = world.actor(lambda actor: is_current(actor) and actor is not reader)
    reader.do("hold", path, os.O_RDONLY)
    writer.do("hold", path, os.O_RDWR)
    what = "nothing has changed"
    try:
        for _ in range(4):
            extents = nearby_extents(world, world.rng.randrange(len(content) + 1))
            for is_last in False, True:
                expect(f"{what}, {reader.name} reads {extents}", reader.do("read_held", extents),
                       [content[offset:offset + length] for offset, length in extents])
                if not is_last:
                    what = change_near(world, writer, content, world.rng.choice(extents[8:])[0] + 1)
                    extents.reverse()
    finally:
        reader.do("release")
        writer.do("release")


def renamed_before_close(world: World) -> None:
    path, writer, data = new_file(world, b"old"), world.actor(), world.data()
    reader = world.actor(lambda actor: actor is not writer)
    writer.do("hold", path + ".new", os.O_WRONLY | os.O_CREAT)
    try:
        writer.do("write_held", data)
        writer.do("rename", path + ".new", path)
        expect(f"{writer.name} renames, {reader.name} reads", reader.do("read", path), data)
    finally:
        writer.do("release")


def mapped_under_lock(world: World) -> None:
    path, first = new_file(world, bytes(4096)), world.actor(is_mount)
    pair = first, world.actor(lambda actor: actor.is_mount and actor is not first)
    for actor in pair:
        actor.do("hold", path, os.O_RDWR)
    try:
        counts = [pair[turn % 2].do("count_in_pages") for turn in range(4)]
    finally:
        for actor in pair:
            actor.do("release")
    expect(f"{pair[0].name} and {pair[1].name} count", counts, [1, 2, 3, 4])


def sent_file(world: World) -> None:
    """sendfile(2) is current; on a mount some kernels need O_DIRECT for that."""
    path, sender = new_file(world, b"old"), world.actor(is_current)
    writer = world.actor(lambda actor: actor is not sender)
    sender.do("hold", path, os.O_RDONLY | (os.O_DIRECT if sender.is_mount else 0))
    try:
        for data in b"old", b"new", b"new and more":
            writer.do("write", path, data)
            expect(f"{sender.name} sends", sender.do("send_held"), data)
    finally:
        sender.do("release")


def asynchronous_read(world: World) -> None:
    """POSIX aio reads the bytes. The preload library may refuse it."""
    data, reader = world.data(), world.actor()
    reader.do("hold", new_file(world, data), os.O_RDONLY)
    error, got = reader.ask("read_held_by_aio", len(data))
    reader.do("release")
    if reader.is_mount or not error:
        expect(f"{reader.name} reads by aio", got, data)


def count_syncs() -> int:
    values: list[int] = []
    json.loads(subprocess.check_output([os.environ["VIEWS_CAPSTAN"], "status", "--json"]),
               object_hook=lambda pairs: values.append(pairs.get("syncs", 0)))
    return sum(values)


def synchronous_write(world: World) -> None:
    writer, flag = world.actor(), world.rng.choice((os.O_SYNC, os.O_DSYNC))
    writer.do("hold", new_file(world, b"old"), os.O_WRONLY | flag)
    before = count_syncs()
    writer.do("write_held", b"new")
    after = count_syncs()
    writer.do("release")
    expect(f"{writer.name} writes with {flag:#o}: synced", after > before, True)


def directory_time(world: World) -> None:
    """A new name changes its directory's time, also one that lies in the future."""
    directory, watcher = world.fresh_name(), world.actor(is_current)
    watcher.do("mkdir", directory)
    watcher.do("set_mtime", directory, time.time_ns() + 7200 * 10**9)
    times = {watcher.do("mtime", directory)}
    for i in range(6):
        world.actor(lambda actor: True).do("write", f"{directory}/{i}", b"")
        times.add(watcher.do("mtime", directory))
    expect("different times of a directory", len(times), 7)


def owned_file(world: World, data: bytes, mode: int) -> str:
    if os.geteuid() != 0:
        raise Unfit
    path, maker = new_file(world, data), world.actor(is_current)
    maker.do("chown", path, OWNER, GROUP)
    maker.do("chmod", path, mode)
    return path


def program_of_others(world: World) -> None:
    """A program runs if, and only if, it has the caller's x bit."""
    mode = world.rng.choice((0o711, 0o744, 0o754, 0o745, 0o655, 0o4754, 0o4750))
    with open(shutil.which("id"), "rb") as program:
        path, runner = owned_file(world, program.read(), mode), world.actor(is_mount)
    for user, bit in world.rng.sample(list(zip(USERS, (0o100, 0o010, 0o001))), 3):
        error, _ = runner.ask("run_as", user, path)
        expect(f"{runner.name}: user {user[0]} runs {mode:o}", not error, bool(mode & bit))


def write_of_others(world: World) -> None:
    """A write needs the caller's w bit, and takes the setuid and setgid bits away."""
    mode = world.rng.choice((0o644, 0o664, 0o666, 0o2775, 0o4775, 0o6777))
    path, writer = owned_file(world, b"old", mode), world.actor(is_mount)
    user, bit = world.rng.choice(list(zip(USERS, (0o200, 0o020, 0o002))))
    what = f"{writer.name}: user {user[0]} writes {mode:o}"
    error, _ = writer.ask("write_as", user, path, world.rng.choice((os.O_WRONLY, os.O_RDWR)))
    expect(what, not error, bool(mode & bit))
    expect(f"{what}: mode", oct(world.actor(is_current).do("stat", path)[0] & 0o7777),
           oct(mode if error else mode & 0o777))


STEPS = [appends, growing_file, nearby_reads, renamed_before_close, mapped_under_lock, sent_file,
         asynchronous_read, synchronous_write, directory_time, program_of_others, write_of_others]
