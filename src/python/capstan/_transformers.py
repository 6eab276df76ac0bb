# SPDX-License-Identifier: BSD-3-Clause
"""Where a model's state_dict() has other names than its safetensors files.

Tied weights: a file has a tensor once, and state_dict() has it under several names. The
names that were left out are known from

    the file's metadata    {left out: stored}, as safetensors' save_model() writes it
    config.json            of a Hugging Face model, beside its files. If the program uses
                           transformers and that has the model's class, the class tells:
                           it is made without memory. Else only a language model's head
                           is found, where "tie_word_embeddings" is true.

Converted weights: transformers renames, joins or transposes the tensors of some classes when it
loads them. Its from_pretrained() does that here, too.

Unused tensors: published files keep buffers that the class no longer stores, such as GPT-2's
masks. If that is the only difference, they are set aside without from_pretrained(), which might
copy all other tensors.
"""
from __future__ import annotations

import contextlib
import errno
import functools
import importlib
import json
import os
import posixpath
import re
import sys
import warnings
from typing import Any, Iterator, NamedTuple

from capstan import _shards
from capstan._group import Group
from capstan._lib import Error

_EMBEDDING = re.compile(r"(^|\.)(embed_tokens|wte|word_embeddings|tok_embeddings)\.weight$")
_HAS_HEAD = ("ForCausalLM", "LMHeadModel")
_COMPUTED = ("rotary_emb.inv_freq", "position_ids")  # buffers that any class may have dropped


Shapes = dict[str, tuple[int, ...]]


class Conversion(NamedTuple):
    """What from_pretrained() has to do with a model's files."""
    config: dict[str, Any]
    misleading: list[str]  # tensors that have a name of the model's, but not its values
    unused: frozenset[str] = frozenset()  # if there are any, nothing else is to be done

    def refusals(self, remedy: str) -> dict[str, Error]:
        return {name: Error(-errno.ENOTSUP, f"{name}: transformers converts it for a "
                            f"{self.config['architectures'][0]}, {remedy}")
                for name in self.misleading}


def _model_class(config: dict[str, Any]) -> Any:
    """None: the program does not use transformers, or the model brings its own code."""
    return getattr(sys.modules.get("transformers"), config["architectures"][0], None)


def _misleading(model: Any, stored: Shapes) -> list[str]:
    """By the table of conversions that transformers has since version 5."""
    wanted = model.state_dict()
    try:
        loading = importlib.import_module("transformers.core_model_loading")
    except ModuleNotFoundError:
        return []
    rules = importlib.import_module(
        "transformers.conversion_mapping").get_model_conversion_mapping(model)
    renamings = [rule for rule in rules if isinstance(rule, loading.WeightRenaming)]
    converters = [rule for rule in rules if isinstance(rule, loading.WeightConverter)]
    operations = {pattern: rule.operations for rule in converters
                  for pattern in rule.source_patterns}
    found = []
    for name in sorted(stored.keys() & wanted.keys()):
        target, pattern = loading.rename_source_key(name, renamings, converters)
        # An operation that checks dimensions leaves a tensor of the model's shape alone.
        is_changed = pattern is not None and (stored[name] != wanted[name].shape or not all(
            getattr(operation, "check_dims", False) for operation in operations[pattern]))
        if target in wanted and (target != name or is_changed):
            found.append(name)
    return found


def _unused(model: Any, left_over: set[str]) -> frozenset[str]:
    """The tensors without a place in the model that from_pretrained() skips silently."""
    buffers = dict(model.named_buffers())
    endings = tuple(end for end in _COMPUTED if any(name.endswith(end) for name in buffers))
    patterns = getattr(model, "_keys_to_ignore_on_load_unexpected", None) or ()
    return frozenset(name for name in left_over if name in buffers or name.endswith(endings) or
                     any(re.search(pattern, name) for pattern in patterns))


def _by_class(config: dict[str, Any], stored: Shapes) -> tuple[dict[str, str], Conversion | None]:
    """The ties, and a conversion if names mislead, are left over on both sides, or are unused."""
    model_class, torch = _model_class(config), sys.modules["torch"]
    with torch.random.fork_rng(devices=[]), torch.device("meta"):
        model = model_class(model_class.config_class.from_dict(config))
    names: dict[int, list[str]] = {}
    for name, tensor in model.state_dict(keep_vars=True).items():
        names.setdefault(id(tensor), []).append(name)
    ties = {name: other for same in names.values() for name in same for other in same
            if other in stored}
    if "quantization_config" in config:  # they are for a model that a quantizer has changed
        return ties, None
    misleading, left_over = _misleading(model, stored), stored.keys() - ties.keys()
    if misleading or left_over and any(same[0] not in ties for same in names.values()):
        return ties, Conversion(config, misleading)
    unused = _unused(model, left_over)
    return ties, Conversion(config, [], unused) if unused else None


