# SPDX-License-Identifier: BSD-3-Clause
"""Tied weights: a safetensors file has a tensor once, and a model's state_dict() has it
under several names. The names that were left out are known from

    the file's metadata    {left out: stored}, as safetensors' save_model() writes it
    config.json            of a Hugging Face model, beside its files. If the program uses
                           transformers and that has the model's class, the class tells:
                           it is made without memory. Else only a language model's head
                           is found, where "tie_word_embeddings" is true.
"""
from __future__ import annotations

import json
import os
import posixpath
import re
import sys
from typing import Any

from capstan import _shards
from capstan._group import Group

_EMBEDDING = re.compile(r"(^|\.)(embed_tokens|wte|word_embeddings|tok_embeddings)\.weight$")
_HAS_HEAD = ("ForCausalLM", "LMHeadModel")


def _by_class(config: dict[str, Any], stored: set[str]) -> dict[str, str]:
    model_class = getattr(sys.modules["transformers"], config["architectures"][0])
    torch = sys.modules["torch"]
    with torch.random.fork_rng(devices=[]), torch.device("meta"):
        model = model_class(model_class.config_class.from_dict(config))
    names: dict[int, list[str]] = {}
    for name, tensor in model.state_dict(keep_vars=True).items():
        names.setdefault(id(tensor), []).append(name)
    return {name: other for same in names.values() for name in same for other in same
            if other in stored}


def _by_config(text: bytes, stored: set[str]) -> dict[str, str]:
    try:
        config = json.loads(text)
        has_head = config["architectures"][0].endswith(_HAS_HEAD)
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}  # not Hugging Face's
    try:
        return _by_class(config, stored)
    except Exception:  # no such module or class, or any fault of a model's own code
        embeddings = list(filter(_EMBEDDING.search, stored))
    if has_head and config.get("tie_word_embeddings") and len(embeddings) == 1:
        return {"lm_head.weight": embeddings[0]}
    return {}


def find(group: Group, path: str | os.PathLike, info: Any, files: list[Any],
         stored: set[str]) -> dict[str, str]:
    """{name that was left out: name among `stored`} of the model at path. Collective."""
    ties = {name: other for file in files if isinstance(file.metadata, dict)
            for name, other in file.metadata.items()
            if isinstance(other, str) and other in stored and "." in name}
    directory, name = posixpath.split(os.fsdecode(path))
    if name not in _shards.NAMES[:2]:  # then it is the directory, or some other file
        directory = os.fsdecode(path)
    config = posixpath.join(directory, "config.json")
    is_file = any(file.path == directory for file in files) or directory.endswith(".json")
    if not is_file and _shards.probe(group, config, info) == 0:
        text = _shards.read_text(group, config, info)
        ties.update(group.broadcast(_by_config(text, stored) if group.rank == 0 else None))
    return {name: other for name, other in ties.items()
            if not any(name in file for file in files)}
