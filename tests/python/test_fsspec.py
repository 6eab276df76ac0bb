# SPDX-License-Identifier: BSD-3-Clause
"""The file system for fsspec: test_fsspec.py DIRECTORY, a URL of a new one.

Run by test_python.sh, without MPI. pandas opens files by it.
"""
import multiprocessing
import os
import pickle
import sys
import tempfile
import zipfile

import fsspec
import numpy

top = sys.argv[1]
fs, root = fsspec.core.url_to_fs(top)
assert type(fs).__module__ == "capstan.fsspec" and "mpi4py.MPI" not in sys.modules


def refuses(error, call, *arguments, **options):
    try:
        call(*arguments, **options)
    except error as caught:
        return str(caught)
    raise AssertionError(f"no {error}")


def names(path):
    return [name[len(root):] for name in fs.ls(root + path, detail=False)]


# Directories.
fs.mkdir(root + "/a/b")
fs.makedirs(root + "/a/b", exist_ok=True)
refuses(FileExistsError, fs.makedirs, root + "/a/b")
refuses(FileExistsError, fs.mkdir, root + "/a/b")
refuses(FileNotFoundError, fs.mkdir, root + "/x/y", create_parents=False)
assert names("/a") == ["/a/b"] and fs.isdir(top + "/a") and not fs.exists(top + "/x")
refuses(FileNotFoundError, fs.ls, root + "/x")

# Files: written and read in pieces, and where buffers end.
data = os.urandom((3 << 20) + 7)
with fs.open(top + "/a/data", "wb") as file:
    for at in range(0, len(data), 100001):
        assert file.write(data[at:at + 100001]) == len(data[at:at + 100001])
assert fs.size(root + "/a/data") == len(data) and fs.isfile(root + "/a/data")
with fs.open(top + "/a/data") as file:
    assert file.read(10) == data[:10]
    file.seek(-5, 2)
    assert file.read() == data[-5:] and file.read(1) == b""
    file.seek(1 << 20)
    assert file.read(2 << 20) == data[1 << 20:3 << 20]
assert fs.cat_file(root + "/a/data", 5, 1005) == data[5:1005]
with fs.open(top + "/a/data", "r+b") as file:
    file.seek(3)
    file.write(b"new")
with fs.open(top + "/a/data", "ab") as file:
    file.write(b"more")
data = data[:3] + b"new" + data[6:] + b"more"
assert fs.cat(root + "/a/data") == data
refuses(FileExistsError, fs.open, top + "/a/data", "xb")
refuses(FileNotFoundError, fs.open, top + "/a/none")
refuses(IsADirectoryError, fs.open, top + "/a")
with fsspec.open(top + "/a/text", "w") as file:
    file.write("one\ntwo\n")
with fsspec.open(top + "/a/text") as file:
    assert file.read() == b"one\ntwo\n"

# Names. Large files lie on several servers, whose sizes a listing asks for.
fs.mv(root + "/a/text", root + "/a/b")
fs.cp_file(root + "/a/data", root + "/copy")
assert names("/a/b") == ["/a/b/text"] and fs.cat(root + "/copy") == data
assert {entry["name"][len(root):]: (entry["type"], entry["size"])
        for entry in fs.ls(root)} == {"/a": ("directory", 0),
                                      "/copy": ("file", len(data))}
assert sorted(fs.glob(root + "/*/*/t*")) == [root + "/a/b/text"]
assert sorted(fs.find(root)) == [root + "/a/b/text", root + "/a/data", root + "/copy"]
fs.touch(root + "/copy")
assert fs.size(root + "/copy") == 0 and fs.modified(root + "/copy").year > 2000
with fs.transaction:
    with fs.open(root + "/late", "wb") as file:
        file.write(b"whole")
    assert not fs.exists(root + "/late")
assert fs.cat(root + "/late") == b"whole"

# A child that was forked, with the same file system and an open file.
with fs.open(top + "/a/data") as file:
    with multiprocessing.get_context("fork").Pool(2) as pool:
        assert pool.map(fs.cat, [root + "/late"] * 4) == [b"whole"] * 4
    if (child := os.fork()) == 0:
        os._exit(file.read(100) != data[:100])
    assert os.waitpid(child, 0)[1] == 0 and file.read(100) == data[:100]
for mode in "rb", "r+b":  # it reads that file, not the one that has the name by then
    fs.pipe({root + "/open": b"old", root + "/new": b"new"})
    with fs.open(root + "/open", mode) as file:
        fs.mv(root + "/open", root + "/moved")
        fs.mv(root + "/new", root + "/open")
        if (child := os.fork()) == 0:
            os._exit(file.read(9) != b"old")
        assert os.waitpid(child, 0)[1] == 0


def tree(files):
    """Make them, each with its name in it, instead of all in `here`."""
    if fs.exists(here):
        fs.rm(here, recursive=True)
    fs.pipe({f"{here}/{name}": name.encode() for name in files.split()})


def holds(files):
    """Is all in `here` NAME, with its name in it, or NAME=WHAT IS IN IT?"""
    found = {name[len(here) + 1:]: fs.cat_file(name).decode() for name in fs.find(here)}
    assert found == {one.split("=")[0]: one.split("=")[-1] for one in files.split()}, found


