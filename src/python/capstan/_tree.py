# SPDX-License-Identifier: BSD-3-Clause
"""Nested dictionaries and lists, as state_dict() gives them, in JSON.

Numbers, strings, True, False and None are themselves. All else is a list whose first
item says what it is:

    ["dict", [key, value], ...]     keys in order, of any of these types
    ["list", value, ...]
    ["tuple", value, ...]
    ["tensor", name]                it lies in the file under that name; a third item
                                    says "array" (NumPy's) or "object" (torch.save()'s bytes)
    ["float", "nan"]                what JSON has no number for
    ["bytes", base64]
    ["subclass", class, value, attributes]   of one of the above (_classes.py)
    ["value", class, value]         a set, a complex number, ... (_classes.py)

A tensor's name is its path: {"model": {"fc.bias": t}} has "model.fc.bias".
"""
from __future__ import annotations

import base64
import collections
import errno
import json
import math
from collections.abc import Mapping
from typing import Any, Callable, Iterable

import numpy

from capstan import _classes
from capstan._lib import Error


class Part:
    """Rows `start` on of a tensor of `rows` rows, which other ranks complete."""

    def __init__(self, array: Any, start: int, rows: int):
        self.array, self.start, self.rows = array, start, rows


class WithOthers(dict):
    """A dictionary that answers for further keys without listing them: with their value,
    or by raising it if it is an Error. Copies and checkpoints of it do not."""

    def __init__(self, items: dict[Any, Any], others: dict[Any, Any]):
        super().__init__(items)
        self._others = others

    def __missing__(self, key: Any) -> Any:
        if isinstance(self._others[key], Error):
            raise self._others[key]
        return self._others[key]

    def __reduce__(self) -> Any:  # a class that torch.load() accepts
        return collections.OrderedDict, (), None, None, iter(self.items())


def join(path: str, key: Any) -> str:
    return f"{path}.{key}" if path else str(key)


def pack(values: Mapping[Any, Any]) -> tuple[Any, dict[str, Any]]:
    """The tree without its tensors, and those: {name: tensor}. A single number of
    NumPy's is stored as a tensor in the outer dictionary, and as a number within."""
    tensors: dict[str, Any] = {}
    if not isinstance(values, Mapping):
        raise Error(-errno.EINVAL, f"{type(values).__name__} is not a dictionary")
    return _pack(values, None, tensors), tensors


def pack_meta(meta: Any) -> dict[str, Any]:
    """What the index has of it: plain JSON, and a tree where that differs."""
    tensors: dict[str, Any] = {}
    tree = _pack(meta, "meta", tensors)
    if tensors:
        raise Error(-errno.EINVAL, f"{next(iter(tensors))}: save tensors in the state, not in meta")
    plain = json.loads(json.dumps(meta, default=as_json, skipkeys=True))
    is_same = json.dumps(_pack(plain, "meta", tensors)) == json.dumps(tree)
    return {"meta": plain} if is_same else {"meta": plain, "meta_tree": tree}


def unpack_meta(index: dict[str, Any]) -> Any:
    return unpack(index["meta_tree"], str) if "meta_tree" in index else index.get("meta")


def as_json(value: Any) -> Any:
    """The nearest that JSON has of a value that it lacks."""
    if hasattr(value, "tolist"):
        return value.tolist()
    found = _classes.of_value(value)
    return repr(value) if found is None else found[1]


def _pack(value: Any, path: str | None, tensors: dict[str, Any]) -> Any:
    """path None: the outer dictionary."""
    if value is None or type(value) in (bool, int, str):
        return value
    if type(value) is float:
        return value if math.isfinite(value) else ["float", repr(value)]
    if type(value) is bytes:
        return ["bytes", base64.b64encode(value).decode()]
    if type(value) in (list, tuple):
        return [type(value).__name__, *(_pack(item, f"{path}.{i}", tensors)
                                        for i, item in enumerate(value))]
    if type(value) in (dict, WithOthers) or \
            isinstance(value, Mapping) and not isinstance(value, dict):
        return _pack_dict(value, path, tensors)
    try:
        return _pack_other(value, path, tensors)
    except TypeError as error:
        raise Error(-errno.EINVAL, f"{path or 'the state'}: {error}") from None


def _pack_dict(values: Mapping[Any, Any], path: str | None, tensors: dict[str, Any]) -> Any:
    tree: list[Any] = ["dict"]
    for key, value in values.items():
        inside: dict[str, Any] = {}
        name = join(path or "", key)
        if path is None and (isinstance(value, numpy.generic) or type(value) is complex):
            packed = ["subclass", _classes.of_number(value),
                      _pack(numpy.asarray(value), name, tensors), ["dict"]]
        else:
            packed = _pack(value, name, tensors)
        tree.append([_pack(key, name, inside), packed])
        if inside:
            raise Error(-errno.EINVAL, f"{path or 'the state'}: a key is {key!r}")
    return tree


