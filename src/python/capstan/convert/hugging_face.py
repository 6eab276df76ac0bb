# SPDX-License-Identifier: BSD-3-Clause
"""Hugging Face's directories: repositories with a README.md, and those of save_to_disk().

The library `datasets` says which files a repository has, and reads them. Plain Parquet is left to
arrow_files.py, which can cut a file, and is also found without the library.
"""
from __future__ import annotations

import contextlib
import functools
import importlib
import json
import os
import re
import tempfile
from typing import TYPE_CHECKING, Iterator

import pyarrow

from capstan import _client
from capstan.convert import _check_libraries, files
from capstan.convert.files import Refused, excerpt, say
from capstan.convert.pieces import Library

if TYPE_CHECKING:
    import datasets

Declared = dict[str, list[tuple[str, "Library | None"]]]  # the names of each split's files
BATCH_ROWS = 1000  # divides the 10,000 rows for which datasets infers the types of CSV at once
_NO_OPTIONS = {"name", "config_name", "default", "description", "version", "data_dir", "data_files"}
_PLAIN = re.compile(r".*\.(parquet|arrow|tar|tar\.\w+)")


def saved_names(directory: str, names: list[str]) -> list[str] | None:
    """What save_to_disk() lists in a directory, where caches and older files may lie too. Unlike
    load_from_disk(), this neither maps the files nor copies them from the cluster."""
    for name, key in ("state.json", "_data_files"), ("dataset_dict.json", "splits"):
        try:
            state = json.loads(files.read(f"{directory}/{name}")) if name in names else None
        except ValueError as error:
            raise Refused(f"{directory}/{name}: damaged: {error}") from error
        if isinstance(state, dict) and key in state:
            listed = [own["filename"] if isinstance(own, dict) else own for own in state[key]]
            if missing := sorted(set(listed).difference(names)):
                raise Refused(f"{directory}: missing: {excerpt(missing)}, which {name} lists")
            return listed
    return None


def read_card(path: str) -> str | None:
    """The YAML at the top of a README.md, if it says how the data are read."""
    text = files.read(path).decode("utf-8-sig", "replace")
    front = re.match(r"\s*---[ \t]*\r?\n(.*?)^---", text, re.DOTALL | re.MULTILINE)
    return front[1] if front and re.search("^(configs|dataset_info):", front[1], re.M) else None


@contextlib.contextmanager
def _asking_datasets() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # its errors have many classes
        raise Refused(f"datasets cannot read it: {type(error).__name__}: " +
                      " ".join(str(error).split())[:500]) from error


def _read(stream: datasets.IterableDataset, number: int) -> Iterator[pyarrow.Table]:
    with _asking_datasets():
        yield from stream.shard(stream.num_shards, number).with_format("arrow").iter(BATCH_ROWS)


def _is_plain(builder: datasets.DatasetBuilder, first: str) -> bool:
    """True if datasets would change nothing in the rows. A tar file keeps its members."""
    import datasets
    from pyarrow import parquet
    usual, features = vars(type(builder.config)()), builder.info.features
    if any(vars(builder.config)[key] != usual[key] for key in usual.keys() - _NO_OPTIONS):
        return False
    return builder.name == "webdataset" or builder.name == "parquet" and \
        features in (None, datasets.Features.from_arrow_schema(parquet.read_schema(first)))


