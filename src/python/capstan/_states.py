# SPDX-License-Identifier: BSD-3-Clause
"""The states of datasets under torch.distributed.checkpoint.

Its load() takes a dataset's present state for the list of keys to load, and refuses a checkpoint
that lacks one. Stored states may lack the identity, and a Mixture's may lack "sources".
"""
from __future__ import annotations

import collections
from typing import Any, Mapping

from capstan import _frameworks

_ALWAYS = "epoch", "step", "batch", "seed"
_IDENTITY = "samples", "order"


def _lacking() -> set[str] | None:
    """The keys that the checkpoint which is being loaded lacks; None: there is none. A dataset
    does not know which of the states is its own, so all must have an identity."""
    stored = _frameworks.stored_keys()
    if stored is None:
        return None
    keys = set(stored)
    states = [state for state in (key[:-len("seed")] for key in keys if key.endswith("seed"))
              if all(state + name in keys for name in _ALWAYS)]
    return {name for name in _IDENTITY if not all(state + name in keys for state in states)} | \
        ({"sources"} if not any(state + "sources" in keys for state in states) else set())


def fit(state: dict[str, Any]) -> dict[str, Any]:
    """Without the keys that a checkpoint lacks. A state of the very beginning may be meant as
    the list for a later load(), and has no identity unless save() asks for it."""
    lacking = _lacking()
    if lacking is None:
        is_list = state["epoch"] == state["step"] == 0 and not _frameworks.is_dcp_saving()
        lacking = set(_IDENTITY if is_list else ())
    return {key: value for key, value in state.items() if key not in lacking}


def with_steps(state: dict[str, Any], steps: int) -> dict[str, Any]:
    """A worker's state, with the steps of an epoch. They get no key of their own, which stored
    checkpoints would lack."""
    return {**state, "end": (state["end"], steps)}


def in_steps(state: Mapping[str, Any], steps: int, unnoted: int, turn: int) -> dict[str, Any]:
    """A worker's state for epochs of `steps`. Its step counts through epochs, which had another
    length under another tail: `unnoted`, unless the state says so. The worker is `turn` steps
    behind the next one of all workers."""
    end = state["end"]
    end, stored = end if isinstance(end, (tuple, list)) else (end, unnoted)
    epochs = max(state["step"] - turn, 0) // max(stored, 1)
    return {**state, "end": end, "step": state["step"] + epochs * (steps - stored)}


class Template(dict):
    """A state of the very beginning with a key that a later load() is to fill if it can."""

    def items(self) -> Any:
        lacking = _lacking() or ()
        return {key: self[key] for key in self if key not in lacking}.items()

    def __reduce__(self) -> Any:  # a class that torch.load() accepts
        return collections.OrderedDict, (), None, None, iter(super().items())