def _by_config(text: bytes, stored: Shapes) -> tuple[dict[str, str], Conversion | None, str]:
    """The ties, the conversion, and what to warn of."""
    try:
        config, fault = json.loads(text), ""
        has_head = config["architectures"][0].endswith(_HAS_HEAD)
    except (ValueError, LookupError, TypeError, AttributeError):
        return {}, None, ""  # not Hugging Face's
    try:
        if _model_class(config) is not None:
            return *_by_class(config, stored), ""
    except Exception as error:  # any fault of a model's own code
        fault = (f"transformers cannot make a {config['architectures'][0]} ({error!r}), so tied "
                 "weights may be missing, and others are not converted")
    embeddings = list(filter(_EMBEDDING.search, stored))
    if has_head and config.get("tie_word_embeddings") and len(embeddings) == 1:
        return {"lm_head.weight": embeddings[0]}, None, fault
    return {}, None, fault


def find(group: Group, path: str | os.PathLike, info: Any, files: list[Any],
         stored: Shapes) -> tuple[dict[str, str], Conversion | None]:
    """{name that was left out: name among `stored`} of the model at path, and a conversion if
    rename() has work to do. Collective."""
    ties = {name: other for file in files if isinstance(file.metadata, dict)
            for name, other in file.metadata.items()
            if isinstance(other, str) and other in stored and "." in name}
    directory, name = posixpath.split(os.fsdecode(path))
    if name not in _shards.NAMES[:2]:  # then it is the directory, or some other file
        directory = os.fsdecode(path)
    conversion, config_path = None, posixpath.join(directory, "config.json")
    is_file = any(file.path == directory for file in files) or directory.endswith(".json")
    if not is_file and _shards.probe(group, config_path, info) == 0:
        text = _shards.read_text(group, config_path, info)
        more, conversion, fault = group.broadcast(
            _by_config(text, stored) if group.rank == 0 else None)
        ties.update(more)
        if fault and group.rank == 0:
            warnings.warn(f"{config_path}: {fault}")
    is_adapter = any(posixpath.basename(file.path).startswith("adapter_") for file in files)
    return {name: other for name, other in ties.items()
            if not any(name in file for file in files)}, None if is_adapter else conversion


@contextlib.contextmanager
def _without_progress_bars() -> Iterator[None]:
    logging = sys.modules["transformers"].logging
    with contextlib.ExitStack() as stack:
        if logging.is_progress_bar_enabled():
            stack.callback(logging.enable_progress_bar)
            logging.disable_progress_bar()
        yield


def _convert(conversion: Conversion, tensors: dict[str, Any],
             ties: dict[str, str]) -> dict[str, Any]:
    config = conversion.config
    torch, model_class = sys.modules["torch"], _model_class(config)
    with torch.random.fork_rng(devices=[]), _without_progress_bars():
        with torch.device("meta"):
            kept = set(model_class(model_class.config_class.from_dict(config)).state_dict())
        kept -= set(conversion.misleading)
        # from_pretrained() casts all to one type: one that holds what is renamed.
        types = {tensor.dtype for name, tensor in tensors.items()
                 if name not in kept and tensor.is_floating_point()}
        model, said = model_class.from_pretrained(
            None, config=model_class.config_class.from_dict(config), output_loading_info=True,
            state_dict={name: tensor for name, tensor in tensors.items() if name not in ties},
            dtype=functools.reduce(torch.promote_types, types or {torch.float32}))
    # What the files lack, or have too many, is for load_state_dict() to report.
    return {**{name: tensors.get(name, tensor) if name in kept else tensor
               for name, tensor in model.state_dict().items() if name not in said["missing_keys"]},
            **{name: tensors[name] for name in said["unexpected_keys"] if name in tensors}}


def rename(conversion: Conversion, tensors: dict[str, Any],
           ties: dict[str, str]) -> tuple[dict[str, Any], dict[str, Error]]:
    """The tensors as the state_dict() of the config's class has them, and those that are
    refused. Not collective."""
    if conversion.unused:
        return {name: tensors[name] for name in tensors if name not in conversion.unused}, {}
    try:
        return _convert(conversion, tensors, ties), {}
    except Exception as error:  # any fault of transformers
        warnings.warn("transformers cannot rename the weights of a "
                      f"{conversion.config['architectures'][0]} ({error!r}): they have the files' "
                      "names, as with rename=False")
        refused = conversion.refusals("and has failed: rename=False gives the file's")
        return {name: tensor for name, tensor in tensors.items() if name not in refused}, refused
