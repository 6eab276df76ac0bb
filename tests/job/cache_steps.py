# SPDX-License-Identifier: BSD-3-Clause
"""The steps of cache_model.py, and the program of its jobs.

    cache_steps.py PLAN      PLAN is a Plan, as JSON

Each seed has its own directories in `data`, which the job imports, and in `out`. A step acts on
those and on their twins below `oracle`, and must give the same result. Steps depend only on the
seed and the phase, so that those of a killed job can be replayed. Several seeds run at once.
"""
import concurrent.futures
import dataclasses
import errno
import json
import mmap
import os
import pathlib
import random
import subprocess
import sys
import threading
import time
from typing import Any, Callable, Iterator

MIB = 1 << 20
SCRATCH = 2 * 48 * MIB
INPUTS = ["0", "1", "2", "sub/3"]
OUTPUTS = ["a", "b", "c", "d/a", "d/b", "e/a"]
WAYS = ["cached", "dropped", "direct", "mapped", "libcapstan", "mpi"]
STEPS = 8  # of a seed in a phase
THREADS = 6
BULK = 0  # in the place of a seed: reads the large input, and writes the checkpoints
WITHOUT = os.environ.get("MODEL_WITHOUT", "").split(",")
LARGE = 3 * MIB if "large" in WITHOUT else SCRATCH * 11 // 10
CHECKPOINT = MIB if "checkpoints" in WITHOUT else SCRATCH // 4
NOISE = random.Random(0).randbytes(4 * MIB)
Step = tuple[Any, ...]  # the name of a method of Side, and its arguments
mpi_lock = threading.Lock()


@dataclasses.dataclass
class Plan:
    seeds: list[int]
    phases: list[int]
    is_doomed: bool  # the job is killed in its last phase, which leaves the oracle alone
    lost_phase: int | None  # that of the last job, which may be exported in part
    real: str  # the working directory outside the view


def noise(key: int, length: int) -> bytes:
    """Bytes that differ for each key, and in each place."""
    draw = random.Random(key)
    return b"".join(NOISE[(start := draw.randrange(3 * MIB)):start + min(MIB, length - at)]
                    for at in range(0, length, MIB))


