# SPDX-License-Identifier: BSD-3-Clause
"""The switch for all that Capstan replaces or inspects in other modules.

    mkdir          _local_name.py wraps os.mkdir(), os.stat(), open() and their like
    exit           _end.py replaces sys.exit(), exit() and quit(), and wraps a function of mpi4py
    checkpoint_id  _checkpoint_id.py wraps three private functions of PyTorch
    lightning      _lightning.py wraps two private methods of Lightning's ModelCheckpoint
    callers        _frameworks.py reads variables of the frameworks that call a dataset

Each of those files says why no public hook serves. The switch is a variable of the environment,
because it must hold before the import, and in spawned workers.
"""
from __future__ import annotations

import functools
import importlib.util
import os
import sys
from typing import Any, Callable

VARIABLE = "CAPSTAN_PYTHON_HOOKS"
_ALL = "mkdir", "exit", "checkpoint_id", "lightning", "callers"


def _parse(text: str) -> set[str]:
    names = {"all": _ALL, "none": ()}.get(text, text.replace(",", " ").split())
    if not set(names) <= set(_ALL):
        raise ValueError(f"{VARIABLE}={text}: give all, none, or some of {','.join(_ALL)}")
    return set(names)


ENABLED = _parse(os.environ.get(VARIABLE, "").strip() or "all")


def missing(package: str, name: str, consequence: str) -> str:
    """The message that a framework has changed, and what the program must do."""
    version = getattr(sys.modules.get(package.partition(".")[0]), "__version__", "")
    return f"{package} {version} has no {name}, so {consequence}"


class _Finder:
    """Calls a function after a module is imported."""

    def __init__(self, name: str, then: Callable[[], None]) -> None:
        self._name, self._then, self._is_finding = name, then, False

    def _exec_module(self, original: Any, module: Any) -> None:
        original(module)
        self._then()

    def find_spec(self, name: str, *_: Any) -> Any:
        if name != self._name or self._is_finding:
            return None
        self._is_finding = True
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._is_finding = False
        if spec is not None and spec.loader is not None:
            setattr(spec.loader, "exec_module",
                    functools.partial(self._exec_module, spec.loader.exec_module))
        return spec


def after_import(name: str, then: Callable[[], None]) -> None:
    """Call `then` once a module is imported. A framework's import takes seconds, which programs
    that do not use it shall not pay."""
    if name in sys.modules:
        then()
    else:
        finder: Any = _Finder(name, then)
        sys.meta_path.insert(0, finder)
