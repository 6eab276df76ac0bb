# SPDX-License-Identifier: BSD-3-Clause
"""Commits in the hands of users: odd names, people who work in the repository, and other jobs."""
from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable

from commit_gate import HERE, LOG, PATIENCE_SEC
from commit_lib import RECORDS, Case, Files, die, fresh, inside, plain, read, write

NAMES = ["a b", " ", "ends in a blank ", "100%", "%41", "%", "-", "--delete", "+", "é ü", "模型",
         "back\\slash", "'\"$*?[<&>#", "...", "end 0", "n" * 255, "d" * 255 + "/" + "é" * 127]
LOCAL_NAMES = ["new\nline", "tab\t", "\r", "\x01\x7f", os.fsdecode(b"latin-\xe9"),
               "/".join(["deep"] * 150)]
OLD = {"log": "1\n", "latest": "step-1", "step-1/weights": "one"}
NEW = {"log": "1\n2\n", "latest": "step-2", "step-2/weights": "two", "step-2/state": "2"}


class Names(Case):
    def round_trips(self, names: list[str]) -> None:
        self.export(files := {name: "first" for name in names})
        self.next_job(files)
        os.symlink(names[0], self.out / "link to it")
        self.export(files := {name: "again" for name in names})
        self.next_job({**files, "link to it": f"-> {names[0]}"})
        for name in names:
            os.unlink(self.out / name)
        self.export()
        self.next_job({"link to it": f"-> {names[0]}"})

    def test_odd_names_in_a_directory(self) -> None:
        self.round_trips(LOCAL_NAMES + NAMES)

    def test_odd_names_in_a_bucket(self) -> None:
        self.use_bucket()
        self.round_trips(NAMES)

    def test_a_name_changes_its_kind_in_a_bucket(self) -> None:
        self.use_bucket()
        self.export({"a": "file", "b/b": "below"})
        os.symlink("b", self.out / "link")
        os.rename(self.out / "link", self.out / "a")
        shutil.rmtree(self.out / "b")
        self.export({"b": ""})
        self.next_job({"a": "-> b", "b": ""})

    def test_a_looping_link_replaces_a_directory(self) -> None:
        self.export({"a/below": "1", "b": "2"})
        shutil.rmtree(self.out / "a")
        os.symlink("a", self.out / "a")
        self.export({}, "--delete")
        self.next_job({"a": "-> a", "b": "2"})

    def test_a_removed_file_stays_away_from_a_removed_prefix(self) -> None:
        self.use_bucket()
        self.export({"a": "file", "b": "stays"})
        os.unlink(self.out / "a")
        self.export({"a/below": "1"})
        shutil.rmtree(self.out / "a")
        self.export()
        self.next_job({"b": "stays"})

    def test_a_directory_and_a_file_swap_names_beside_looks(self) -> None:
        write(self.out, files := {"a/weights": "1", "b": "2"})
        with self.watching("--interval", "10"):
            for _ in range(400):
                for old, new in ("a", "c"), ("b", "a"), ("c", "b"):
                    os.rename(self.out / old, self.out / new)
            self.commit()
        self.next_job(files)

    def test_a_granted_commit_is_a_real_state_of_a_restless_tree(self) -> None:
        def rotate() -> None:
            for step in itertools.count(1):
                write(self.out, {"next/model": str(step), "next/optimizer": str(step)})
                os.rename(self.out / "next", self.out / f"step-{step}")
                shutil.rmtree(self.out / f"step-{step - 1}")
                if has_ended.wait(0.015):
                    return

        write(self.out, {"step-0/model": "0", "step-0/optimizer": "0"})
        has_ended, granted = threading.Event(), 0
        with self.watching("--interval", "600000"), ThreadPoolExecutor() as pool:
            rotating, deadline = pool.submit(rotate), time.monotonic() + PATIENCE_SEC
            try:
                while granted < 3:
                    self.assertLess(time.monotonic(), deadline, "no commit is granted")
                    if self.capstan("commit", "--wait", inside(self.out), status=None) == 0:
                        granted += 1
                        seen = plain(self.kept)
                        self.assertTrue(any(seen.get(f"step-{step}/model") == step ==
                                            seen.get(f"step-{step}/optimizer")
                                            for step in seen.values()), seen)
            finally:
                has_ended.set()
            rotating.result()

    def test_a_repository_in_the_output_spoils_no_commit(self) -> None:
        self.export({"a": "1"})
        for copy in self.out / "backup", self.out:
            shutil.copytree(self.kept / RECORDS, copy / RECORDS)
        self.export({"a": "2"})
        self.export({"a": "3"})
        self.capstan("commits", "--verify", self.place)
        self.assertEqual(read(self.stage_in())["a"], "3")

    def test_trees_above_and_below_a_repository_stage_in(self) -> None:
        self.place += "/run7"
        self.export({"step-1/weights": "old"})
        self.export({"step-1/weights": "new"})
        self.place = str(self.kept)
        self.assertEqual(read(self.stage_in())["run7/step-1/weights"], "new")
        self.place += "/run7/step-1"
        self.next_job({"weights": "new"})


