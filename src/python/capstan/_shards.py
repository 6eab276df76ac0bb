# SPDX-License-Identifier: BSD-3-Clause
"""Models in several safetensors files, as Hugging Face saves them beyond 5 GB.

A directory holds the files and an index, model.safetensors.index.json:

    {"metadata": {...}, "weight_map": {NAME OF A TENSOR: NAME OF ITS FILE, ...}}

Everything here is collective, and fails on all ranks alike.
"""
from __future__ import annotations

import errno
import json
import os
import posixpath
from typing import Any, Callable

import numpy

from capstan import _file
from capstan._group import Group
from capstan._lib import Error

INDEX_MAX = 100 << 20
NAMED_MAX = 5  # missing files that an error lists

# What transformers, diffusers and PEFT call a model in a directory.
NAMES = [stem + ending
         for stem in ("model", "diffusion_pytorch_model", "adapter_model")
         for ending in (".safetensors", ".safetensors.index.json")]


def find(group: Group, path: str | os.PathLike,
         info: Any) -> dict[str, list[str] | None]:
    """The files of a model, each with the tensors that an index says are in it;
    None: there is no index."""
    name = os.fspath(path)
    name = os.fsdecode(name)
    if is_directory(group, name, info):
        name = _find_in(group, name, info)
    if not name.endswith(".json"):
        return {name: None}
    return _read_index(group, name, info)


def probe(group: Group, name: str, info: Any) -> int:
    """0 if it is a file, else -ENOENT or -EISDIR. MPI has no other way to ask."""
    try:
        _file.open_file(group, name, info).close()
    except Error as error:
        if error.code in (-errno.ENOENT, -errno.EISDIR):
            return error.code
        raise
    return 0


def is_directory(group: Group, name: str, info: Any) -> bool:
    # MPI opens local directories, and Capstan says what they are.
    if name.startswith("capstan:"):
        return probe(group, name, info) == -errno.EISDIR
    return group.broadcast(os.path.isdir(name) if group.rank == 0 else None)


def _find_in(group, directory, info):
    for name in NAMES:
        if probe(group, posixpath.join(directory, name), info) == 0:
            return posixpath.join(directory, name)
    if probe(group, posixpath.join(directory, "__0_0.distcp"), info) == 0 and \
            probe(group, posixpath.join(directory, ".metadata"), info) != 0:
        raise Error(-errno.ENODATA, f"{directory}: no complete checkpoint: PyTorch's writer was "
                                    "ended before it wrote .metadata, or is still running")
    raise Error(-errno.ENOENT, f"{directory}: a directory without "
                               f"{' or '.join(NAMES[:2])}; name the file")


def read_text(group: Group, path: str, info: Any) -> bytes:
    """A small file."""
    with _file.opened(group, path, info) as file:
        size = file.size()
        if size > INDEX_MAX:
            raise Error(-errno.EPROTO, f"{path}: an index of {size} bytes")
        text = numpy.empty(size, numpy.uint8)
        file.read_all(0, text)
    return text.tobytes()


def _read_index(group, path, info):
    text = read_text(group, path, info)
    try:
        places = json.loads(text)["weight_map"].items()
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise Error(-errno.EPROTO, f"{path}: not an index of safetensors files: "
                                   f"{error!r}") from None
    shards: dict[str, list[str] | None] = {}
    for tensor, name in places:
        if not _is_inside(name):
            raise Error(-errno.EPROTO, f"{path}: tensor {tensor}: {name!r} is not "
                                       "a file of the index's directory")
        shards.setdefault(posixpath.join(posixpath.dirname(path), name),
                          []).append(tensor)
    return shards


def _is_inside(name):
    return isinstance(name, str) and name != "" and "\0" not in name and \
        not name.startswith("/") and ".." not in name.split("/")


def open_all(shards: dict[str, list[str] | None],
             open_one: Callable[[str], Any]) -> list[Any]:
    """All of them, before the first tensor is read: a file may be missing."""
    files, missing = [], []
    for path in shards:
        try:
            files.append(open_one(path))
        except Error as error:
            if error.code != -errno.ENOENT or shards[path] is None:
                raise
            missing.append(path)
    if missing:
        more = f" and {len(missing) - NAMED_MAX} more" * (len(missing) > NAMED_MAX)
        raise Error(-errno.ENOENT, f"{len(missing)} of {len(shards)} files of the "
                    f"model are missing: {', '.join(missing[:NAMED_MAX])}{more}")
    return files


def share_out(shards: dict[str, list[str] | None],
              files: list[Any]) -> list[set[str]]:
    """Which tensors to take from which file: those that the index says, and what
    is in a file though no index knows it."""
    known = {name for names in shards.values() for name in names or ()}
    for file, names in zip(files, shards.values()):
        for name in names or ():
            if name not in file:
                raise Error(-errno.EPROTO, f"{file.path}: no tensor {name}, which "
                                           "the index says is there")
    return [{name for name in file if name not in known} | set(names or ())
            for file, names in zip(files, shards.values())]
