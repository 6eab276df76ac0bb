# SPDX-License-Identifier: BSD-3-Clause
"""What Hugging Face's files say of a dataset: its splits, and the names of its classes."""
from __future__ import annotations

import importlib
import json
import posixpath
import re
from typing import Any

from capstan.convert import files
from capstan.convert.files import Refused, excerpt

# {split: names of files}; "" is a split without a name.
Splits = dict[str, list[str]]


def classes_of(metadata: Any) -> dict[str, list[str]]:
    """The names for each column of ClassLabel, from the metadata of a schema."""
    features = (metadata.get("info") or {}).get("features") or {}
    return {column: list(map(str, feature["names"])) for column, feature in features.items()
            if isinstance(feature, dict) and feature.get("_type") == "ClassLabel" and
            feature.get("names")}


def _read_json(path: str, key: str) -> Any:
    try:
        found = json.loads(files.read(path))
    except ValueError as error:
        raise Refused(f"{path}: damaged: {error}") from error
    return found.get(key) if isinstance(found, dict) else None


def _saved_files(root: str, directory: str, names: set[str]) -> list[str] | None:
    """The files of a Dataset.save_to_disk(), which may have caches beside them."""
    state = posixpath.join(directory, "state.json")
    listed = _read_json(f"{root}/{state}", "_data_files") if state in names else None
    if listed is None:
        return None
    found = [posixpath.join(directory, entry["filename"]) for entry in listed]
    missing = [name for name in found if name not in names]
    if missing:
        raise Refused(f"{root}: missing: {excerpt(missing)}, which {state} lists")
    return found


def _saved(root: str, names: set[str]) -> Splits | None:
    if "dataset_dict.json" not in names:
        found = _saved_files(root, "", names)
        return None if found is None else {"": found}
    splits = {}
    for split in _read_json(f"{root}/dataset_dict.json", "splits") or ():
        found = _saved_files(root, split, names)
        if found is None:
            raise Refused(f"{root}: missing: {split}/state.json, of a split that "
                          "dataset_dict.json lists")
        splits[split] = found
    return splits


def _read_configs(path: str) -> list[dict[str, Any]]:
    text = files.read(path).decode("utf-8-sig", "replace")
    front = re.match(r"\s*---[ \t]*\r?\n(.*?)^---", text, re.DOTALL | re.MULTILINE)
    if front is None or not re.search("^configs:", front[1], re.MULTILINE):
        return []
    try:
        yaml = importlib.import_module("yaml")
    except ImportError:
        raise Refused(f"{path} lists the splits, and is read with PyYAML: pip install pyyaml, or "
                      "choose the files by --include") from None
    try:
        configs = yaml.load(front[1], yaml.BaseLoader)["configs"]  # "no" is Norwegian
    except yaml.YAMLError as error:
        raise Refused(f"{path}: damaged: {' '.join(str(error).split())}") from error
    return [config for config in configs if isinstance(config, dict) and "config_name" in config]


def _choose_config(root: str, configs: list[dict[str, Any]], wanted: str | None) -> dict[str, Any]:
    named = {config["config_name"]: config for config in configs}
    if wanted is None:
        wanted = next((name for name, config in named.items() if len(named) == 1 or
                       str(config.get("default")).lower() == "true"), "default")
        if len(named) > 1 and wanted in named:
            files.say(f"{root}: taking the configuration {wanted}; --config chooses among "
                      f"{excerpt(named, 20)}")
    if wanted not in named:
        raise Refused(f"{root}: choose a configuration by --config: {excerpt(named, 50)}")
    return named[wanted]


def _matcher(pattern: str) -> re.Pattern[str]:
    """A pattern of fsspec's glob."""
    wildcards = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    words = re.split(r"(\*\*/?|[*?]|\[[^]]+\])", posixpath.normpath(pattern))
    return re.compile("".join(
        wildcards.get(word, word.replace("[!", "[^")) if i % 2 else re.escape(word)
        for i, word in enumerate(words)))


def _configured(root: str, config: dict[str, Any], names: set[str]) -> Splits:
    listed = config.get("data_files") or "**"
    if isinstance(listed, dict):
        listed = [{"split": split, "path": path} for split, path in listed.items()]
    if isinstance(listed, str) or not isinstance(listed[0], dict):
        listed = [{"split": "train" if "data_files" in config else "", "path": listed}]
    splits: Splits = {}
    for entry in listed:
        patterns = [entry["path"]] if isinstance(entry["path"], str) else entry["path"]
        found: dict[str, None] = {}
        for pattern in patterns:
            matcher = _matcher(posixpath.join(config.get("data_dir", ""), pattern))
            own = sorted(filter(matcher.fullmatch, names))
            found.update(dict.fromkeys(own))
            if not own:
                files.say(f"{root}: missing: {pattern}, which README.md lists for "
                          f"{entry['split'] or 'the data'}")
        if found:
            splits.setdefault(entry["split"], []).extend(found)
    return splits


def find_splits(root: str, names: set[str], wanted: str | None) -> Splits | None:
    """The splits that a directory's own files declare. None: they declare none."""
    configs = _read_configs(f"{root}/README.md") if "README.md" in names else []
    saved = _saved(root, names)
    if wanted is not None and not configs:
        raise Refused(f"{root}: --config needs a README.md that lists configurations; --include "
                      "chooses files")
    if saved is not None or not configs:
        return saved
    return _configured(root, _choose_config(root, configs, wanted), names)