def draw_size(draw: random.Random) -> int:
    """Mostly small; sometimes beyond a stripe, or at the edge of a block."""
    limit, = draw.choices([100, 5000, 70_000, 300_000, 5 * MIB // 2], [3, 3, 8, 5, 1])
    size = draw.randrange(limit)
    return size if draw.random() < 0.8 else size & ~4095


def files_of(top: pathlib.Path) -> dict[str, bytes]:
    return {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*")
            if path.is_file()}


def put(path: pathlib.Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def read_by(way: str, path: pathlib.Path, at: int, length: int) -> bytes:
    if way == "libcapstan":
        import capstan.fsspec
        return capstan.fsspec.FileSystem().cat_file(str(path.absolute()), at, at + length)
    if way == "mpi":
        return read_by_mpi(path, at, length)
    with open(os.open(path, os.O_RDONLY | os.O_DIRECT * (way == "direct")), "rb", 0) as file:
        if way != "cached":
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if way == "mapped" and length > 0:
            with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapping:
                return mapping[at:at + length]
        return os.pread(file.fileno(), length, at)


def read_by_mpi(path: pathlib.Path, at: int, length: int) -> bytes:
    from mpi4py import MPI
    content, status = bytearray(length), MPI.Status()
    with mpi_lock:
        file = MPI.File.Open(MPI.COMM_SELF, str(path))
        try:
            (file.Read_at_all if at % 2 else file.Read_at)(at, content, status)
        except MPI.Exception as error:
            raise OSError(errno.EIO if error.Get_error_class() == MPI.ERR_IO else 0,
                          str(error)) from None
        finally:
            file.Close()
    return bytes(content[:status.Get_count(MPI.BYTE)])


class Side:
    """One seed's directories, in the job or in the oracle. Each public method is a step."""

    def __init__(self, top: str, seed: int) -> None:
        self.is_oracle = top == "oracle"
        self.data, self.out = (pathlib.Path(top, name, str(seed)) for name in ("data", "out"))
        self.held: int | None = None
        self.log: int | None = None

    def __call__(self, step: Step) -> Any:
        try:
            return getattr(self, step[0])(*step[1:])
        except OSError as error:
            self.error = error
            return errno.errorcode.get(error.errno, str(error))

    def _read(self, path: pathlib.Path, way: str, start: float, length: int) -> bytes:
        size = path.stat().st_size
        at = int(size * start)
        return read_by("cached" if self.is_oracle else way, path, at, min(length, size - at))

    def read_input(self, name: str, way: str, start: float, length: int) -> bytes:
        return self._read(self.data / name, way, start, length)

    def read(self, name: str, way: str, start: float, length: int) -> bytes:
        return self._read(self.out / name, way, start, length)

    def look(self) -> dict[str, tuple[int, int]]:
        return {str(path.relative_to(self.out)): (path.stat().st_size, path.stat().st_mode)
                for path in self.out.rglob("*") if path.is_file()}

    def hold(self, name: str) -> None:
        """Keep a file open, while later steps change, replace or remove it."""
        fd = os.open(self.out / name, os.O_RDONLY)
        if self.held is not None:
            os.close(self.held)
        self.held = fd

    def read_held(self) -> bytes | None:
        if self.held is None:
            return None
        os.posix_fadvise(self.held, 0, 0, os.POSIX_FADV_DONTNEED)
        return os.pread(self.held, os.fstat(self.held).st_size, 0)

    def write(self, name: str, key: int, length: int) -> None:
        put(self.out / name, noise(key, length))

    def overwrite(self, name: str, key: int, length: int, start: float) -> None:
        with open(self.out / name, "r+b") as file:
            file.seek(int(os.fstat(file.fileno()).st_size * start))
            file.write(noise(key, length))

    def append(self, name: str, key: int, length: int) -> None:
        with open(self.out / name, "ab") as file:
            file.write(noise(key, length))

    def write_log(self, name: str, key: int, length: int) -> None:
        """Append through a descriptor that stays open."""
        if self.log is None:
            self.log = os.open(self.out / name, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
        assert os.write(self.log, noise(key, length)) == length

    def truncate(self, name: str, factor: float) -> None:
        os.truncate(self.out / name, int((self.out / name).stat().st_size * factor))

    def rename(self, name: str, new: str) -> None:
        os.rename(self.out / name, self.out / new)

    def remove(self, name: str) -> None:
        os.remove(self.out / name)


CHANGES = {"write", "overwrite", "append", "write_log", "truncate", "rename", "remove"}


def bulk_steps(phase: int, draw: random.Random) -> Iterator[Step]:
    yield "write", f"step-{phase}", phase, CHECKPOINT
    for _ in range(3):
        yield "read", f"step-{draw.randint(0, phase)}", draw.choice(WAYS), draw.random(), 3 * MIB
    yield "overwrite", f"step-{draw.randint(0, phase)}", phase, 5000, draw.random()
    if phase % 4 == 1:
        way = draw.choice(WAYS)
        yield from (("read_input", "large", way, at / 16, LARGE // 16 + 1) for at in range(16))


def steps_of(seed: int, phase: int) -> Iterator[Step]:
    draw = random.Random(f"{seed} {phase}")
    if seed == BULK:
        yield from bulk_steps(phase, draw)
        return
    for _ in range(STEPS):
        name, source, key = draw.choice(OUTPUTS), draw.choice(INPUTS), draw.getrandbits(32)
        where = draw.choice(WAYS), *draw.choice([(0.0, 4 * MIB), (draw.random(), draw_size(draw))])
        weights, steps = zip(
            (8, ("read_input", source, *where)),
            (2, ("read_input", f"../{BULK}/large", where[0], draw.random(), draw_size(draw))),
            (0.3 * ("changes" not in WITHOUT), ("change_source", source, key)),
            (8, ("read", draw.choice([*OUTPUTS, "log"]), *where)),
            (1, ("look",)), (1, ("hold", name)), (2, ("read_held",)),
            (30 if phase == 0 else 4, ("write", name, key, draw_size(draw))),
            (2, ("overwrite", name, key, draw_size(draw), draw.uniform(0, 1.2))),
            (2, ("append", name, key, draw_size(draw))),
            (2, ("write_log", "log", key, draw.randrange(1, 3000))),
            (2, ("truncate", name, draw.choice([0, draw.random(), draw.uniform(1, 1.5)]))),
            (2, ("rename", name, draw.choice(OUTPUTS))),
            (0.5, ("rename", *draw.sample(["d", "e"], 2))),
            (1, ("remove", name)))
        yield draw.choices(steps, weights)[0]


def change_file(path: pathlib.Path, key: int) -> None:
    """Change a file of a repository, as its owner might."""
    size = path.stat().st_size if path.exists() else 100
    if key % 4 == 0 and path.exists():
        with open(path, "r+b") as file:
            file.write(noise(key, size))
    elif key % 4 == 1:
        put(path.with_name("new"), noise(key, size))
        os.rename(path.with_name("new"), path)
    elif key % 4 == 2:
        path.unlink(missing_ok=True)
    else:
        put(path, noise(key, key % (2 * size + 1)))


def first_difference(one: bytes, other: bytes) -> int:
    return len(os.path.commonprefix([one, other]))


def describe(found: Any, wanted: Any) -> str:
    if isinstance(found, bytes) and isinstance(wanted, bytes):
        return f"{len(found)} bytes for {len(wanted)}, wrong from {first_difference(found, wanted)}"
    return ", not ".join(f"{len(x)} bytes" if isinstance(x, bytes) else repr(x)
                         for x in (found, wanted))


def is_under_way(step: Step, old: dict[str, bytes], new: dict[str, bytes],
                 found: dict[str, bytes]) -> bool:
    """True if `found` is a state within a step that writes, which leads from `old` to `new`."""
    name = step[1]
    if step[0] in ("truncate", "rename", "remove") or name not in found or name not in new or \
            {**found, name: b""} != {**new, name: b""}:
        return False
    done = first_difference(found[name], new[name])
    if step[0] == "write":
        return done == len(found[name])
    return len(found[name]) >= len(old.get(name, b"")) and \
        found[name][done:] == old.get(name, b"")[done:]


class Seed:
    def __init__(self, seed: int, plan: Plan) -> None:
        self.seed, self.plan = seed, plan
        self.job, self.oracle = Side(".", seed), Side("oracle", seed)
        self.changed: set[str] = set()
        self.refused: Step | None = None

    def catch_up(self, phase: int) -> None:
        """Advance the oracle to the state that a killed job has exported."""
        found, new = files_of(self.job.out), files_of(self.oracle.out)
        for step in (step for step in steps_of(self.seed, phase) if step[0] in CHANGES):
            if found == new:
                break
            Side("oracle", self.seed)(step)
            old, new = new, files_of(self.oracle.out)
            if is_under_way(step, old, new, found):
                put(self.oracle.out / step[1], found[step[1]])
                new = found
        assert found == new, f"seed {self.seed}: the killed job has never had the state " \
            f"{ {name: len(content) for name, content in found.items()} }"
        for name in "d", "e":  # a kill may come between a directory and its file
            for has, lacks in (self.job, self.oracle), (self.oracle, self.job):
                if (has.out / name).exists():
                    (lacks.out / name).mkdir(exist_ok=True)

    def check(self, step: Step) -> None:
        # A mapping would get SIGBUS in the place of EIO.
        may_fail = step[0] == "read_input" and step[1] in self.changed
        if may_fail and step[2] == "mapped":
            return
        found, wanted = self.job(step), self.oracle(step)
        if may_fail and found == "EIO":
            assert step[2] not in ("libcapstan", "mpi") or \
                f"{self.job.data / step[1]}:" in str(self.job.error), self.job.error
            self.refused = step
            return
        assert found == wanted, f"seed {self.seed}: {step}: {describe(found, wanted)}" + \
            (f": {self.job.error}" if isinstance(found, str) else "")

    def run(self, phase: int) -> None:
        is_lost = self.plan.is_doomed and phase == self.plan.phases[-1]
        for step in steps_of(self.seed, phase):
            if is_lost:
                if step[0] in CHANGES:
                    self.job(step)
            elif step[0] == "change_source":
                self.changed.add(step[1])
                change_file(self.plan.real / self.job.data / step[1], step[2])
            else:
                self.check(step)


def main() -> None:
    from mpi4py import MPI  # noqa: F401; it starts in the main thread
    plan = Plan(**json.loads(sys.argv[1]))
    seeds = [Seed(seed, plan) for seed in plan.seeds]

    def for_all(work: Callable[[Seed], None]) -> None:
        with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
            list(pool.map(work, seeds))

    if plan.lost_phase is not None:
        for_all(lambda seed: seed.catch_up(plan.lost_phase))
    for phase in plan.phases:
        if phase != plan.phases[0]:
            subprocess.check_call(["capstan", "commit", "--wait", "out"], stdout=sys.stderr)
        print("phase", phase, flush=True)
        for_all(lambda seed: seed.run(phase))
    # The job names only the last failure of a second, and a killed server forgets its own.
    for seed in [seed for seed in seeds if seed.refused and not plan.is_doomed][:1]:
        time.sleep(1)
        if seed.job(seed.refused) == "EIO":
            print("refused", seed.job.data / seed.refused[1], flush=True)
    print("idle", flush=True)
    if plan.is_doomed:
        subprocess.check_call(["capstan", "commit", "out"], stdout=sys.stderr)
        time.sleep(600)


if __name__ == "__main__":
    main()
