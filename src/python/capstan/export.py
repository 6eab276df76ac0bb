# SPDX-License-Identifier: BSD-3-Clause
"""Write a checkpoint of save_checkpoint() or StorageWriter in a format that others read.

    python3 -m capstan.export capstan:///run/checkpoint state.pt
    python3 -m capstan.export --entry model capstan:///run/checkpoint model.safetensors

Both files may be local or in the cluster. Tensors pass through 16 MiB of memory. The output
gets its name when it is whole. In safetensors a tensor's name is its path, and other values
are metadata, as JSON. The checkpoint's meta is the metadata "meta", or for torch.load() the
dictionary's attribute `meta`.
"""
from __future__ import annotations

import argparse
import collections
import contextlib
import errno
import json
import os
import sys
import time
from typing import Any, Iterator

import numpy

from capstan import _client, _commits, _dtypes, _file, _handles, _saved, _tree
from capstan._group import Group
from capstan._lib import Error

_PIECE = 16 << 20
_FORMATS = {".safetensors": "safetensors", ".pt": "torch", ".pth": "torch", ".bin": "torch",
            ".ckpt": "torch"}
# Of safetensors, by NumPy's names.
_TYPES = {numpy.dtype(stored).str: kind for kind, stored in _dtypes.STORED.items()
          if kind not in _dtypes.TORCH}


class _Source:
    """What is to be exported."""

    def __init__(self, file: Any, entry: str | None, rank: int | None, is_trusted: bool):
        self._file, self._is_trusted = file, is_trusted
        self.last = _commits.need_last(file)
        self.saved = _saved.Saved(file.path, self.last.content,
                                  None if entry is None else [entry], (0, 1), rank)
        self.tree = self.saved.tree if entry is None else _tree.children(self.saved.tree)[0][1]
        self.meta = _tree.unpack_meta(self.last.content) if entry is None else None
        self._total = sum(_commits.nbytes(self.saved.tensors[leaf[1]])
                          for leaf in _tree.leaves(self.tree))
        self._done, self._told = 0, time.monotonic()

    def pieces(self, name: str) -> Iterator[memoryview]:
        entry = self.saved.tensors[name]
        size = _commits.nbytes(entry)
        room = numpy.empty(min(size, _PIECE), numpy.uint8)
        for at in range(0, size, _PIECE):
            piece = room[:size - at]
            self._file.read_all(entry["offset"] + at, piece)
            yield piece.data
            self._done += piece.size
            if sys.stderr.isatty() and time.monotonic() > self._told + 2:
                self._told = time.monotonic()
                print(f"{self._done >> 20} of {self._total >> 20} MiB", end="\r", file=sys.stderr)

    def value(self, name: str, kind: str = "") -> Any:
        """An array or an object, whole."""
        data, entry = b"".join(map(bytes, self.pieces(name))), self.saved.tensors[name]
        if kind == "object":
            _commits.check_intact(self._file, self.last)
            return _saved.unpickle(self._file.path, name, data, self._is_trusted)
        return numpy.frombuffer(data, _dtypes.stored(entry["dtype"])).reshape(entry["shape"]).copy()


def _flatten(tree: Any, path: str) -> Iterator[tuple[str, Any]]:
    """Tensors, and the largest values that hold none, by their paths."""
    if _tree.kind_of(tree) == "tensor" or not any(_tree.leaves(tree)) and path or \
            _tree.kind_of(tree) not in ("dict", "list", "tuple"):
        yield path, _tree.bare(tree)
        return
    for key, value in _tree.children(tree):
        yield from _flatten(value, _tree.join(path, key))


def _add_metadata(metadata: dict[str, str], name: str, value: Any) -> None:
    key = name
    while key in metadata:
        key += "_"
    if key != name:
        print(f"capstan.export: the metadata's name {name} is taken, so that value is {key}",
              file=sys.stderr)
    try:
        metadata[key] = json.dumps(value, default=_tree.as_json)
    except TypeError:  # of its keys
        metadata[key] = json.dumps(repr(value))


def _header_entry(name: str, entry: dict[str, Any], at: int) -> dict[str, Any]:
    kind, shape = _TYPES.get(entry["dtype"], entry["dtype"]), list(entry["shape"])
    if _dtypes.TORCH.get(kind) == _dtypes.TORCH["F4"]:
        kind, shape = "F4", [*shape[:-1], 2 * (shape or [1])[-1]]
    if kind not in _dtypes.STORED:
        raise Error(-errno.ENOTSUP, f"{name}: safetensors has no type {numpy.dtype(kind)}: give "
                                    "--format torch, or an --entry without it")
    return {"dtype": kind, "shape": shape, "data_offsets": [at, at + _commits.nbytes(entry)]}