def _pack_other(value: Any, path: str | None, tensors: dict[str, Any]) -> Any:
    if isinstance(value, Part) or _classes.is_tensor(value):
        name, attributes = _classes.of_tensor(value.array if isinstance(value, Part) else value)
        if path in tensors:
            raise Error(-errno.EINVAL, f"{path}: two tensors have this name")
        tensors[path or ""] = value
        if name is None:
            return ["tensor", path, "array"]
        tree = ["tensor", path]
        if not attributes and name == _classes.TENSOR:
            return tree
    elif (found := _classes.of_value(value)) is not None:
        tree = _pack(found[1], path, tensors)
        if isinstance(value, (set, frozenset)):  # in one order on all ranks
            tree[1:] = sorted(tree[1:], key=json.dumps)
        return ["value", found[0], tree]
    else:
        name, base, attributes = _classes.of_subclass(value)
        tree = _pack(base, path, tensors)
    return ["subclass", name, tree, _pack_dict(attributes, join(path or "", "__dict__"), tensors)]


def unpack(tree: Any, tensors: Callable[..., Any]) -> Any:
    """The value again; tensors(name), or tensors(name, its third item), gives those."""
    if not isinstance(tree, list):
        return tree
    kind, *items = tree
    if kind == "dict":
        return {unpack(key, tensors): unpack(value, tensors) for key, value in items}
    if kind == "list":
        return [unpack(item, tensors) for item in items]
    if kind == "tuple":
        return tuple(unpack(item, tensors) for item in items)
    if kind == "tensor":
        return tensors(*items)
    if kind == "float":
        return float(items[0])
    if kind == "bytes":
        return base64.b64decode(items[0])
    if kind == "subclass":
        return _classes.make_subclass(items[0], *(unpack(item, tensors) for item in items[1:]))
    if kind == "value":
        return _classes.make_value(items[0], unpack(items[1], tensors))
    raise ValueError(f"a {kind!r} is of a later version")


def bare(tree: Any) -> Any:
    """Without its own class and attributes."""
    return tree[2] if isinstance(tree, list) and tree[0] == "subclass" else tree


def kind_of(tree: Any) -> str | None:
    tree = bare(tree)
    return tree[0] if isinstance(tree, list) else None


def plain(tree: Any) -> Any:
    """Without any subclasses."""
    tree = bare(tree)
    if kind_of(tree) == "dict":
        return ["dict", *([plain(key), plain(value)] for key, value in tree[1:])]
    if kind_of(tree) in ("list", "tuple"):
        return [tree[0], *map(plain, tree[1:])]
    return tree


def key_text(key: Any) -> str:
    """As in a path."""
    return str(unpack(plain(key), str))


def children(tree: Any) -> list[tuple[str, Any]]:
    """The entries of a dictionary, or the numbered items of a list or tuple."""
    if kind_of(tree) == "dict":
        return [(key_text(key), value) for key, value in bare(tree)[1:]]
    if kind_of(tree) in ("list", "tuple"):
        return [(str(i), item) for i, item in enumerate(bare(tree)[1:])]
    return []


def leaves(tree: Any) -> Iterable[list[str]]:
    """Its tensors: ["tensor", name, ...]."""
    if not isinstance(tree, list):
        return
    if tree[0] == "tensor":
        yield tree
        return
    for item in tree[2:] if tree[0] in ("subclass", "value") else tree[1:]:
        yield from leaves(item[1] if tree[0] == "dict" else item)


def unite(trees: list[Any], lost: list[str], path: str = "") -> Any:
    """The dictionaries of all ranks as one. Where they differ the first rank's value
    counts, and its path is added to `lost`."""
    first = trees[0]
    if all(tree == first for tree in trees):
        return first
    if any(kind_of(tree) != "dict" for tree in trees):
        lost.append(path)
    if kind_of(first) != "dict":
        return first
    found: dict[str, tuple[Any, list[Any]]] = {}
    for tree in trees:
        for key, value in bare(tree)[1:] if kind_of(tree) == "dict" else ():
            found.setdefault(json.dumps(key), (key, []))[1].append(value)
    united = ["dict", *([key, unite(values, lost, join(path, key_text(key)))]
                        for key, values in found.values())]
    if first[0] == "dict":
        return united
    attributes = [tree[3] for tree in trees if tree is not bare(tree)]
    return [*first[:2], united, unite(attributes, lost, path)]
