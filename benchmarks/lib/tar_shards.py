# SPDX-License-Identifier: BSD-3-Clause
"""A dataset of tar files with samples of about 10 KB, and a Python that can load it."""
import os
import pathlib
import random
import subprocess
import sys
import tarfile

from lib.gluster import Missing


def find_python(modules: str) -> str:
    probe = "import importlib.util as u, sys; sys.exit(not all(map(u.find_spec, sys.argv[1:])))"
    for python in sys.executable, "/usr/bin/python3":
        if os.path.exists(python) and \
                subprocess.run([python, "-c", probe, *modules.split()]).returncode == 0:
            return python
    raise Missing(f"no Python with {modules}")


def write_shards(directory: pathlib.Path, shards: int, samples: int) -> None:
    noise = random.Random(1).randbytes(1 << 20)
    directory.mkdir(parents=True)
    for shard in range(shards):
        with open(directory / f"{shard:06}.tar", "wb") as file:
            for number in range(samples * shard // shards, samples * (shard + 1) // shards):
                member = tarfile.TarInfo(f"{number}.bin")
                member.size, at = 8000 + number % 1000 * 4, number * 17 % 1000000
                file.write(member.tobuf(tarfile.USTAR_FORMAT) + noise[at:at + member.size] +
                           bytes(-member.size % 512))
            file.write(bytes(1024))