# No copy or move loses a file.
here = root + "/take [2]"
tree("a.log d/b.log")
for source, target in ("/a.log", "/a.log"), ("/a.log", "/"), ("/d/b.log", "/d/../d/b.log"):
    refuses(OSError, fs.copy, here + source, here + target)
refuses(OSError, fs.copy, here + "/d/*", here + "/d/")
refuses(FileNotFoundError, fs.copy, here + "/none", here + "/a.log")
fs.mv(here + "/a.log", here + "/a.log")
fs.mv(here + "/d", here + "/d")
refuses(OSError, fs.mv, here + "/d", here + "/d/e")
holds("a.log d/b.log")
fs.mv(here + "/a.log", here + "/new/old/")
fs.mv(here + "/d/b.log", here + "/new/old/")
holds("new/old/a.log=a.log new/old/b.log=d/b.log")
tree("1/x 2/x y z")
refuses(FileExistsError, fs.mv, [here + "/1/x", here + "/2/x"], here + "/all")
refuses(FileExistsError, fs.mv, [here + "/y", here + "/z"], [here + "/z", here + "/w"])
refuses(FileNotFoundError, fs.mv, [here + "/y", here + "/zz"], here + "/all")
refuses(OSError, fs.mv, here + "/y", here + "/z/")
refuses(OSError, fs.mv, here + "/?/x", here + "/z")
holds("1/x 2/x y z")
fs.mv([here + "/z", here + "/y"], [here + "/w", here + "/z"])
fs.mv(here + "/*/x", here + "/all")
holds("all/1/x=1/x all/2/x=2/x w=z z=y")
fs.rm(here + "/[12]", recursive=True)
fs.mv(here + "/*", here + "/all", recursive=True)
fs.mv(here + "/all/**", here + "/flat", recursive=True)
holds("flat/1/x=1/x flat/2/x=2/x flat/w=z flat/z=y")

# A name is no pattern.
tree("v[12] v1 v2 w3 d[0]/x[a] d[0]/xa d0/xa")
assert fs.cat(here + "/v[12]") == b"v[12]"
fs.copy(here + "/v[12]", here + "/copy")
fs.copy(here + "/d[0]", here + "/e", recursive=True)
fs.rm(here + "/v[12]")
refuses(FileNotFoundError, fs.rm, here + "/w[3]")
with tempfile.TemporaryDirectory() as local:
    fs.get(here + "/d[0]", local + "/new/d", recursive=True)
    assert sorted(os.listdir(local + "/new/d")) == ["x[a]", "xa"]
    refuses(FileNotFoundError, fs.get_file, here + "/none", local + "/new/d/xa")
    assert os.path.getsize(local + "/new/d/xa") > 0
fs.rm(here + "/d[0]/x*")
holds("copy=v[12] v1 v2 w3 e/x[a]=d[0]/x[a] e/xa=d[0]/xa d0/xa")
fs.rm(here + "/v[0-9]")
fs.rm(here + "/e/**", recursive=True)
holds("copy=v[12] w3 d0/xa")
strict = fsspec.filesystem("capstan", auto_mkdir=False)
refuses(FileNotFoundError, strict.pipe_file, here + "/no/where", b"")

# Open files are as those of other file systems.
name = here + "/file"
with fs.open(name, "wb") as file:
    numpy.save(file, numpy.arange(5000))
    refuses(ValueError, pickle.dumps, file)
with fs.open(name) as file:
    assert numpy.load(file).tolist() == list(range(5000)) and file.size == fs.size(name)
with fs.open(name, "wb") as file, zipfile.ZipFile(file, "w") as archive:
    archive.writestr("inner", "zipped")
with fsspec.open("zip://inner::capstan://" + name) as file:
    assert file.read() == b"zipped"
fs.pipe_file(name, b"one\ntwo\nthree")
assert fs.tail(name, 4) == b"hree" and fs.read_block(name, 1, 5, b"\n") == b"two\n"
assert fs.cat_ranges([name] * 2, [0, -5], [-10, None]) == [b"one", b"three"]
for cache in "none", "readahead", "all":
    with fs.open(name, cache_type=cache) as file:
        assert file.readline() == b"one\n" and file.read(1) == b"t"
        assert list(pickle.loads(pickle.dumps(file))) == [b"wo\n", b"three"]
with fs.open(name) as file, fs.open(name, "ab") as log:
    log.write(b"!")
    log.flush()
    assert file.read().endswith(b"three!")
with tempfile.TemporaryDirectory() as local:
    for kind in "blockcache", "filecache":
        with fsspec.filesystem(kind, fs=fs, cache_storage=f"{local}/{kind}").open(name) as file:
            assert file.read(7) == b"one\ntwo"
try:
    with fs.transaction:
        fs.pipe_file(name, b"dropped")
        raise KeyError
except KeyError:
    assert fs.head(name, 3) == b"one" and not fs.glob(name + "*.part")

try:
    import pandas
except ImportError:
    print("left out: pandas (Debian: python3-pandas)")
else:
    frame = pandas.DataFrame({"name": ["cat", "dog"], "count": [3, 5]})
    frame.to_csv(top + "/table.csv", index=False)
    assert pandas.read_csv(top + "/table.csv").equals(frame)

refuses(IsADirectoryError, fs.rm, root + "/a")
refuses(OSError, fs.rmdir, root + "/a")
fs.rm(root, recursive=True)
assert not fs.exists(root)
print("ok: fsspec")