def _ask_datasets(root: str, card: str, wanted: str | None) -> Declared:
    import datasets
    datasets.disable_progress_bars()
    with _asking_datasets(), tempfile.TemporaryDirectory() as cache:
        builder = datasets.load_dataset_builder(root, wanted, cache_dir=cache)
        names = {str(split): [os.path.relpath(path, root) for path in paths]
                 for split, paths in builder.config.data_files.items()}
        if _is_plain(builder, f"{root}/{next(iter(names.values()))[0]}"):
            return {split: [(name, None) for name in own] for split, own in names.items()}
        streams = builder.as_streaming_dataset()
        first = next(iter(streams.values()))  # load_dataset() gives its types to all rows
        features = first.features or datasets.Features.from_arrow_schema(
            next(first.with_format("arrow").iter(1)).schema)
    if not isinstance(builder, datasets.ArrowBasedBuilder) or \
            any(streams[split].num_shards != len(own) for split, own in names.items()):
        raise Refused("its rows are not those of single files. " +
                      files.in_python("datasets", f"load_dataset({root!r}, {wanted!r})"))
    schema, settings = features.arrow_schema, f"datasets: {wanted} {card}"
    return {split: [(name, Library(schema, functools.partial(_read, stream, i), settings))
                    for i, name in enumerate(names[split])]
            for split, stream in ((own, streams[own].cast(features)) for own in names)}


def _choose_config(card: str, wanted: str | None) -> dict:
    try:
        yaml = importlib.import_module("yaml")
        configs = yaml.load(card, yaml.BaseLoader)["configs"]  # "no" is Norwegian
        named = {config["config_name"]: config for config in configs}
    except ImportError:
        raise Refused("its README.md is read by datasets: pip install datasets") from None
    except (yaml.YAMLError, KeyError, TypeError) as error:
        raise Refused(f"README.md is damaged: {' '.join(str(error).split())}") from error
    if wanted is None:
        wanted = next((name for name, config in named.items() if len(named) == 1 or
                       str(config.get("default")).lower() == "true"), "default")
        if len(named) > 1 and wanted in named:
            say(f"taking the configuration {wanted}; --config chooses among {excerpt(named, 20)}")
    if wanted not in named:
        raise Refused(f"choose a configuration by --config: {excerpt(named, 50)}")
    return named[wanted]


def _glob(pattern: str, names: list[str]) -> list[str]:
    wildcards = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    words = re.split(r"(\*\*/?|[*?]|\[[^]]+\])", os.path.normpath(pattern))
    found = sorted(filter(re.compile("".join(
        wildcards.get(word, word.replace("[!", "[^")) if i % 2 else re.escape(word)
        for i, word in enumerate(words))).fullmatch, names))
    if not found:
        say(f"missing: {pattern}, which README.md lists")
    return found


def _find_plain_files(config: dict, names: list[str], cause: str) -> Declared:
    """The files of a configuration that needs no library. Paths name the splits of ""."""
    listed = config.get("data_files") or {"": "**"}
    if isinstance(listed, list) and isinstance(listed[0], dict):
        listed = {entry["split"]: entry["path"] for entry in listed}
    listed = listed if isinstance(listed, dict) else {"train": listed}
    splits = {split: [name for pattern in ([paths] if isinstance(paths, str) else paths)
                      for name in _glob(os.path.join(config.get("data_dir", ""), pattern), names)]
              for split, paths in listed.items()}
    odd = [*config.keys() - _NO_OPTIONS,
           *(name for own in splits.values() for name in own if not _PLAIN.fullmatch(name))]
    if odd:
        raise Refused(f"only datasets knows how to read {excerpt(odd, 3)}, but {cause}")
    return {split: [(name, None) for name in dict.fromkeys(own)]
            for split, own in splits.items() if own}


def find_splits(root: str, card: str, names: list[str], wanted: str | None) -> Declared | None:
    """`names` are the repository's files. None: the card does not choose among them."""
    config = _choose_config(card, wanted) if re.search("^configs:", card, re.MULTILINE) else None
    cause = "datasets takes only local directories, such as those of a mount" \
        if _client.is_remote(root) else _check_libraries("datasets")
    if cause is None:
        try:
            return _ask_datasets(os.path.realpath(root), card,
                                 config["config_name"] if config else wanted)
        except Refused as error:  # a part of a repository may have been downloaded
            if error.__cause__ is None:
                raise
            cause = str(error)
    declared = _find_plain_files(config, names, cause) if config else None
    if "features:" in card:
        say(f"{root}: the files keep their own types, not those of README.md, for {cause}")
    return declared
