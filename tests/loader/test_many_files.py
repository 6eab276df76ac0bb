# SPDX-License-Identifier: BSD-3-Clause
"""A dataset of many files, for test_many_files.sh.

    make DIRECTORY             files of records that say which they are
    load PATH OPENS [K=V...]   two epochs of capstan.Dataset with these options. Every
                               sample is compared, and no rank opens more than OPENS
                               files. alone=1: as under torchrun
"""
import os
import sys

FILES, RECORDS, SIZE, BATCH = 300, 4, 3000, 200


def record(number: int) -> bytes:
    return (b"%9d," % number) * (SIZE // 10)


def make(directory: str) -> None:
    os.mkdir(directory)
    for i in range(FILES):
        with open(f"{directory}/{i:03}", "wb") as file:
            file.writelines(record(i * RECORDS + k) for k in range(RECORDS))


def load(path: str, opens: int, alone: int = 0, **options: int) -> None:
    from mpi4py import MPI

    import capstan

    world = MPI.COMM_WORLD
    if alone:  # the launcher's variables decide
        os.environ.update(RANK="0", WORLD_SIZE="2")
    numbers = []
    with capstan.Dataset(path, batch=BATCH, epochs=2, **options) as data:
        for batch in data:
            assert all(bytes(sample) == record(sample.number) for sample in batch)
            numbers += [sample.number for sample in batch]
        stats = data.stats()
    assert stats["steps"] == 12 and 0 < stats["opens"] <= opens, stats
    if alone:
        assert len(numbers) == FILES * RECORDS
    else:
        assert sorted(world.allreduce(numbers)) == sorted(
            [*range(FILES * RECORDS)] * 2 * options.get("group", 1))


if __name__ == "__main__":
    if sys.argv[1] == "make":
        make(sys.argv[2])
    else:
        load(sys.argv[2], int(sys.argv[3]),
             **{word.split("=")[0]: int(word.split("=")[1]) for word in sys.argv[4:]})