class People(Case):
    def setUp(self) -> None:
        super().setUp()
        self.others: Files = {}  # what another job has exported

    def rotate(self) -> None:
        write(self.out, {"log": "2\n"}, "a")
        write(self.out, {name: text for name, text in NEW.items() if name != "log"})
        shutil.rmtree(self.out / "step-1")

    def two_commits(self) -> None:
        self.export(OLD)
        self.rotate()
        self.export()

    def test_removed_files_stay_away_for_many_commits(self) -> None:
        self.two_commits()
        for count in "123":
            self.export({"count": count})
            self.next_job({**NEW, "count": count})
        self.assertEqual(plain(self.kept), {**NEW, "count": "3"})
        self.assertEqual(read(self.kept)[f"{RECORDS}/removed/2/step-1/weights"], "one")

    def test_a_repository_without_commits_loses_no_file(self) -> None:
        """Plain syncs, and the jobs of 0.8, leave such a tree."""
        write(self.kept, OLD)
        self.next_job(OLD)
        with self.watching():
            self.rotate()
            self.commit()
        self.assertEqual(plain(self.kept), NEW)
        self.assertEqual(read(self.stage_in("--commit", "1")), OLD)

    def test_an_earlier_commit_gets_no_file_of_a_later_job(self) -> None:
        self.export({"weights": "A", "state": "A"})
        os.unlink(self.kept / "weights")
        self.next_job({"state": "A"})
        self.export({"weights": "later", "state": "later"})
        self.capstan("sync", "--commit", "1", self.place, inside(fresh()), status=1)
        self.assertIn("weights: was edited or removed by hand", self.said)
        self.assertEqual(read(self.stage_in("--commit", "1", "--exclude", "weights")),
                         {"state": "A"})

    def test_removed_files_are_listed_restored_and_freed(self) -> None:
        for prepare in self.setUp, self.use_bucket:
            prepare()
            self.two_commits()
            self.capstan("commits", self.place)
            self.assertIn("removed: 1 file, 3 B", self.said)
            self.capstan("commits", "--restore", "step-3", self.place, status=1)
            self.capstan("commits", "--restore", "step-1/", self.place)
            self.next_job({**NEW, "step-1/weights": "one"})
            with self.watching():
                shutil.rmtree(self.out / "step-1")
                self.commit()
            self.export({"step-1/weights": "again"})
            self.capstan("commits", "--restore", "step-1", self.place, status=1)
            self.capstan("commits", "--free", self.place)
            self.assertIn("removed: 1 file", self.said)
            self.capstan("commits", *self.said.partition("; ")[2].split()[:3], self.place)
            self.assertIn("removed: 0 files", self.said)
            self.next_job({**NEW, "step-1/weights": "again"})

    def test_a_checkpoint_that_is_put_back_comes_in(self) -> None:
        self.export(OLD)
        shutil.copytree(self.kept / "step-1", saved := HERE / "saved", dirs_exist_ok=True)
        self.rotate()
        self.export({}, "--delete")
        shutil.copytree(saved, self.kept / "step-1")
        self.next_job({**NEW, "step-1/weights": "one"})

    def test_removed_files_stay_private(self) -> None:
        (self.out / "step-1").mkdir(0o700)
        self.two_commits()
        self.assertEqual((self.kept / RECORDS / "removed/2").stat().st_mode & 0o77, 0)
        self.capstan("commits", "--restore", "step-1", self.place)
        self.assertEqual((self.kept / "step-1").stat().st_mode & 0o77, 0)

    def test_a_log_is_followed_during_a_save(self) -> None:
        """Its lines get ahead of the commit, and the next job does not see them."""
        self.export(OLD)
        with self.watching("--interval", "200"), open(self.kept / "log") as followed, \
                open(self.out / "latest", "wb", buffering=0) as saved:
            saved.write(b"\0half")
            seen, deadline = "", time.monotonic() + PATIENCE_SEC
            for count in range(2, 6):
                write(self.out, {"log": f"{count}\n"}, "a")
                while not (seen := seen + followed.read()).endswith(f"{count}\n"):
                    self.assertLess(time.monotonic(), deadline)
                    time.sleep(0.02)
            self.assertEqual(seen, "1\n2\n3\n4\n5\n")
            self.assertEqual(read(self.stage_in()), OLD)
            saved.close()
            self.commit()
            self.assertEqual(followed.read(), "")
            self.assertTrue(os.path.samestat(os.fstat(followed.fileno()), os.stat(followed.name)))
        self.next_job({**OLD, "log": seen, "latest": "\0half"})

    def test_a_log_with_a_dead_tail_is_no_origin(self) -> None:
        """The next watcher cuts the tail off. An export that died in such a cut has left the log
        its old size, but not its old time."""
        self.export(OLD)
        write(self.out, {"log": "2\n"}, "a")
        for step in itertools.count(1):
            self.assertLess(step, 100)
            self.export_until(step, die)
            if (self.kept / "log").read_text() != OLD["log"]:
                break
        os.truncate(self.kept / "log", len(OLD["log"]))
        self.out = self.stage_in("--on-demand")
        with self.watching("--on-demand"):
            write(self.out, {"new": "1"})
            self.commit()
        self.next_job({**OLD, "new": "1"})
        self.assertNotIn("left out", LOG.read_text())

    def test_the_repository_s_directories_have_their_times(self) -> None:
        write(self.out, OLD)
        os.utime(self.out / "step-1", (1e9, 1e9))
        self.export()
        self.assertEqual((self.kept / "step-1").stat().st_mtime, 1e9)

    def test_a_file_returns_to_its_deleted_name(self) -> None:
        self.export(OLD)
        self.next_job(OLD)
        with self.watching("--delete"):
            for old, new in ("latest", "away"), ("away", "latest"):
                os.rename(self.out / old, self.out / new)
                self.commit()
                write(self.out, {"log": old})
                self.commit()
        self.next_job({**OLD, "log": "away"})

    def test_a_sync_that_dies_adopts_no_removed_directory(self) -> None:
        self.two_commits()
        self.next_job(NEW)
        write(self.out, {"step-1/new": "1", "latest": "step-1"})
        for step in itertools.count(1):
            has_died = self.export_until(step, die)
            seen = self.stage_in()
            self.assertEqual((seen / "step-1").exists(), read(seen) != NEW)
            if not has_died:
                break

    def test_a_dead_exports_objects_bring_no_directory(self) -> None:
        """A later job makes the directory again, and dies before its first commit."""
        for name in "log", "step-1":
            self.use_bucket()
            write(self.out, {"step-1/rank-0/weights": "one"})
            self.assertTrue(self.export_until(2, die))  # the intent and the object are written
            self.next_job({})
            self.export({name: "a file"})
            self.next_job({name: "a file"})
            (self.out / name).unlink()
            write(self.out, {"step-1/rank-0/state": "1"})
            with self.watching("--interval", "600000"):
                pass
            self.next_job({name: "a file"})
            self.assertEqual(os.listdir(self.out), [name])

    def test_a_killed_copy_stays_out(self) -> None:
        self.two_commits()
        write(self.kept, {f"step-2/.capstan-sync-00000001-1-{time.time_ns():x}0": "half"})
        self.next_job(NEW)

    def test_a_copy_of_the_repository_has_its_commits(self) -> None:
        self.two_commits()
        for name, command in ("cp", "cp -a repository cp"), ("cp-r", "cp -r repository cp-r"), \
                             ("tar", "mkdir tar && tar -cC repository . | tar -xC tar"):
            with self.subTest(name):
                subprocess.run(command, shell=True, check=True)
                self.place = str(HERE / name)
                self.next_job(NEW)
                write(self.out, {"log": "3\n"}, "a")
                self.export({"latest": "none"})
                self.next_job({**NEW, "log": "1\n2\n3\n", "latest": "none"})

    def test_added_and_edited_files_come_in(self) -> None:
        self.two_commits()
        write(self.kept, theirs := {"config": "lr=1", "step-2/eval": "0.9", "latest": "the best"})
        self.next_job({**NEW, **theirs})
        self.export({"more": ""}, "--delete")
        self.next_job({**NEW, **theirs, "more": ""})

    def test_a_renamed_old_checkpoint_comes_in(self) -> None:
        self.two_commits()
        os.rename(self.kept / RECORDS / "removed/2/step-1", self.kept / "best")
        self.next_job({**NEW, "best/weights": "one"})

    def test_an_emptied_repository_starts_anew(self) -> None:
        self.two_commits()
        subprocess.run("rm -r repository/*", shell=True, check=True)
        self.next_job({})
        self.export(OLD)
        self.next_job(OLD)

    def test_a_snapshot_by_hard_links_keeps_its_bytes(self) -> None:
        self.export({"log": "1\n" * 100_000})
        with self.watching():
            write(self.out, {"log": "2\n"}, "a")
            self.commit()
            subprocess.run(["cp", "-al", self.kept, "snapshot"], check=True)
            before = plain(HERE / "snapshot")
            write(self.out, {"log": "3\n"}, "a")
            self.commit()
        self.assertTrue(plain(HERE / "snapshot") == before)
        self.assertTrue(plain(self.kept) == read(self.out))

    def test_read_only_files_and_directories(self) -> None:
        self.obey_modes()
        with self.watching("--delete"), open(self.out / "log", "ab", buffering=0) as log:
            os.chmod(self.out / "log", 0o444)
            for step in "123":
                log.write(b"x" * 100_000)
                write(self.out, {f"{step}/sub/weights": step})
                subprocess.run(["chmod", "-R", "a-w", self.out / step], check=True)
                self.commit()
            subprocess.run(["chmod", "-R", "u+w", self.out / "1"], check=True)
            shutil.rmtree(self.out / "1")
            self.commit()
        self.assertTrue(plain(self.kept) == read(self.out))
        self.next_job(read(self.out))

    def at_each_step(self, act: Callable[[], None], check: Callable[[], None]) -> None:
        """A short run takes every fifth step."""
        stride = 5 if os.environ.get("CAPSTAN_TEST_SHORT") == "1" else 1
        for step in itertools.count(int(os.environ.get("CAPSTAN_SEED", 1)) % stride, stride):
            self.setUp()
            self.export(OLD)
            self.rotate()
            with self.subTest(step=step):
                if not self.export_until(step, act):
                    break
                check()
            self.assertLess(step, 100)
        self.assertGreater(step, 5)

    def test_a_reader_without_rights_after_a_death(self) -> None:
        def check() -> None:
            subprocess.run(["chmod", "-R", "a-w", self.kept], check=True)
            self.obey_modes()
            self.assertIn(read(self.stage_in()), (OLD, NEW))

        self.at_each_step(die, check)

    def beside_an_export(self, act: Callable[[], None]) -> None:
        """Once the manifest stands, other commands wait for the export's renames."""
        def act_in_time() -> None:
            if not (self.kept / RECORDS / "0000000002").exists():
                act()

        self.at_each_step(act_in_time, lambda: self.next_job({**NEW, **self.others}))

    def test_a_reader_beside_an_export(self) -> None:
        self.beside_an_export(lambda: self.assertEqual(read(self.stage_in()), OLD))

    def test_another_job_beside_an_export(self) -> None:
        def act() -> None:
            self.others = {"eval/score": "0.9"}
            self.export(self.others, "--delete", out=fresh())

        self.beside_an_export(act)


