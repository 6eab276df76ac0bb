# SPDX-License-Identifier: BSD-3-Clause
"""An fsspec file system for a cluster, for pandas, PyArrow and Hugging Face's
datasets:

    pandas.read_parquet("capstan:///tables/2024.parquet")

fsspec finds it by itself where Capstan's module is installed; else
`import capstan.fsspec` makes it known. It needs no MPI.
"""
from __future__ import annotations

import datetime
import errno
import os
import posixpath
import re
import shutil
from typing import Any

import fsspec
from fsspec.spec import AbstractFileSystem

from capstan import _client, _fsspec_files, _lightning

_BLOCK = 1 << 20
_WILDCARD = re.compile(r"[*?[]")
# Brackets around one plain character, as in "run[1].csv", select nothing: they
# belong to a name.
_PATTERN = re.compile(r"[*?]|\[(?![^[\]]\]).*\]")


def _error(code: int, path: str) -> OSError:
    return OSError(code, os.strerror(code), path)


def _is_one(path: Any) -> bool:
    return isinstance(path, (str, os.PathLike))


def _ends_in_slash(path: Any) -> bool:
    return os.fspath(path).endswith("/")


def _inside(directory: str, source: str) -> str:
    return posixpath.join(directory, posixpath.basename(source))


class FileSystem(AbstractFileSystem):
    """Paths as capstan:///dir/file, or capstan:/dir/file where fsspec is not asked to
    tell the protocol.

    A path that exists is never taken for a pattern. Writing, copying and moving make
    missing directories, unless `auto_mkdir` is false."""

    protocol = "capstan"
    root_marker = "/"
    cachable = True

    def __init__(self, *arguments: Any, auto_mkdir: bool = True, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.auto_mkdir = auto_mkdir

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(one) for one in path]
        return _client.strip(path)

    def unstrip_protocol(self, name: str) -> str:
        return "capstan://" + self._strip_protocol(name)

    @staticmethod
    def _entry(path: str, stat: _client.Stat) -> dict[str, Any]:
        return {"name": path, "size": stat.size if stat.type == 1 else 0,
                "type": _client.TYPES.get(stat.type, "other"), "mode": stat.mode,
                "uid": stat.uid, "gid": stat.gid, "ino": stat.ino, "nlink": stat.nlink,
                "mtime": stat.mtime_ns / 1e9, "islink": False}

    def info(self, path: str, **kwargs: Any) -> dict[str, Any]:
        path = self._strip_protocol(path)
        stat = _client.session().stat(path, follow=False)
        if stat.type != 3:
            return self._entry(path, stat)
        try:  # as fsspec's local file system: what it leads to
            stat = _client.session().stat(path)
        except OSError:
            pass  # nowhere
        return {**self._entry(path, stat), "islink": True}

    def ls(self, path: str, detail: bool = True, **kwargs: Any) -> list[Any]:
        path = self._strip_protocol(path)
        info = self.info(path)
        if info["type"] != "directory":
            return [info] if detail else [path]
        entries = []
        for name, stat in _client.session().list(path):
            full = f"{path.rstrip('/')}/{name}"
            entries.append(self.info(full) if stat.type == 3 and detail
                           else self._entry(full, stat))
        return entries if detail else [entry["name"] for entry in entries]

    def created(self, path: str) -> datetime.datetime:
        raise NotImplementedError("files have no time of creation")

    def modified(self, path: str) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self.info(path)["mtime"],
                                               datetime.timezone.utc)

    def mkdir(self, path: str, create_parents: bool = True, **kwargs: Any) -> None:
        path = self._strip_protocol(path)
        if create_parents:
            self.makedirs(self._parent(path), exist_ok=True)
        _client.session().call("mkdir", path, 0)

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        path = self._strip_protocol(path)
        if path == "/":
            return
        session = _client.session()  # it raises FileNotFoundError without a cluster file
        try:
            try:
                session.call("mkdir", path, 0)
            except FileNotFoundError:
                self.makedirs(self._parent(path), exist_ok=True)
                session.call("mkdir", path, 0)
        except FileExistsError:
            if not exist_ok or not self.isdir(path):
                raise

    def rmdir(self, path: str) -> None:
        _client.session().call("rmdir", self._strip_protocol(path))

    def rm_file(self, path: str) -> None:
        _client.session().call("unlink", self._strip_protocol(path))

    _rm = rm_file

    def rm(self, path: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        # The names in a list are no patterns. A pattern may match a directory and its
        # contents, which go first.
        for one in reversed(self.expand_path(path)) if _is_one(path) \
                else self._strip_protocol(list(path)):
            self._remove(one, recursive, maxdepth)

    def _remove(self, path: str, recursive: bool, maxdepth: int | None) -> None:
        if _client.session().stat(path, follow=False).type != 2:
            self.rm_file(path)
            return
        if not recursive:
            raise _error(errno.EISDIR, path)
        if maxdepth is None or maxdepth > 0:
            for name, _ in _client.session().list(path):
                self._remove(f"{path.rstrip('/')}/{name}", True,
                             None if maxdepth is None else maxdepth - 1)
        if path != "/":
            self.rmdir(path)

    def _is_pattern(self, path: Any) -> bool:
        path = self._strip_protocol(path)
        return _PATTERN.search(path) is not None and not self.exists(path)

    def _looks_like_pattern(self, path: Any) -> bool:
        """Is it one name, which fsspec's copy() and get() would take for a pattern?"""
        return _is_one(path) and _WILDCARD.search(os.fspath(path)) is not None and \
            not self._is_pattern(path)

    def _pattern_root(self, pattern: str) -> str:
        """The leading directories of a pattern that are names."""
        root = "/"
        for name in pattern.split("/")[1:-1]:
            if self._is_pattern(posixpath.join(root, name)):
                break
            root = posixpath.join(root, name)
        return root

    def glob(self, path: str, *arguments: Any, **kwargs: Any) -> Any:
        pattern = self._strip_protocol(path)
        root = self._pattern_root(pattern)
        if not _WILDCARD.search(root) or not self.exists(root):
            return super().glob(path, *arguments, **kwargs)
        # fsspec's versions have no common way to quote.
        found = super().glob(re.sub(r"[*?[\]]", "?", root) + pattern[len(root):] +
                             "/" * _ends_in_slash(path), *arguments, **kwargs)
        names = [name for name in found if (name + "/").startswith(root + "/")]
        return {name: found[name] for name in names} if isinstance(found, dict) else names

    def expand_path(self, path: Any, recursive: bool = False, maxdepth: int | None = None,
                    assume_literal: bool = False, **kwargs: Any) -> list[str]:
        if maxdepth is not None and maxdepth < 1:
            raise ValueError("maxdepth must be at least 1")
        found = set()
        for one in self._strip_protocol([path] if _is_one(path) else list(path)):
            depth = maxdepth
            if not assume_literal and self._is_pattern(one):
                tops = self.glob(one, **({"maxdepth": depth} if depth and "**" in one else {}))
                depth = depth and depth - 1
            else:
                tops = [one] if not recursive or self.exists(one) else []
            found.update(tops)
            for top in tops if recursive and depth != 0 else ():
                found.update(self.find(top, maxdepth=depth, withdirs=True))
        if not found:
            raise _error(errno.ENOENT, path)
        return sorted(found)

    def _pairs(self, source: Any, target: str, is_into: bool, recursive: bool,
               maxdepth: int | None) -> list[tuple[str, str]]:
        """What a copy of one file or directory is made of, and where each goes."""
        top = self._strip_protocol(source)
        if is_into and not _ends_in_slash(source):
            target = _inside(target, top)
        if not recursive and self.isdir(top):
            return []
        return [(name, target + name[len(top):])
                for name in self.expand_path(top, recursive, maxdepth)]

    def copy(self, path1: Any, path2: Any, recursive: bool = False, *arguments: Any,
             **kwargs: Any) -> None:
        if not self._looks_like_pattern(path1):
            super().copy(os.fspath(path1) if _is_one(path1) else path1,
                         os.fspath(path2) if _is_one(path2) else path2,
                         recursive, *arguments, **kwargs)
            return
        for pair in self._pairs(path1, self._strip_protocol(path2),
                                _ends_in_slash(path2) or self.isdir(path2), recursive,
                                kwargs.get("maxdepth")):
            self.cp_file(*pair)

    def get(self, rpath: Any, lpath: Any, recursive: bool = False, *arguments: Any,
            **kwargs: Any) -> None:
        if not self._looks_like_pattern(rpath) or not _is_one(lpath):
            super().get(rpath, lpath, recursive, *arguments, **kwargs)
            return
        for pair in self._pairs(rpath, os.path.abspath(lpath),
                                _ends_in_slash(lpath) or os.path.isdir(lpath), recursive,
                                kwargs.get("maxdepth")):
            self.get_file(*pair)

    def _refuse_same(self, path1: str | None, path2: str | None) -> None:
        """Opening the target of a copy would empty its source."""
        if path1 is None or path2 is None:
            return
        try:
            numbers = {self.info(path)["ino"] for path in (path2, path1)}
        except FileNotFoundError:
            return
        if len(numbers) == 1:
            raise shutil.SameFileError(f"{path1!r} and {path2!r} are the same file")

    def cp_file(self, path1: str, path2: str, **kwargs: Any) -> None:
        if self.isdir(path1):
            self.makedirs(path2, exist_ok=True)
            return
        if _ends_in_slash(path2) or self.isdir(path2):
            path2 = _inside(self._strip_protocol(path2), self._strip_protocol(path1))
        self._refuse_same(path1, path2)
        with self._open(path1) as source, self._open(path2, "wb") as target:
            shutil.copyfileobj(source, target, 4 * _BLOCK)

    def get_file(self, rpath: str, lpath: Any, *arguments: Any, **kwargs: Any) -> None:
        # Older versions of fsspec empty the target before they look for the source.
        if self.info(rpath)["type"] != "directory" and _is_one(lpath):
            self._refuse_same(rpath, _client.session().find_mounted(lpath))
            os.makedirs(os.path.dirname(os.path.abspath(lpath)), exist_ok=True)
        super().get_file(rpath, lpath, *arguments, **kwargs)

    def put_file(self, lpath: str, rpath: str, *arguments: Any, **kwargs: Any) -> None:
        if os.path.isfile(lpath):
            self._refuse_same(_client.session().find_mounted(lpath), rpath)
        super().put_file(lpath, rpath, *arguments, **kwargs)

    def _matches_to_move(self, pattern: str, target: str, recursive: bool,
                         maxdepth: int | None) -> list[str]:
        """Directories go as a whole, so what is in them is not listed."""
        is_whole = recursive and maxdepth is None
        found = {name for name in self.expand_path(pattern, recursive and not is_whole, maxdepth)
                 if name != self._pattern_root(pattern) and name != target and
                 (is_whole or not self.isdir(name))}

        def has_parent(name: str) -> bool:
            parent = self._parent(name)
            return parent in found or (parent != "/" and has_parent(parent))

        return sorted(name for name in found if not has_parent(name))

    def _moves(self, path1: Any, path2: Any, recursive: bool,
               maxdepth: int | None) -> list[tuple[str, str]]:
        """Each source, with its new name."""
        if not _is_one(path2):
            sources = [path1] if _is_one(path1) else list(path1)
            if len(sources) != len(path2):
                raise ValueError(f"{len(sources)} files to move, but {len(path2)} new names")
            return list(zip(self._strip_protocol(sources), self._strip_protocol(list(path2))))
        target = self._strip_protocol(path2)
        if not _is_one(path1):
            return [(name, _inside(target, name)) for name in self.expand_path(path1)]
        source = self._strip_protocol(path1)
        if self._is_pattern(source):
            sources = self._matches_to_move(source, target, recursive, maxdepth)
            top = posixpath.commonpath([self._parent(name) for name in sources] or ["/"])
            return [(name, posixpath.join(target, posixpath.relpath(name, top)))
                    for name in sources]
        if source != target and (self.isdir(target) or
                                 _ends_in_slash(path2) and not self.isdir(source)):
            target = _inside(target, source)
        return [(source, target)]

    def mv(self, path1: Any, path2: Any, recursive: bool = False,
           maxdepth: int | None = None, **kwargs: Any) -> None:
        """Rename a file or directory; into path2 if that is a directory, or if a file goes
        to a name that ends in "/". The files of a pattern or a list go into the
        directory path2, or to the names of a second list. Nothing is moved if a source
        is missing, or one would replace another."""
        moves = self._moves(path1, path2, recursive, maxdepth)
        pending, taken = {source for source, _ in moves}, set()
        for source, target in moves:
            _client.session().stat(source, follow=False)
            pending.discard(source)
            if target in taken or target in pending:
                raise FileExistsError(errno.EEXIST, "another file of this move has or gets "
                                      "that name", target)
            taken.add(target)
        for source, target in moves:
            self._with_parent(target, _client.session().call, "rename", source,
                              os.fsencode(target), 0)

    def _with_parent(self, path: str, make: Any, *arguments: Any) -> Any:
        """Call what makes a path; again if its directory had to be made first."""
        try:
            return make(*arguments)
        except FileNotFoundError:
            if not self.auto_mkdir:
                raise
        self.makedirs(self._parent(path), exist_ok=True)
        return make(*arguments)

    def touch(self, path: str, truncate: bool = True, **kwargs: Any) -> None:
        with self._open(path, "wb" if truncate else "ab"):
            pass

    def _open(self, path: str, mode: str = "rb", block_size: int | None = None,
              autocommit: bool = True, cache_options: Any = None, **kwargs: Any) -> Any:
        path = self._strip_protocol(path)
        size = block_size if isinstance(block_size, int) and block_size > 0 else _BLOCK
        if mode[0] == "r" and "+" not in mode:
            return _fsspec_files.Reader(self, path, size, kwargs.get("cache_type") or "none",
                                        cache_options)
        if mode[0] == "r":
            return _fsspec_files.Writer(self, path, mode, size, autocommit)
        return self._with_parent(path, _fsspec_files.Writer, self, path, mode, size, autocommit)


fsspec.register_implementation("capstan", FileSystem, clobber=True)
_lightning.install()
