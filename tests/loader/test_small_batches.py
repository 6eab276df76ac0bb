# SPDX-License-Identifier: BSD-3-Clause
"""Small batches are read many steps at a time, for test_small_batches.sh.

    make DIRECTORY     files of records that say which they are
    whole PATH         every way to load gives the same steps, in few reads; samples last
    fails PATH CODE FIRST COUNT   records from FIRST on cannot be had: every way gives all
                       steps before the first that has one of them, and then this error
    members DIRECTORY TOOL   keys and fields of tar samples that it writes there
"""
import io
import pathlib
import subprocess
import sys
import tarfile
import time
import unittest.mock
from typing import Any, Iterator

FILES, RECORDS, SIZE, BATCH = 6, 200, 1500, 6
STEPS = FILES * RECORDS // BATCH
ALIGNED = 1536


def record(number: int) -> bytes:
    return (b"%9d," % number) * (SIZE // 10)


def make(directory: str) -> None:
    pathlib.Path(directory).mkdir()
    for i in range(FILES):
        pathlib.Path(directory, str(i)).write_bytes(
            b"".join(record(i * RECORDS + k) for k in range(RECORDS)))


def ways() -> Iterator[dict[str, Any]]:
    """With a thread and without, for a group, and as under torchrun."""
    from mpi4py import MPI

    yield from ({}, {"progress": "caller"}, {"group": 2}, {"group": 2, "progress": "caller"},
                {"_part": (MPI.COMM_WORLD.rank, 2)})


def load(path: str, **options: Any) -> tuple[list[list[int]], int, int]:
    """The numbers of each step, the code that ended them, and the count of reads."""
    import capstan

    steps: list[list[int]] = []
    with capstan.Dataset(path, batch=BATCH, **options) as data:
        try:
            for batch in data:
                assert (batch.epoch, batch.step) == divmod(
                    options.get("step", 0) + len(steps), STEPS)
                assert all(bytes(sample) == record(sample.number) for sample in batch)
                steps.append([sample.number for sample in batch])
        except capstan.Error as error:
            return steps, error.code, int(data.stats()["reads"])
        assert data.stats()["bytes"] == SIZE * sum(map(len, steps))
        return steps, 0, int(data.stats()["reads"])


def whole(path: str) -> None:
    for way in ways():
        step_bytes = ALIGNED * BATCH // (1 if "group" in way else 2)
        readers = way.get("group", 1)
        one, code, reads = load(path, epochs=2, memory_max=3 * step_bytes, **way)
        assert (len(one), code, reads) == (2 * STEPS, 0, 2 * STEPS // readers), (way, reads)
        steps, code, reads = load(path, epochs=2, **way)
        assert steps == one and reads <= 12, (way, reads)
        steps, code, reads = load(path, epochs=2, memory_max=3 * 10 * step_bytes, **way)
        assert steps == one and 40 <= reads * readers <= 54, (way, reads)
        assert load(path, step=77, **way)[0] == one[77:STEPS], way
        assert load(path, check=False, **way)[0] == one[:STEPS], way
        assert load(path, shuffle="none", **way)[1] == 0, way
    keeps(path)
    keeps_alone(path)
    overlaps(path)


def keeps(path: str) -> None:
    """Samples are the program's own for as long as it likes, mostly without a copy."""
    import capstan

    for every, memory_max in (1, 0), (150, 0), (1, 12 * ALIGNED), (10**6, 0):
        kept, views = [], 0
        with capstan.Dataset(path, batch=7, tail="pad", epochs=3, memory_max=memory_max) as data:
            for n, batch in enumerate(data):
                views += not batch[0].array.flags.owndata
                for sample in batch:
                    assert bytes(sample) == record(sample.number)
                    sample.array[0] = n % 256
                kept += [(n, batch[-1])] if n % every == every - 1 else []
        for n, sample in kept:
            assert bytes(sample) == bytes([n % 256]) + record(sample.number)[1:]
        pinned = {id(sample.array.base) for _, sample in kept if not sample.array.flags.owndata}
        assert len(pinned) <= (0 if memory_max else 3), (every, len(pinned))
        assert kept or views >= FILES * RECORDS // 7, views


def keeps_alone(path: str) -> None:
    """Without MPI, kept samples hold a few reads, and others are not copied."""
    import capstan

    options: dict[str, Any] = {"batch": BATCH, "epochs": 5, "_part": (0, 1)}
    with capstan.Dataset(path, **options) as data:
        assert not any(batch[0].array.flags.owndata for batch in data)
    with capstan.Dataset(path, **options) as data:
        kept = [batch[0] for batch in data]
        assert data.stats()["reads"] > 12
    assert all(bytes(sample) == record(sample.number) for sample in kept)
    assert len({id(one.array.base) for one in kept if not one.array.flags.owndata}) <= 6


def overlaps(path: str) -> None:
    """Without MPI, several reads are under way, and none needs the program's session."""
    import capstan
    from capstan import _client

    under_way, wait = [], _client.FileSet._wait

    def count_and_wait(files: Any, key: int) -> int:
        under_way.append(len(files._started))
        assert files._session is not _client.session()
        time.sleep(0.01)  # as a slow server
        return wait(files, key)

    with unittest.mock.patch.object(_client.FileSet, "_wait", count_and_wait), \
            capstan.Dataset(path, batch=BATCH, epochs=None, memory_max=3 * BATCH * ALIGNED,
                            files_max=1, _part=(0, 1)) as data:
        for _, batch in zip(range(50), data):
            assert all(bytes(sample) == record(sample.number) for sample in batch)
    assert 2 <= max(under_way) <= 3 and under_way[-1] == 1, under_way


def fails(path: str, code: int, first: int, count: int, is_checked: int = 1) -> None:
    from mpi4py import MPI

    for shuffle in "full", "none":
        for way in ways():
            good = load("capstan:/whole", shuffle=shuffle, **way)[0]
            bad = next((n for n, step in enumerate(good)
                        if any(first <= number < first + count for number in step)), STEPS)
            if "_part" not in way:
                bad = MPI.COMM_WORLD.allreduce(bad, MPI.MIN)
            steps, ended, _ = load(path, shuffle=shuffle, check=bool(is_checked), **way)
            assert steps == good[:bad], (shuffle, way, len(steps), bad)
            assert ended == (code if bad < STEPS else 0), (shuffle, way, ended)


def members(directory: str, tool: str) -> None:
    import capstan

    wanted = {"a/" + "k" * 500: {"txt": b"long"}, "b/höhe": {"JPG": b"1", "seg.png": b""},
              "c/many": {f"f{i}": b"%d" % i for i in range(40)}}
    pathlib.Path(directory).mkdir()
    with tarfile.open(f"{directory}/0.tar", "w") as tar:
        for key, fields in wanted.items():
            for extension, data in fields.items():
                member = tarfile.TarInfo(f"{key}.{extension}")
                member.size = len(data)
                tar.addfile(member, io.BytesIO(data))
    subprocess.run([tool, "index", directory], check=True)
    with capstan.Dataset(directory, batch=3, shuffle="none", comm="self") as loaded:
        samples = next(loaded)
    for is_writable in True, False:
        for sample, (key, fields) in zip(samples, wanted.items()):
            sample.array.flags.writeable = is_writable
            assert sample.key == key
            assert list(sample.fields()) == [name.lower() for name in fields]
            assert {name: sample.fields()[name].tobytes() for name in fields} == fields
    cut = capstan.Sample(samples[2].array[:1500], 7, False)
    try:
        raise AssertionError(cut.fields())
    except capstan.Error as error:
        assert str(error) == "sample 7: not a tar sample"
    assert capstan.Sample(cut.array[:0], 0, False).key is None


if __name__ == "__main__":
    {"make": make, "whole": whole, "fails": fails, "members": members}[sys.argv[1]](  # type: ignore
        *(int(word) if word.lstrip("-").isdecimal() else word for word in sys.argv[2:]))