class TwoJobs(Case):
    def share(self) -> None:
        self.export({"config": "c", "a/0": "", "b/0": ""})
        outs = {name: self.stage_in() for name in "ab"}
        with self.watching("--delete", out=outs["a"]), self.watching("--delete", out=outs["b"]):
            for step, (name, out) in itertools.product((1, 2, 3), outs.items()):
                write(out, {f"{name}/{step}": name})
                write(out, {f"{name}.log": f"{step}"}, "a")
                os.unlink(out / name / str(step - 1))
                self.commit(out)
        self.next_job({"config": "c", "a/3": "a", "b/3": "b", "a.log": "123", "b.log": "123"})

    def test_share_a_directory(self) -> None:
        self.share()

    def test_share_a_bucket(self) -> None:
        self.use_bucket()
        self.share()

    def test_one_name_destroys_neither_file(self) -> None:
        self.export({"last.pt": "start", "log": "start\n"})
        one, other = self.stage_in(), self.stage_in()
        for out, text in (one, "one"), (other, "other"):
            write(out, {"last.pt": text, "new": f"new of {text}"})
            write(out, {"log": text}, "a")
            self.capstan("sync", inside(out), self.place, status=None)
        self.assertIn("last.pt", self.said)
        for count in "12":
            self.export({"count": count}, out=self.stage_in())
        self.assertLessEqual({"one", "new of one", "start\none"}, set(read(self.kept).values()))
