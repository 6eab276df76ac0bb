# SPDX-License-Identifier: BSD-3-Clause
"""An open refuses an index whose files have changed, and the command that it prints mends that.
Splits stay apart. Both engines are tried, on this machine and in the cluster.

    test_sources.py DIRECTORY CAPSTAN
"""
from __future__ import annotations

import errno
import io
import itertools
import os
import re
import shutil
import struct
import subprocess
import sys
import tarfile
import warnings
from typing import Any, Callable

import numpy

import capstan
from capstan import _lib

os.mkdir(sys.argv[1])
os.chdir(sys.argv[1])
os.environ["PATH"] = os.path.dirname(sys.argv[2]) + ":" + os.environ["PATH"]
ENGINES = None, (0, 1, 0, 1)  # MPI, and a worker of PyTorch
STRIPE, STRIPED = 65536, 100_000  # bytes: a stripe of the test's cluster, and more
numbers = itertools.count()


def run(command: str, status: int = 0) -> str:
    done = subprocess.run(command, shell=True, text=True, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False)
    assert done.returncode == status, (command, done.stdout)
    return done.stdout


def lines(*values: Any) -> bytes:
    return "".join(f'{{"n": {value}}}\n' for value in values).encode()


def npy(*values: int) -> bytes:
    data = io.BytesIO()
    numpy.save(data, numpy.array(values))
    return data.getvalue()


def archive(*texts: str) -> bytes:
    """Padded as by tar, so a further member leaves the size alone."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for text in texts:
            member = tarfile.TarInfo(text[0] + ".txt")
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))
    return data.getvalue()


class Place:
    """A dataset's directory, whose name a shell must quote."""

    def __init__(self, prefix: str, files: dict[str, bytes]):
        self.path = f"{prefix}set {next(numbers)}"
        self.word, self.is_remote = f"'{self.path}'", prefix != ""
        for name, data in files.items():
            self.write(name, data)

    def write(self, name: str, data: bytes) -> None:
        path = f"{self.path}/{name}"
        os.makedirs("." if self.is_remote else os.path.dirname(path), exist_ok=True)
        with open("next" if self.is_remote else path, "wb") as file:
            file.write(data)
        if self.is_remote:
            run(f"capstan mkdir -p '{os.path.dirname(path)}' && capstan put next '{path}'")

    def remove(self, name: str) -> None:
        run(f"{'capstan ' * self.is_remote}rm '{self.path}/{name}'")

    def load(self, engine: Any, **options: Any) -> list[capstan.Sample]:
        with capstan.Dataset(self.path, batch=64, shuffle="none", tail="short", _part=engine,
                             **options) as data:
            return [sample for batch in data for sample in batch]

    def expect(self, value: Callable[[Any], Any], wanted: list[Any], **options: Any) -> None:
        for engine in ENGINES:
            found = list(map(value, self.load(engine, **options)))
            assert found == wanted, (self.path, engine, found)

    def refusal(self, says: str, **options: Any) -> str:
        texts = set()
        for engine in ENGINES:
            try:
                capstan.Dataset(self.path, batch=1, _part=engine, **options).close()
            except capstan.Error as error:
                assert error.code == -errno.ESTALE and says in str(error), error
                texts.add(str(error))
            else:
                raise AssertionError(f"{self.path} opens with {engine}, though {says}")
        assert len(texts) == 1, texts
        return texts.pop()

    def mend(self, says: str, **options: Any) -> None:
        run(self.refusal(says, **options).split("run: ")[1])


def n(sample: capstan.Sample) -> Any:
    return sample.value["n"]


def label(sample: capstan.Sample) -> Any:
    return sample.label


def check_shards(prefix: str) -> None:
    place = Place(prefix, {"a.jsonl": lines(0), "b.jsonl": lines(1) + b"\n" * STRIPED})
    run(f"capstan index {place.word}")
    for name in "README.md", "LICENSE", ".c.jsonl", "stats.json", "old/c.jsonl":
        place.write(name, lines(9))
    place.write("empty.jsonl", b"")
    run(f"capstan index --output b.index {place.word} b.jsonl")
    place.expect(n, [0, 1])
    place.remove("empty.jsonl")
    place.write("a.jsonl", lines(0, 2))
    place.mend("a.jsonl was changed after it was indexed: it had 9 bytes, and has 18")
    place.write("c.ndjson", lines(3))
    place.expect(n, [1], index="b.index")
    place.mend("c.ndjson was added")
    place.write("b.jsonl", lines(1) + b"\n" * STRIPED + lines(4))
    place.mend("b.jsonl was changed", index="b.index")
    place.expect(n, [1, 4], index="b.index")
    place.mend("b.jsonl was changed")
    place.remove("a.jsonl")
    place.mend("a.jsonl was removed")
    place.expect(n, [1, 4, 3])
    place.write("d.jsonl", lines(5))
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        place.expect(n, [1, 4, 3], check=False)
    assert ["d.jsonl was added" in str(warning.message) for warning in caught] == [True], caught


