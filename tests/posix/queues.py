# SPDX-License-Identifier: BSD-3-Clause
"""Queues whose jobs move by rename: queues.py ONE TWO

ONE and TWO are the paths of one new directory on two mounts.
"""

import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

JOBS = 50
ONE, TWO = sys.argv[1:]


def claim_all(top: str, barrier: threading.Barrier) -> "list[int]":
    claimed = []
    for job in range(JOBS):
        barrier.wait(60)
        try:
            os.rename(f"{top}/todo/{job}", f"{top}/running/{job}")
            claimed.append(job)
        except FileNotFoundError:
            pass
    return claimed


def each_job_is_claimed_once() -> None:
    for job in range(JOBS):
        os.mknod(f"{ONE}/todo/{job}")
    barrier = threading.Barrier(2)
    with ThreadPoolExecutor(2) as pool:
        one, two = pool.map(claim_all, (ONE, TWO), (barrier, barrier))
    assert sorted(one + two) == list(range(JOBS)), (one, two)


def a_moved_directory_moves_on() -> None:
    """The first mount's kernel cannot drop the old entry, as it is in use."""
    os.makedirs(f"{ONE}/todo/job/output")
    held = os.open(f"{ONE}/todo/job/output", os.O_RDONLY)
    os.rename(f"{TWO}/todo/job", f"{TWO}/running/job")
    os.rename(f"{ONE}/running/job/output", f"{ONE}/running/output")
    os.chdir(f"{ONE}/running/job")
    os.rename(f"{ONE}/running/job", f"{ONE}/done/job")
    os.mknod("result")
    assert os.listdir(f"{ONE}/done/job") == ["result"]
    assert os.getcwd() == os.path.realpath(f"{ONE}/done/job"), os.getcwd()
    assert os.path.samestat(os.fstat(held), os.stat(f"{ONE}/running/output"))
    os.chdir("/")
    os.close(held)


def two_names_of_a_file_stay() -> None:
    """The second name gets an alias, which must not reach an open file."""
    first, second = f"{ONE}/done/first", f"{ONE}/done/second"
    with open(first, "w") as file:
        file.write("text")
    os.link(first, second)
    os.rename(first, second)
    os.close(os.open(first, os.O_PATH))
    with open(second) as file:
        assert file.read() == "text"
    assert os.stat(first).st_nlink == os.stat(second).st_nlink == 2


for state in "todo", "running", "done":
    os.makedirs(f"{ONE}/{state}")
each_job_is_claimed_once()
a_moved_directory_moves_on()
two_names_of_a_file_stay()
