# SPDX-License-Identifier: BSD-3-Clause
"""mpirun for benchmarks, on this machine or on hosts of benchmarks/lib/hosts.py: also
as root, with more ranks than cores, and in containers, which commonly forbid a
process to read another's memory."""
import os
import subprocess
from typing import Mapping, Sequence

from lib.gluster import run


def command(ranks: int, env: Mapping[str, str], words: Sequence[object],
            before: Sequence[str] = ()) -> tuple[list[str], dict[str, str]]:
    """@return what starts `words` as so many ranks, and its environment; `before`
    stands before mpirun's other words (Hosts.mpirun)."""
    env = dict(env, OMPI_ALLOW_RUN_AS_ROOT="1",
               OMPI_ALLOW_RUN_AS_ROOT_CONFIRM="1",
               OMPI_MCA_mpi_yield_when_idle="1")
    if any(map(os.path.exists, ("/.dockerenv", "/run/.containerenv"))):
        env["OMPI_MCA_btl_vader_single_copy_mechanism"] = "none"
    return [*(before or [os.environ.get("MPIRUN", "mpirun")]), "--oversubscribe",
            "--bind-to", "none", "-n", str(ranks), *map(str, words)], env


def launch(ranks: int, env: Mapping[str, str], words: Sequence[object],
           before: Sequence[str] = ()) -> str:
    """Run `words` as so many ranks to their end. @return what they say. A command
    that fails is a RuntimeError with its words."""
    all_words, all_env = command(ranks, env, words, before)
    return run(*all_words, env=all_env, stdin=subprocess.DEVNULL)
