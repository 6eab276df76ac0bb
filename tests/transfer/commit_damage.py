# SPDX-License-Identifier: BSD-3-Clause
"""Damaged and hostile commits. No name leads outside the tree, and a refusal changes nothing."""
from __future__ import annotations

import os
import random
import shutil
from pathlib import Path
from typing import Callable

from commit_gate import HERE
from commit_lib import RECORDS, Case, fresh, inside, read, write

OUTSIDE = HERE / "outside"
SECRET = "not of the tree"
TIME = 10**18
FIRST = {"last.pt": "first", "log": "1\n", "step-1/weights": "one"}
SECOND = {"last.pt": "second", "log": "1\n2\n", "step-2/weights": "two"}


def crc32c(data: bytes) -> int:
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return crc ^ 0xffffffff


def sealed(lines: list[str]) -> bytes:
    text = "".join(line + "\n" for line in lines).encode()
    return text + b"end %08x\n" % crc32c(text)


def entry(how: str, key: str, size: int = len(SECRET)) -> str:
    """A line that fits the files in OUTSIDE. `how` has its sign, type and step."""
    return f"{' '.join(how)} 755 {size} {TIME} - 0 1 1 1 {key}"


def picture(top: Path) -> dict[str, object]:
    return {str(path): (info.st_mode, info.st_ino, info.st_size, info.st_mtime_ns, info.st_nlink)
            for path in [top, *top.rglob("*")] for info in [path.lstat()]}


class Hostile(Case):
    def setUp(self) -> None:
        super().setUp()
        shutil.rmtree(OUTSIDE, ignore_errors=True)
        write(OUTSIDE, {"x": SECRET, "0000000000000001": SECRET})
        for path in OUTSIDE.iterdir():
            os.utime(path, ns=(TIME, TIME))
        write(self.kept, {"x": SECRET.upper()})
        os.utime(self.kept / "x", ns=(TIME, TIME))
        (self.kept / RECORDS).mkdir()

    def forge(self, *lines: str, tails: tuple[str, ...] = ()) -> None:
        """An unfinished commit, so that the next command takes its steps."""
        for name, number, writer, body in [("0000000001", 1, 1, lines),
                                           ("0000000000000001.intent", 0, 1, ()),
                                           ("0000000000000002.intent", 1, 2, tails)]:
            (self.kept / RECORDS / name).write_bytes(
                sealed([f"capstan-commit 1 {number} 1 {writer} {TIME} rest", *body]))

    def try_all(self, is_refused: bool) -> None:
        outside, kept, job = picture(OUTSIDE), picture(self.kept), fresh()
        write(job, {"beside/x": "untouched", "out/x": "new", "out/d/x": "new"})
        for words in [("commits", "--verify", self.place), ("commits", "--free", self.place),
                      ("sync", self.place, inside(job / "in")),
                      ("sync", "--delete", inside(job / "out"), self.place)]:
            self.capstan(*words, status=1 if is_refused else None)
            self.assertEqual(picture(OUTSIDE), outside, words)
            if is_refused:
                self.assertIn(RECORDS, self.said)
                self.assertEqual(picture(self.kept), kept, words)
        self.assertLessEqual({path.name for path in job.iterdir()}, {"beside", "in", "out"})
        self.assertEqual(read(job / "beside"), {"x": "untouched"})
        self.assertNotIn(SECRET, read(job).values())

    def test_the_forgeries_are_well_formed(self) -> None:
        self.forge(entry("+f=", "x"))
        self.capstan("commits", "--verify", self.place)

    def test_names_that_leave_the_tree(self) -> None:
        for how, key in [("+fn", "../outside/x"), ("-fd", "../outside/x"), ("-fs", f"{OUTSIDE}/x"),
                         ("+dn", "../beside/made"), ("-fd", "%2E%2E%2Foutside%2Fx"), ("+dt", ".."),
                         ("+ln", "../beside/x target"), ("-fd", "d/../../outside/x"), ("+dn", "."),
                         ("-fd", "..%00/x"), ("-fd", f"{RECORDS}/0000000001"), ("+f=", "n" * 5000)]:
            with self.subTest(how=how, key=key[:40]):
                self.setUp()
                self.forge(entry(how, key))
                self.try_all(is_refused=True)

    def test_names_below_a_link(self) -> None:
        for lines in [[entry("+f=", "d/x")], [entry("-fd", "d/x")], [entry("-fs", "d/x")],
                      [entry("+dt", "d"), entry("+fo", "d/x")],
                      [entry("+l=", f"d {OUTSIDE}"), entry("+f=", "d/x")],
                      [entry("+l=", "e ../beside"), entry("+ln", "e/l x"), entry("+dn", "e/new")],
                      [entry("+f=", "f")]]:
            with self.subTest(lines=lines):
                self.setUp()
                os.symlink(OUTSIDE, self.kept / "d")
                os.symlink("../beside", self.kept / "e")
                os.symlink(OUTSIDE / "x", self.kept / "f")
                self.forge(*lines)
                self.try_all(is_refused=False)

    def test_tails_behind_a_link(self) -> None:
        for key in "d/x", "f":
            with self.subTest(key):
                self.setUp()
                os.symlink(OUTSIDE, self.kept / "d")
                os.symlink(OUTSIDE / "x", self.kept / "f")
                self.forge(entry("+f=", key, 1), tails=(entry("+fa", key),))
                self.try_all(is_refused=False)

    def test_records_that_are_links(self) -> None:
        for name, target in ("kept", OUTSIDE), ("aside", OUTSIDE), ("aside/1", OUTSIDE), \
                            ("removed", OUTSIDE), ("removed/1", OUTSIDE), \
                            ("kept/0000000000000001", OUTSIDE / "x"), ("0000000002", OUTSIDE / "x"):
            with self.subTest(name):
                self.setUp()
                (self.kept / RECORDS / name).parent.mkdir(exist_ok=True)
                os.symlink(target, self.kept / RECORDS / name)
                self.forge(entry("+f=", "gone"), entry("-fs", "x"))
                self.try_all(is_refused=False)

    def test_records_that_are_no_manifests(self) -> None:
        head = f"capstan-commit 1 1 1 1 {TIME} rest"
        makers: list[Callable[[Path], object]] = [
            os.mkdir, Path.touch, lambda path: path.write_bytes(bytes(4096)),
            lambda path: os.symlink("/dev/zero", path),
            lambda path: path.write_bytes(sealed([head.replace("commit 1", "commit 2")])),
            lambda path: path.write_bytes(sealed([head, entry("+f=", "x"), entry("+f=", "x")])),
            lambda path: path.write_bytes(sealed([head, entry("+f=", "x", -1)])),
            lambda path: path.write_bytes(sealed([head]).replace(b"\n", b"\r\n"))]
        for index, make in enumerate(makers):
            with self.subTest(index):
                self.setUp()
                make(self.kept / RECORDS / "0000000001")
                self.try_all(is_refused=True)

    def test_the_remedy_of_a_refusal(self) -> None:
        (self.kept / RECORDS / "0000000001").write_text("garbage")
        self.capstan("sync", self.place, inside(fresh()), status=1)
        self.assertIn("move this directory away", self.said)
        shutil.rmtree(self.kept / RECORDS)
        self.next_job({"x": SECRET.upper()})

    def test_random_fields(self) -> None:
        rng = random.Random(os.environ.get("CAPSTAN_SEED", "1"))
        words = ["0", "1", "-", "d", "f", "l", "n", "i", "a", "s", "x", "d/x", "9" * 18, "f" * 16]
        for _ in range(10):
            lines = [entry(how, key).split() for how, key in
                     [("+dn", "d"), ("+fi", "d/x"), ("+ln", "l x"), ("+fr", "x"), ("-fd", "y")]]
            for line in rng.sample(lines, 2):
                line[rng.randrange(1, len(line))] = rng.choice(words)
            with self.subTest(lines=lines):
                self.setUp()
                self.forge(*map(" ".join, lines))
                self.try_all(is_refused=False)