def _write_safetensors(file: Any, source: _Source) -> None:
    metadata, tensors = {"format": "pt"}, {}
    for path, tree in _flatten(source.tree, ""):
        if _tree.kind_of(tree) != "tensor" or tree[2:] == ["object"]:
            _add_metadata(metadata, path, _tree.unpack(tree, source.value))
        elif path in tensors or path == "__metadata__":
            raise Error(-errno.EINVAL, f"{path}: safetensors cannot have this name for it: give "
                                       "--format torch")
        else:
            tensors[path or tree[1]] = tree[1]
    if source.meta is not None:
        _add_metadata(metadata, "meta", source.meta)
    entries = source.saved.tensors
    # The widest first, so that each is aligned: the format allows no gaps.
    order = sorted(tensors, key=lambda path: -_dtypes.stored(
        entries[tensors[path]]["dtype"]).itemsize)
    header: dict[str, Any] = {"__metadata__": metadata}
    at = 0
    for path in order:
        header[path] = _header_entry(path, entries[tensors[path]], at)
        at = header[path]["data_offsets"][1]
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    file.write(len(text).to_bytes(8, "little") + text)
    for path in order:
        for piece in source.pieces(tensors[path]):
            file.write(piece)


def _with_meta(state: Any, meta: Any) -> Any:
    """An entry for it would be an unexpected key to a model's load_state_dict()."""
    if meta is None:
        return state
    if type(state) is dict:
        state = collections.OrderedDict(state)
    attributes = getattr(state, "__dict__", state)
    if attributes is state or "meta" in attributes or type(state) is collections.Counter or \
            isinstance(state, collections.defaultdict):
        print(f"capstan.export: meta is left out, for a {type(state).__name__} cannot hold it: "
              f"{meta!r}", file=sys.stderr)
    else:
        attributes["meta"] = meta
        print("capstan.export: meta is in torch.load(...).meta", file=sys.stderr)
    return state


def _write_torch(file: Any, source: _Source) -> None:
    try:
        from capstan import _torch_zip
    except ImportError as error:
        raise Error(-errno.ENOTSUP, f"torch.save()'s format needs PyTorch: {error}") from error

    def take(name: str, kind: str = "") -> Any:
        if kind == "object" or source.saved.is_array(name, kind):
            return source.value(name, kind)
        name = source.saved.ties.get(name, name)
        return _torch_zip.Tensor(name, source.saved.tensors[name])

    _torch_zip.write(file, _with_meta(_tree.unpack(source.tree, take), source.meta), source.pieces)


@contextlib.contextmanager
def _replacing(path: str) -> Iterator[Any]:
    """A file that gets this name, durable, if the block ends well."""
    partial, is_remote = f"{path}.partial-{os.urandom(4).hex()}", _client.is_remote(path)
    with _client.create_successor(partial, path) as file:
        try:
            yield file
            file.flush()
            if is_remote:
                file.raw.sync()
                _client.session().call("rename", _client.strip(partial),
                                       os.fsencode(_client.strip(path)), 0)
            else:
                os.fsync(file.fileno())
                os.replace(partial, path)
        except BaseException:
            if is_remote:
                _client.session().call("unlink", _client.strip(partial))
            else:
                os.unlink(partial)
            raise


def _holds_checkpoint(path: str) -> bool:
    try:
        with _file.opened(Group(), path) as file:
            return _commits.find_last(file) is not None
    except Error as error:
        if error.code != -errno.ENOENT:
            raise
    return False


def export(checkpoint: str | os.PathLike, output: str | os.PathLike, format: str | None = None,
           entry: str | None = None, rank: int | None = None, trust: bool = False) -> None:
    """As the command. This process does it alone."""
    checkpoint, output = os.fsdecode(checkpoint), os.fsdecode(output)
    format = format or _FORMATS.get(os.path.splitext(output)[1])
    if format not in _FORMATS.values():
        raise Error(-errno.EINVAL, f"{output}: give --format safetensors or torch, or a name that "
                                   f"ends in one of {' '.join(_FORMATS)}")
    if _holds_checkpoint(output):
        raise Error(-errno.EEXIST, f"{output}: it holds a checkpoint, which no export replaces")
    with _file.opened(Group(), checkpoint) as file:
        source = _Source(file, entry, rank, trust)
        with _handles.trying("write", output), _replacing(output) as written:
            (_write_torch if format == "torch" else _write_safetensors)(written, source)
            _commits.check_intact(file, source.last)


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser("python3 -m capstan.export", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkpoint")
    parser.add_argument("output")
    parser.add_argument("--format", choices=["safetensors", "torch"],
                        help="by default, as the output's name ends")
    parser.add_argument("--entry", metavar="NAME",
                        help="only this entry, without its name in front: model, app.model")
    parser.add_argument("--rank", type=int, help="whose values, where ranks have saved their own")
    parser.add_argument("--trust", action="store_true",
                        help="unpickle objects of any class, which may run any code")
    try:
        export(**vars(parser.parse_args(arguments)))
    except Error as error:
        print(f"capstan.export: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
