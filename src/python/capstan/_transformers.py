# SPDX-License-Identifier: BSD-3-Clause
"""Where a model's state_dict() has other names than its safetensors files.

Tied weights: a file has a tensor once, and state_dict() has it under several names. The
names that were left out are known from

    the file's metadata    {left out: stored}, as safetensors' save_model() writes it
    config.json            of a Hugging Face model, beside its files. If the program uses
                           transformers and that has the model's class, the class tells:
                           it is made without memory. Else only a language model's head
                           is found, where "tie_word_embeddings" is true.

Renamed weights: transformers renames and joins the tensors of some classes when it loads
them. Its from_pretrained() does that here, too.
"""
from __future__ import annotations

import contextlib
import functools
import json
import os
import posixpath
import re
import sys
import warnings
from typing import Any, Iterator

from capstan import _shards
from capstan._group import Group

_EMBEDDING = re.compile(r"(^|\.)(embed_tokens|wte|word_embeddings|tok_embeddings)\.weight$")
_HAS_HEAD = ("ForCausalLM", "LMHeadModel")


def _model_class(config: dict[str, Any]) -> Any:
    """None: the program does not use transformers, or the model brings its own code."""
    return getattr(sys.modules.get("transformers"), config["architectures"][0], None)


def _by_class(config: dict[str, Any], stored: set[str]) -> tuple[dict[str, str], bool]:
    """The ties, and whether names are left over on both sides."""
    model_class, torch = _model_class(config), sys.modules["torch"]
    with torch.random.fork_rng(devices=[]), torch.device("meta"):
        model = model_class(model_class.config_class.from_dict(config))
    names: dict[int, list[str]] = {}
    for name, tensor in model.state_dict(keep_vars=True).items():
        names.setdefault(id(tensor), []).append(name)
    ties = {name: other for same in names.values() for name in same for other in same
            if other in stored}
    return ties, any(same[0] not in ties for same in names.values()) and bool(stored - ties.keys())


def _by_config(text: bytes, stored: set[str]) -> tuple[dict[str, str], Any, str]:
    """The ties; the config, if transformers has other names; what to warn of."""
    try:
        config, fault = json.loads(text), ""
        has_head = config["architectures"][0].endswith(_HAS_HEAD)
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}, None, ""  # not Hugging Face's
    try:
        if _model_class(config) is not None:
            ties, is_renamed = _by_class(config, stored)
            # Quantized weights are for a model that a quantizer has changed.
            return ties, config if is_renamed and "quantization_config" not in config else None, ""
    except Exception as error:  # any fault of a model's own code
        fault = (f"transformers cannot make a {config['architectures'][0]} ({error!r}), so tied "
                 "and renamed weights may be missing")
    embeddings = list(filter(_EMBEDDING.search, stored))
    if has_head and config.get("tie_word_embeddings") and len(embeddings) == 1:
        return {"lm_head.weight": embeddings[0]}, None, fault
    return {}, None, fault


def find(group: Group, path: str | os.PathLike, info: Any, files: list[Any],
         stored: set[str]) -> tuple[dict[str, str], Any]:
    """{name that was left out: name among `stored`} of the model at path, and its config if
    rename() has work to do. Collective."""
    ties = {name: other for file in files if isinstance(file.metadata, dict)
            for name, other in file.metadata.items()
            if isinstance(other, str) and other in stored and "." in name}
    directory, name = posixpath.split(os.fsdecode(path))
    if name not in _shards.NAMES[:2]:  # then it is the directory, or some other file
        directory = os.fsdecode(path)
    config, config_path = None, posixpath.join(directory, "config.json")
    is_file = any(file.path == directory for file in files) or directory.endswith(".json")
    if not is_file and _shards.probe(group, config_path, info) == 0:
        text = _shards.read_text(group, config_path, info)
        more, config, fault = group.broadcast(_by_config(text, stored) if group.rank == 0 else None)
        ties.update(more)
        if fault and group.rank == 0:
            warnings.warn(f"{config_path}: {fault}")
    is_adapter = any(posixpath.basename(file.path).startswith("adapter_") for file in files)
    return {name: other for name, other in ties.items()
            if not any(name in file for file in files)}, None if is_adapter else config


@contextlib.contextmanager
def _without_progress_bars() -> Iterator[None]:
    logging = sys.modules["transformers"].logging
    with contextlib.ExitStack() as stack:
        if logging.is_progress_bar_enabled():
            stack.callback(logging.enable_progress_bar)
            logging.disable_progress_bar()
        yield


def _convert(config: dict[str, Any], tensors: dict[str, Any],
             ties: dict[str, str]) -> dict[str, Any]:
    torch, model_class = sys.modules["torch"], _model_class(config)
    with torch.random.fork_rng(devices=[]), _without_progress_bars():
        with torch.device("meta"):
            kept = set(model_class(model_class.config_class.from_dict(config)).state_dict())
        # from_pretrained() casts all to one type: one that holds what is renamed.
        types = {tensor.dtype for name, tensor in tensors.items()
                 if name not in kept and tensor.is_floating_point()}
        model, said = model_class.from_pretrained(
            None, config=model_class.config_class.from_dict(config), output_loading_info=True,
            state_dict={name: tensor for name, tensor in tensors.items() if name not in ties},
            dtype=functools.reduce(torch.promote_types, types or {torch.float32}))
    # What the files lack, or have too many, is for load_state_dict() to report.
    return {**{name: tensors.get(name, tensor) for name, tensor in model.state_dict().items()
               if name not in said["missing_keys"]},
            **{name: tensors[name] for name in said["unexpected_keys"] if name in tensors}}


def rename(config: dict[str, Any], tensors: dict[str, Any], ties: dict[str, str]) -> dict[str, Any]:
    """The tensors as the state_dict() of the config's class has them. Not collective."""
    try:
        return _convert(config, tensors, ties)
    except Exception as error:  # any fault of transformers
        warnings.warn(f"transformers cannot rename the weights of a {config['architectures'][0]} "
                      f"({error!r}): they have the files' names, as with rename=False")
        return tensors