def check_copies(prefix: str) -> None:
    first = Place("", {"x.npy": npy(5, 6), "y.npy": npy(0, 0)})
    run(f"capstan index {first.word}")
    place = Place(prefix, {})
    run(f"{'capstan put' if prefix else 'cp'} -r {first.word} {place.word}")
    shutil.rmtree(first.path)
    place.expect(label, [0, 0])
    place.write("y.npy", npy(1, 2))
    place.mend("y.npy was changed after it was indexed: it has other bytes")
    place.expect(label, [1, 2])
    place.remove("y.npy")
    place.mend("y.npy was removed")
    place.expect(label, [None, None])
    place.write("y.npy", npy(3, 4))
    place.mend("y.npy was added")
    place.expect(label, [3, 4])


def check_appended_member(prefix: str) -> None:
    assert len(archive("a1", "b1")) == len(archive("a1", "b1", "c1"))
    for operands in "", "0.tar":
        place = Place(prefix, {"0.tar": archive("a1", "b1")})
        run(f"capstan index {place.word} {operands}")
        place.write("0.tar", archive("a1", "b1", "c1"))
        place.mend("0.tar was changed")
        place.expect(lambda sample: sample.key, ["a", "b", "c"])


def check_trees(prefix: str) -> None:
    place = Place(prefix, {"cat/1.jpg": b"1", "dog/deep/2.jpg": b"2", "train/3.jpg": b"3"})
    run(f"capstan index --format raw --keep 'grep -qv 4' {place.word}")
    place.write("cat/Thumbs.db", b"x")
    place.expect(bytes, [b"1", b"2", b"3"])
    place.write("dog/deep/2.jpg", b"22")
    place.mend("dog/deep/2.jpg was changed")
    place.write("ant/0.PNG", b"0")
    place.mend("ant/0.PNG was added")
    place.write("cat/4.jpg", b"4")
    place.mend("cat/4.jpg was added")
    place.expect(lambda sample: (bytes(sample), sample.label),
                 [(b"0", 0), (b"1", 1), (b"22", 2), (b"3", 3)])


def check_named_files(prefix: str) -> None:
    """More than are asked for one by one, and more than a round of queries."""
    names = [f"{i:x}" for i in range(140)]
    first = Place("", dict.fromkeys([*names, "left"], bytes(STRIPED)))
    place = Place(prefix, {})
    run(f"{'capstan put' if prefix else 'cp'} -r {first.word} {place.word}")
    run(f"capstan index --record-size {STRIPED} {place.word} {' '.join(names)}")
    place.write("new", bytes(STRIPED))
    place.expect(len, [STRIPED] * 140)
    place.write("50", bytes(2 * STRIPED))
    place.mend("50 was changed")
    place.remove("7")
    place.mend("7 was removed")
    place.expect(len, [STRIPED] * 140)