class Damaged(Case):
    def two_commits(self, *options: str) -> None:
        self.export(FIRST)
        shutil.rmtree(self.out / "step-1")
        self.export(SECOND, *options)

    def flip(self, path: Path) -> None:
        info, data = path.stat(), path.read_bytes()
        path.write_bytes(bytes([data[0] ^ 1]) + data[1:])
        os.utime(path, ns=(info.st_atime_ns, info.st_mtime_ns))

    def falls_back(self) -> None:
        """The job after it goes on from there, and the damaged commit's good files stay."""
        self.capstan("commits", "--verify", self.place, status=1)
        self.next_job(FIRST)
        self.assertIn("damaged", self.said)
        self.export({"last.pt": "third", "step-2/weights": "two again"})
        self.next_job({**FIRST, "last.pt": "third", "step-2/weights": "two again"})
        self.assertNotIn("damaged", self.said)

    def test_a_flipped_bit(self) -> None:
        for options in [], ["--delete"]:
            with self.subTest(options):
                self.setUp()
                self.two_commits(*options)
                self.flip(self.kept / "step-2/weights")
                self.falls_back()
                self.assertIn("second", read(self.kept).values())

    def test_a_missing_file_was_removed_on_purpose(self) -> None:
        self.two_commits()
        os.unlink(self.kept / "step-2/weights")
        self.capstan("commits", "--verify", self.place, status=1)
        self.next_job({"last.pt": "second", "log": "1\n2\n"})
        self.assertIn("1 removed", self.said)

    def test_a_file_that_is_cut_short(self) -> None:
        self.two_commits()
        info = (self.kept / "last.pt").stat()
        os.truncate(self.kept / "last.pt", 1)
        os.utime(self.kept / "last.pt", ns=(info.st_atime_ns, info.st_mtime_ns))
        self.falls_back()

    def test_appends_keep_the_checkpoint_before(self) -> None:
        self.two_commits("--delete")
        for _ in range(4):
            write(self.out, {"log": "more\n"}, "a")
            self.export()
        self.flip(self.kept / "last.pt")
        self.falls_back()

    def test_a_manifest_that_is_cut_short(self) -> None:
        self.two_commits()
        os.truncate(max((self.kept / RECORDS).glob("0*")), 100)
        self.falls_back()

    def test_damage_to_both_commits_is_refused(self) -> None:
        self.export({"shared": "data"})
        self.export({"other": "more"})
        self.flip(self.kept / "shared")
        before = picture(self.kept)
        self.capstan("sync", self.place, inside(fresh()), status=1)
        self.assertIn("shared", self.said)
        self.assertEqual(picture(self.kept), before)
