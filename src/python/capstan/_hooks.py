# SPDX-License-Identifier: BSD-3-Clause
"""The switch for all that Capstan replaces or inspects in other modules.

    mkdir          _local_name.py wraps os.mkdir()
    exit           _end.py replaces sys.exit(), exit() and quit(), and wraps a function of mpi4py
    checkpoint_id  _checkpoint_id.py wraps three private functions of PyTorch
    callers        _frameworks.py reads variables of the frameworks that call a dataset

Each of those files says why no public hook serves. The switch is a variable of the environment,
because it must hold before the import, and in spawned workers.
"""
from __future__ import annotations

import os
import sys
import warnings

VARIABLE = "CAPSTAN_PYTHON_HOOKS"
_ALL = "mkdir", "exit", "checkpoint_id", "callers"


def _parse(text: str) -> set[str]:
    names = {"all": _ALL, "none": ()}.get(text, text.replace(",", " ").split())
    if not set(names) <= set(_ALL):
        raise ValueError(f"{VARIABLE}={text}: give all, none, or some of {','.join(_ALL)}")
    return set(names)


ENABLED = _parse(os.environ.get(VARIABLE, "").strip() or "all")


def warn_missing(package: str, name: str, consequence: str) -> None:
    """Say that a framework has changed, and what the program must do."""
    version = getattr(sys.modules.get(package.partition(".")[0]), "__version__", "")
    warnings.warn(f"{package} {version} has no {name}, so {consequence}", RuntimeWarning)
