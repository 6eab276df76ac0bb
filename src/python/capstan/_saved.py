# SPDX-License-Identifier: BSD-3-Clause
"""What the index of a checkpoint holds for one rank, whichever way it was saved."""
from __future__ import annotations

import base64
import collections
import errno
import importlib
import io
import pickle
from typing import Any, Iterable

from capstan import _dtypes, _per_rank, _tree
from capstan._lib import Error


class _PlainUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        raise pickle.UnpicklingError(f"{module}.{name}")


def _planner_paths(text: str) -> dict[str, Any]:
    """{name: its keys in the nested state}, if PyTorch's own planner has flattened that."""
    try:
        paths = _PlainUnpickler(io.BytesIO(base64.b64decode(text))).load()
    except pickle.UnpicklingError:
        return {}
    is_flattened = isinstance(paths, dict) and \
        all(isinstance(path, tuple) and path for path in paths.values())
    return paths if is_flattened else {}


def _nest(entries: list[tuple[tuple[Any, ...], Any]]) -> Any:
    """The tree of (path, leaf). Numbers in a path are places in lists."""
    if not entries[0][0]:
        return entries[0][1]
    below: dict[Any, list[Any]] = {}
    for path, leaf in entries:
        below.setdefault(path[0], []).append((path[1:], leaf))
    if all(type(key) is int for key in below):
        return ["list", *(_nest(below[i]) if i in below else None for i in range(max(below) + 1))]
    return ["dict", *([key, _nest(value)] for key, value in below.items())]


def _tree_of(index: dict[str, Any], hidden: set[str]) -> Any:
    if "tree" in index:
        return index.get("state", index["tree"])
    more = index.get("torch", {})
    paths, objects = _planner_paths(more["planner"]) if more else {}, set(more.get("objects", ()))
    names = [name for name in {**paths, **dict.fromkeys(sorted(index["tensors"]))}
             if name in index["tensors"] and name not in hidden]
    return _nest([(paths.get(name, (name,)), ["tensor", name, *["object"] * (name in objects)])
                  for name in names]) if names else ["dict"]


def _find(tree: Any, name: str) -> Any:
    """[key, value] of an entry of the dictionary, or [path, value] of one further in."""
    for key, value in _tree.bare(tree)[1:] if _tree.kind_of(tree) == "dict" else ():
        if _tree.key_text(key) == name:
            return [key, value]
    for text, value in _tree.children(tree):
        if text == name:
            return [name, value]
        if name.startswith(text + ".") and (found := _find(value, name[len(text) + 1:])):
            return [name, found[1]]
    return None


def _entries_of_others(tree: Any, trees: list[Any], differing: set[str]) -> list[Any]:
    """The [key, value] that a rank's dictionary lacks, where the ranks that have it agree."""
    own, found = {repr(key) for key, _ in tree[1:]}, collections.defaultdict(list)
    for other in trees:
        for entry in _tree.bare(other)[1:]:
            if repr(entry[0]) not in own:
                found[repr(entry[0])].append(entry)
    return [entry for entry, *rest in found.values() if all(other == entry for other in rest) and
            not any(leaf[1] in differing for leaf in _tree.leaves(entry[1]))]


class Saved:
    """`place` is this process's rank and how many there are; `rank`, whose values to take
    instead.

    tree          the dictionary, or the entries `names` of it
    others        a dictionary of the entries that only other ranks have saved, all alike
    tensors       {name: entry of the index}, with this rank's own in place of the first's
    ties          {name: name of a tensor that shared its memory}
    """

    def __init__(self, path: str, index: dict[str, Any], names: Iterable[Any] | None,
                 place: tuple[int, int], rank: int | None = None):
        self._path, self._names = path, None if names is None else list(names)
        each = index.get("per_rank", {})
        own = each.get("own") or index.get("torch", {}).get("own", ())
        self.tensors, self.ties = dict(index["tensors"]), index.get("ties", {})
        self.others: list[Any] = ["dict"]
        self._differing = {name for name, _ in own}
        first = _tree_of(index, {_per_rank.own_name(*pair) for pair in own})
        patches = each.get("patches", [[]])
        trees = [_per_rank.patched(first, patch)
                 for patch in {repr(patch): patch for patch in patches}.values()]
        self._has_torch = any(len(leaf) == 2 for tree in trees for leaf in _tree.leaves(tree))
        if each and rank is None and place[1] != each["ranks"]:
            self.tree = self._match(trees, each, place[1])
            return
        rank = place[0] if rank is None else rank
        if each and not 0 <= rank < each["ranks"]:
            raise Error(-errno.EINVAL,
                        f"{path}: there is no rank {rank}: {each['ranks']} ranks saved it")
        self.tensors.update({name: self.tensors[_per_rank.own_name(name, rank)]
                             for name, owner in own if owner == rank})
        tree = _per_rank.patched(first, patches[rank] if each else [])
        if each.get("unites") and tree[0] == "dict":
            self.others += _entries_of_others(tree, trees, self._differing)
        if names is not None:
            tree, self.others = tree + self.others[1:], ["dict"]
        self.tree = self._choose(tree)

    def is_array(self, name: str, kind: str) -> bool:
        """Does a leaf stay NumPy's? A state of nothing but arrays is tensors to PyTorch."""
        dtype = _dtypes.stored(self.tensors[name]["dtype"])
        return kind == "array" and self._has_torch or not _dtypes.is_of_torch(dtype)

    def _choose(self, tree: Any, is_partial: bool = False) -> Any:
        """The entries `names`. With is_partial, those that this tree has."""
        if self._names is None:
            return tree
        chosen = []
        for name in self._names:
            if (found := _find(tree, str(name))) is not None:
                chosen.append(found)
            elif is_partial:
                continue
            elif name in self.tensors and name not in self._differing:
                chosen.append([name, ["tensor", name]])
            else:
                raise Error(-errno.ENOENT, f"{self._path}: no tensor {name}")
        return ["dict", *chosen] if tree[0] == "dict" else [*tree[:2], ["dict", *chosen], tree[3]]

    def _match(self, trees: list[Any], each: dict[str, Any], size: int) -> Any:
        """The one dictionary for another number of ranks than have saved."""
        chosen = [self._choose(tree, True) for tree in trees]
        differing = _per_rank.unmatched(each["own"])
        lost: list[str] = []
        tree = self._choose(_tree.unite(chosen, lost))
        lost += [leaf[1] for leaf in _tree.leaves(tree) if leaf[1] in differing]
        if not lost and not each.get("unites") and any(other != chosen[0] for other in chosen):
            lost.append("")
        if lost:
            raise _per_rank.refusal(self._path, lost, each["ranks"], size, (
                "choose one rank's values, as by rank=0 or an export's --rank 0, or name only "
                "entries that all had alike"))
        return tree


def unpickle(path: str, name: str, data: bytes, is_trusted: bool = False) -> Any:
    """An object that torch.distributed.checkpoint has saved."""
    try:
        torch = importlib.import_module("torch")
        return torch.load(io.BytesIO(data), map_location="cpu", weights_only=not is_trusted)
    except ImportError as error:
        raise Error(-errno.ENOTSUP, f"{path}: {name} is an object of PyTorch's: {error}; "
                                    "or name only tensors") from error
    except pickle.UnpicklingError as error:
        raise Error(-errno.EPERM, (
            f"{path}: {name} is an object whose loading may run any code: name other entries, or "
            "allow its class by torch.serialization.add_safe_globals(), or --trust")) from error
