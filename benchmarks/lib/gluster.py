# SPDX-License-Identifier: BSD-3-Clause
"""Running the commands of a benchmark and of its peers."""
import pathlib
import subprocess
from typing import Any


class Missing(Exception):
    """A peer that this machine does not have."""


def run(*command: object, check: bool = True, **how: Any) -> str:
    done = subprocess.run([str(word) for word in command], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          timeout=300, check=False, **how)
    if check and done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: "
                           f"{done.stderr.strip()}\n{done.stdout.strip()}")
    return str(done.stdout)


def remove_tree(directory: pathlib.Path) -> None:
    """Remove a work directory, but nothing on a mount that is left in it."""
    subprocess.run(["rm", "-rf", "--one-file-system", directory], check=False)