def check_ends_of_stripes(prefix: str) -> None:
    """The expected end lies within a stripe or at its end, on each of the two columns."""
    place, sizes = Place(prefix, {}), [STRIPE * halves // 2 for halves in range(2, 8)]
    for before, after in zip(sizes + sizes[::-1], sizes[1:] + sizes[::-1]):
        place.write("a", b"x" * before)
        run(f"capstan index --record-size 1024 {place.word}")
        place.expect(len, [1024] * (before // 1024))
        place.write("a", b"x" * (after + 1))
        place.refusal(f"it had {before} bytes, and has {after + 1}")


def check_packed(prefix: str) -> None:
    tree = Place("", {"cat/1.txt": b"1", "dog/2.txt": b"2"})
    place = Place(prefix, {})
    run(f"capstan pack --shards 2 {tree.word} {place.word}")
    place.write("more.tar", archive("c1"))
    place.mend("more.tar was added")
    place.expect(label, [None, 0, 1])
    run(f"capstan pack --shards 1 {tree.word} {place.word}")  # leaves two files that fit
    place.expect(label, [0, 1])
    place.write("shard-000000.tar", archive("d1"))
    assert "get lost samples back" in place.refusal("shard-000000.tar was changed")
    place.mend("shard-000000.tar was changed")
    place.expect(lambda sample: sample.key, ["d"])
    run(f"capstan pack --format raw {tree.word} {place.word}")
    place.remove("shard-000001")
    assert "repeat the `capstan pack'" in place.refusal("shard-000001 was removed")


def check_index_without_records(prefix: str) -> None:
    data = lines(0)
    checksum = _lib.library.capstan_convert_sum

    def crc(text: bytes) -> int:
        return checksum(0, text, len(text)) & 0xffffffff
    body = struct.pack("<QQIIQII", len(data), 0, 0, 7, 0, len(data), crc(data)) + b"a.jsonl"
    place = Place(prefix, {"a.jsonl": data, "b.jsonl": data, "index": struct.pack(
        "<8sIIQQQIIQQ", b"CAPINDEX", 1, 9, 1, 1, 7, crc(body), 0, 0, 0) + body})
    place.expect(bytes, [data])
    place.write("a.jsonl", lines(0, 1))
    run(place.refusal("a.jsonl was changed").split("files: ")[1])
    place.expect(n, [0, 1, 0])


def check_splits(prefix: str) -> None:
    def tokens(value: int, count: int) -> bytes:
        return numpy.full(4 * count + 1, value, "u2").tobytes()

    def last(sample: capstan.Sample) -> int:
        return int(sample.value[-1])
    place = Place(prefix, {"train.bin": tokens(1, 2)})
    command = f"capstan index --tokens 4 --type u2 {place.word}"
    run(command)
    place.write("val.bin", tokens(2, 1))
    place.mend("val.bin was added")
    assert not re.search("^index$", run(f"{'capstan ' * place.is_remote}ls {place.word}"), re.M)
    place.expect(last, [1, 1], index="train.index")
    place.write("train_2.bin", tokens(3, 1))
    place.expect(last, [2], index="validation.index")
    place.mend("train_2.bin was added", index="train.index")
    place.expect(last, [1, 1, 3], index="train.index")
    assert "--splits train, or --splits join" in run(f"{command} --output all", 1)
    run(f"{command} --output all --splits val")
    place.expect(last, [2], index="all")
    for words in "--splits join", "train.bin train_2.bin val.bin":
        run(f"{command} {words}")
        place.expect(last, [1, 1, 3, 2])
    assert "no file is of the split test" in run(f"{command} --splits test", 1)
    place.write("train_val.bin", tokens(4, 1))
    assert "train_val.bin may be of the split train or val" in run(command, 1)

    place = Place(prefix, {"a/x_train.npy": npy(1), "a/y_train.npy": npy(7), "a/x.npy": npy(2),
                           "a/y.npy": npy(8), "a/testX.npy": npy(3), "a/testY.npy": npy(9)})
    run(f"capstan index {place.word} a")
    for split, wanted in ("train", 7), ("other", 8), ("test", 9):
        place.expect(label, [wanted], index=f"{split}.index")

    place = Place(prefix, {"train.jsonl": lines(0), "val.jsonl": lines(1)})
    run(f"capstan index {place.word}")
    place.write("more.jsonl", lines(2))
    place.mend("more.jsonl was added", index="train.index")
    place.expect(n, [0], index="train.index")


def check_splits_of_trees() -> None:
    tree = Place("", {f"{split}/{name}/{split}.png": b"x" for split in ("train", "val", "unknown")
                      for name in ("cat", "test_tube")})
    place = Place("", {})
    said = run(f"capstan pack {tree.word} {place.word}", 1)
    assert "several splits" in said and not os.path.exists(place.path), said
    run(f"capstan pack --splits join {tree.word} {place.word}")
    place.expect(label, [0, 0, 1, 1, 2, 2])
    shutil.rmtree(f"{tree.path}/unknown")
    run(run(f"capstan pack {tree.word} {place.word}/", 1).split("as in: ")[1])
    place.path += "-train"
    place.expect(lambda sample: sample.key, ["cat/train", "test_tube/train"])
    run(run(f"capstan index --format raw {tree.word}", 1).split("as in: ")[1])
    tree.expect(label, [0, 1], index="train.index")
    assert "several splits" in run(f"find {tree.word} -name '*.png' | capstan pack - out", 1)
    flat = Place("", {"cat/train_1.png": b"x", "cat/test_1.png": b"x"})
    assert "from a list of its files" in run(f"capstan pack {flat.word} out", 1)
    classes = Place("", {f"{name}/val_1.png": b"x"
                         for name in ("ant", "bee", "bullet_train", "cat", "test_tube")})
    assert "packed 5 samples" in run(f"capstan pack {classes.word} out")


def check_links() -> None:
    store = Place("", {"dog/2.png": b"2", "3": b"3"})
    tree, place = Place("", {"cat/1.png": b"1"}), Place("", {})
    for name, target in (("dog", f"../{store.path}/dog"), ("cat/3.png", f"../../{store.path}/3"),
                         ("cat/up", ".."), ("cat/.#lock", "nowhere")):
        os.symlink(target, f"{tree.path}/{name}")
    run(f"capstan pack {tree.word} {place.word}")
    place.expect(lambda sample: (bytes(sample.fields()["png"]), sample.label),
                 [(b"1", 0), (b"3", 0), (b"2", 1)])
    run(f"capstan index --format raw {tree.word}")
    tree.expect(lambda sample: (bytes(sample), sample.label), [(b"1", 0), (b"3", 0), (b"2", 1)])
    store.remove("3")
    tree.refusal("cat/3.png was removed")
    assert "cat/3.png: it is a link that leads nowhere" in run(f"capstan pack {tree.word} no", 1)
    assert "cat/3.png: No such file" in run(f"capstan index --format raw {tree.word}", 1)
    assert not os.path.exists("no")


for where in "", "capstan:///":
    for check in (check_shards, check_copies, check_appended_member, check_trees, check_named_files,
                  check_ends_of_stripes, check_packed, check_index_without_records, check_splits):
        check(where)
        print("ok:", check.__name__, where, flush=True)
check_splits_of_trees()
check_links()
