# SPDX-License-Identifier: BSD-3-Clause
"""A dataset read by one process for itself, without MPI: by workers of a DataLoader,
and by ranks that have no MPI with Capstan in it. They see the same samples in
the same steps as capstan_loader_next() gives.

Files are those of this machine, or of a cluster by way of libcapstan. Shards are opened with the
index, and so keep their version. A worker takes its parent's index and handles.
"""
from __future__ import annotations

import collections
import concurrent.futures
import contextlib
import ctypes
import errno
import functools
import itertools
import multiprocessing.context
import os
import re
import resource
import sys
import threading
import warnings
import weakref
from typing import Any, Callable, Generator, Iterator, Sequence

import numpy

from capstan import _client, _lib, _shared_index, _stale, _types

_FILES_MAX, _SHARDS_MAX = 65536, 4096  # as in src/loader/reader/file_cache.c
_ALIGN = 64
_SUMMED_MIN = 64 << 10  # bytes of a read: fewer are summed twice sooner than their sums are listed
_GROUP_BYTES, _GROUP_SAMPLES = 2 << 20, 1024  # further steps share a read up to so many
_KEPT_MAX = 3  # reads that a program's samples may hold, as in _blocks.py
NEEDS_MPI = "that needs ranks of mpirun, and mpi4py for the MPI that Capstan was built for"
# As index_has_prefix() in src/loader.
_PREFIX = re.compile("^(capstan|daos|gpfs|ime|lustre|nfs|panfs|pvfs2|testfs|ufs|xfs|quobyte):",
                     re.IGNORECASE)
# struct capstan_extent
_EXTENT = numpy.dtype([("offset", "u8"), ("length", "u8"), ("memory", "u8"),
                       ("file", "u8")])
# A sample of a step: its bytes, its number, whether it is padding.
Item = tuple[numpy.ndarray, int, bool]
# A read is a generator that pauses once, when its requests are on their way.
Read = Generator[Any, None, None]


def _join(dataset: str, name: str) -> str:
    """As index_path() in src/loader."""
    if name.startswith("/") or _PREFIX.match(name):
        return name
    return f"{dataset}/{name}"


def _open(path: str) -> Any:
    """A file with buffers. "ufs:/x" is MPI's for /x."""
    if _client.is_remote(name := _client.direct(path)):
        return _client.open_file(name)
    return open(_local(path), "rb")


def _local(path: str) -> str:
    return _PREFIX.sub("", path)


class _Descriptor:
    """Closed with its last reference, so that no thread closes a file that another reads."""

    fd = -1

    def __init__(self, path: str) -> None:
        self.fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        if self.fd >= 0:
            close(self.fd)


class _LocalFiles:
    """As _client.FileSet, for files of this machine. All sets together keep a quarter of the
    process's descriptors at most."""

    _kept: collections.OrderedDict[tuple[int, int], _Descriptor] = collections.OrderedDict()

    def __init__(self, path_of: Callable[[int], str], limit: int) -> None:
        self._path_of, self._limit = path_of, limit
        self._keys: collections.OrderedDict[tuple[int, int], None] = collections.OrderedDict()
        self.opens = 0

    def __del__(self) -> None:
        for key in self._keys:
            self._kept.pop(key, None)

    def _file(self, number: int) -> _Descriptor:
        key = id(self), number
        if (file := self._kept.get(key)) is None:
            if key not in self._keys and len(self._keys) >= self._limit:
                self._kept.pop(self._keys.popitem(last=False)[0], None)
            while len(self._kept) >= resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 4:
                self._kept.popitem(last=False)
            file = self._kept[key] = _Descriptor(_local(self._path_of(number)))
            self._keys[key] = None
            self.opens += 1
        return file

    def hold(self, count: int) -> None:
        """Open all files, if that takes no more than half of the descriptors that sets may keep."""
        if len(self._kept) + count <= resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8:
            for number in range(count):
                self._file(number)

    def read(self, numbers: list[int], pieces: numpy.ndarray,
             memory: numpy.ndarray) -> None:
        """All pieces point into `memory`."""
        block, counts = memory.data, []
        for number, offset, length, at in zip(
                numbers, pieces["offset"].tolist(), pieces["length"].tolist(),
                (pieces["memory"] - memory.ctypes.data).tolist()):
            file, done, got = self._file(number), 0, 1
            while done < length and got > 0:
                got = os.preadv(file.fd, [block[at + done:at + length]], offset + done)
                done += got
            counts.append(done)
        pieces["done"] = counts


class _FilePaths:
    """The paths of a dataset's files, by their numbers. In a job's view these are the cluster's
    names. The dataset's own name serves for all, until a link is found to leave the cluster."""

    def __init__(self, dataset: str, handle: ctypes.c_void_p) -> None:
        self._dataset, self._top, self._handle = dataset, _client.direct(dataset), handle
        self._follows_links = False

    def __call__(self, number: int) -> str:
        name = os.fsdecode(_lib.library.capstan_samples_file(self._handle, number))
        return _client.direct(_join(self._dataset, name)) if self._follows_links else \
            _join(self._top, name)

    def follow_links(self) -> bool:
        """Resolve each file's path from now on. False if that changes nothing."""
        is_change = self._top != self._dataset and not self._follows_links
        self._follows_links |= is_change
        return is_change


def _is_remote_file(path_of: Callable[[int], str], number: int) -> bool:
    """An index may name files outside its directory."""
    return _client.is_remote(path_of(number))


def _index_remedy(path: str) -> str:
    """What to do about a dataset whose index is not found."""
    if _client.is_remote(path):
        try:
            is_directory = _client.TYPES.get(
                _client.session().stat(_client.strip(path)).type) == "directory"
        except OSError:
            is_directory = False
    else:
        is_directory = os.path.isdir(_local(path))
    if is_directory:
        names = [name for name, _ in _client.session().list(_client.strip(path))] \
            if _client.is_remote(path) else sorted(os.listdir(_local(path)))
        if others := [name for name in names if name.endswith(".index")]:
            return f"give index= one of {', '.join(others)}"
        return ("`capstan index' makes the index of data that are there, and `capstan pack' a "
                "dataset of a folder of small files")
    where = "the cluster" if _client.is_remote(path) else \
        "this machine (the cluster's paths begin with capstan://)"
    return (f"{path} is no directory of {where}. A dataset is a directory with an index, which "
            "`capstan index' makes, not a file or a pattern")


def _read_index(path: str, index: str | None, read: Callable[[Any], Any]) -> Any:
    name = _join(path, index or "index")
    try:
        with _open(name) as file:
            return read(file)
    except (FileNotFoundError, NotADirectoryError) as error:
        code = error.errno or errno.ENOENT
        # Without a name it is the cluster file or the secret that is missing.
        cause = f"{os.strerror(code)}; {_index_remedy(path)}" if error.filename else error
        raise _lib.Error(-code, f"cannot open {name}: {cause}") from error
    except OSError as error:
        raise _lib.Error(-(error.errno or errno.EIO),
                         f"cannot read {name}: {error}") from error


def _summary(header: bytes) -> tuple[int, int]:
    return int.from_bytes(header[24:32], "little"), int.from_bytes(header[40:44], "little")


def summary(path: str | os.PathLike, index: str | None = None) -> tuple[int, int]:
    """How many samples there are, and the index's CRC32C, by its header."""
    data = _read_index(os.fsdecode(path), index, lambda file: file.read(64))
    if len(data) < 64 or data[:8] != b"CAPINDEX":
        raise _lib.Error(-errno.EPROTO, f"{os.fsdecode(path)}: not an index, or damaged")
    return _summary(data)


def find_classes(path: str | os.PathLike, index: str | None) -> dict[str, int]:
    """Those that `capstan pack` wrote beside the index."""
    try:
        with _open(_join(os.fsdecode(path), f"{index or 'index'}.classes")) as file:
            names = os.fsdecode(file.read()).split("\n")[:-1]
    except FileNotFoundError:
        return {}
    return {name: i for i, name in enumerate(names)}


def _why_refused(rc: int, index: bytes, options: _lib.Options | None, ranks: int) -> str:
    if rc != -errno.EINVAL:
        return {-errno.EPROTO: "not an index, or damaged",
                -errno.ENOTSUP: f"HDF5 has to read its rows; {NEEDS_MPI}"}.get(
                    rc, os.strerror(-rc))
    samples = _summary(index)[0]
    if samples == 0 or options is None:
        return "it has no samples"
    if ranks % (options.group or 1) != 0:
        return f"group={options.group} does not divide {ranks} ranks"
    return (f"a batch of {options.batch} is more than its {samples} samples: give a smaller "
            'one, or leave tail="drop" out')


def _heads(extents: numpy.ndarray, begins: numpy.ndarray, head: int) -> numpy.ndarray:
    """The parts of extents that fill the first bytes of samples, which begin there in memory."""
    ends = begins[numpy.searchsorted(begins, extents["memory"], "right") - 1] + numpy.uint64(head)
    is_wanted = extents["memory"] < ends
    cut = extents[is_wanted]
    cut["length"] = numpy.minimum(cut["length"], ends[is_wanted] - cut["memory"])
    return cut


class Samples:
    """The samples of a dataset. `options` are those of capstan.Dataset that say
    which samples are whose; there is a step's for each of `ranks`. `parent` comes from
    __reduce__()."""

    def __init__(self, path: str | os.PathLike, index: str | None = None,
                 options: _lib.Options | None = None, rank: int = 0, ranks: int = 1,
                 check: bool = True, parent: tuple[Any, dict[int, bytes]] | None = None) -> None:
        self._handle = ctypes.c_void_p()  # first, for __del__()
        self.path, self._check = os.fsdecode(path), check
        self._path_of = _FilePaths(self.path, self._handle)
        self._reads_held = (options.depth or 2 if options is not None else 2) + 1
        self._lent: list[weakref.ref[numpy.ndarray]] = []  # reads whose samples are views
        self._files_max = _FILES_MAX
        if options is not None and options.files_max > 0:
            self._files_max = options.files_max * self._reads_held
        self._group_bytes = _GROUP_BYTES
        if options is not None and options.memory_max > 0:
            self._group_bytes = min(_GROUP_BYTES, options.memory_max // self._reads_held)
        self._local = _LocalFiles(self._path_of, self._files_max)
        self._remote: _client.FileSet | None = None
        self._is_remote = functools.lru_cache(_FILES_MAX)(
            functools.partial(_is_remote_file, self._path_of))
        self._pid, self._lock = os.getpid(), threading.Lock()
        self.index, self.index_path = index, _join(self.path, index or "index")
        self.reads, self._is_tolerating = 0, False
        offer, self._shards = parent or (None, {})  # handles, by the files' numbers
        self._memory: numpy.ndarray
        rc, data, self._memory = _shared_index.take(offer) or \
            _read_index(self.path, index, _shared_index.load)
        if offer is not None and data != offer.header:
            raise _lib.Error(-errno.ESTALE, f"{self.index_path}: replaced since the worker's "
                             "parent read it: make the dataset anew")
        rc = rc or _lib.library.capstan_samples_attach(self._memory.ctypes.data, options, rank,
                                                       ranks, self._handle)
        if rc != 0:
            raise _lib.Error(rc, f"{self.path}: {_why_refused(rc, data, options, ranks)}")
        self._header, self.index_sum = data, _summary(data)[1]
        self.type = _types.parse(_lib.library.capstan_samples_type(self._handle),
                                 functools.partial(find_classes, self.path, index))
        if parent is None:
            _stale.check(self, self._handle, _open, check)
        if not self._shards:
            self._hold_shards(int.from_bytes(data[16:24], "little"))

    def _hold_shards(self, count: int) -> None:
        """As file_cache_hold_shards() in src/loader. A read reports what fails here."""
        if count > min(_SHARDS_MAX, self._files_max) or count >= len(self):
            return
        with contextlib.suppress(OSError):
            if remote := list(filter(self._is_remote, range(count))):
                self._remote = _client.FileSet(self._path_of, self._files_max, {})
                self._shards = self._remote.hold(remote)
            else:
                self._local.hold(count)

    def __del__(self, close: Any = _lib.library.capstan_samples_close) -> None:
        if self._handle:  # at the program's end the module may be gone
            close(self._handle)

    def __reduce__(self) -> Any:  # for those without options
        parent = None if multiprocessing.context.get_spawning_popen() is None else \
            (_shared_index.offer(self._header, self._memory), self._shards)
        return Samples, (self.path, self.index, None, 0, 1, self._check, parent)

    def __len__(self) -> int:
        return _lib.library.capstan_samples_count(self._handle)

    @property
    def steps(self) -> int:
        return _lib.library.capstan_samples_steps(self._handle)

    def file_of(self, number: int) -> str | None:
        """The name of the file that a sample is, where samples are files."""
        name = _lib.library.capstan_samples_name(self._handle, number)
        return None if name is None else os.fsdecode(name)

    @property
    def opens(self) -> int:
        return self._local.opens + (self._remote.opens if self._remote else 0)

    def _read_alike(self, extents: numpy.ndarray, memory: numpy.ndarray,
                    is_remote: bool, sums: numpy.ndarray | None = None) -> Read:
        """Extents that are all of a cluster's files, or all of local ones."""
        pieces, numbers = numpy.zeros(len(extents), _client.PIECE), extents["file"].tolist()
        for field in "offset", "length", "memory":
            pieces[field] = extents[field]
        if is_remote:
            if self._remote is None:
                self._remote = _client.FileSet(self._path_of, self._files_max, self._shards)
            try:
                finish = self._remote.start(numbers, pieces, memory, self.path, sums)
            except FileNotFoundError:
                if not self._path_of.follow_links():
                    raise
                self._is_remote.cache_clear()
                yield from self._read(extents, memory, sums)
                return
            yield
            finish()
        else:
            yield
            self._local.read(numbers, pieces, memory)
        self.reads += 1
        for i in numpy.flatnonzero(pieces["done"] != pieces["length"])[:1]:
            raise _lib.Error(-errno.EIO, f"{self._path_of(numbers[i])}: {pieces['done'][i]} "
                             f"bytes came of {pieces['length'][i]}")

    def _sums(self, rows: Any, table: numpy.ndarray,
              extents: numpy.ndarray) -> numpy.ndarray | None:
        """A PIECE_SUM for each extent, if each is a whole sample."""
        which = numpy.searchsorted(table["data"], extents["memory"], "right") - 1
        if len(extents) != len(table) or (extents["length"] != table["length"][which]).any():
            return None
        known = numpy.empty(len(table), numpy.uint32)
        _lib.library.capstan_samples_sums(self._handle, rows, len(table), known.ctypes.data)
        sums = numpy.zeros(len(extents), _client.PIECE_SUM)
        sums["length"], sums["crc32c"] = extents["length"], known[which]
        return sums

    def _read(self, extents: numpy.ndarray, memory: numpy.ndarray,
              sums: numpy.ndarray | None) -> Read:
        kinds = list(map(self._is_remote, extents["file"].tolist()))
        if kinds and (all(kinds) or not any(kinds)):
            yield from self._read_alike(extents, memory, kinds[0], sums)
            return
        yield
        for kind in set(kinds):
            list(self._read_alike(extents[numpy.equal(kinds, kind)], memory, kind))

    def _start(self, rows: Any, count: int, head: int = 0) -> Callable[[], list[Item]]:
        """Begin to read samples whose numbers and lengths are set. The result waits for them."""
        if count == 0:
            return list
        if self._pid != os.getpid():  # descriptors may be shared, sessions not
            self._pid, self._lock, self._remote = os.getpid(), threading.Lock(), None
        read = self._fill(rows, count, head)

        def advance() -> Any:
            with self._lock:
                return next(read)
        advance()
        return advance

    def _fill(self, rows: Any, count: int, head: int) -> Read:
        """After its pause, this yields the samples."""
        table = numpy.frombuffer(rows, _lib.SAMPLE_ROW, count)
        lengths = table["length"].tolist()
        places = [0, *itertools.accumulate(-(-n // _ALIGN) * _ALIGN for n in lengths)]
        memory = (numpy.zeros if head else numpy.empty)(places.pop() + 1, numpy.uint8)
        address = memory.ctypes.data
        table["data"] = [address + place for place in places]
        extents, size = ctypes.c_void_p(), ctypes.c_size_t()
        rc = _lib.library.capstan_samples_extents(self._handle, rows, count, extents,
                                                  size)
        if rc != 0:
            raise _lib.Error(rc, f"{self.path}: no memory for a batch")
        sums, must_check = None, not self._is_tolerating and not head
        if size.value > 0:
            wanted = numpy.frombuffer(ctypes.string_at(extents, size.value * _EXTENT.itemsize),
                                      _EXTENT)
            if must_check and len(memory) >= _SUMMED_MIN:
                sums = self._sums(rows, table, wanted)
            try:
                yield from self._read(_heads(wanted, table["data"], head) if head else wanted,
                                      memory, sums)
            except OSError as error:
                raise _lib.Error(-(error.errno or errno.EIO), str(error)) from error
        else:
            yield
        if sums is not None and sums["has_matched"].all():
            must_check = False
        if must_check and _lib.library.capstan_samples_check(
                self._handle, rows, count, size) != 0:
            self._report_changed(rows[size.value].number)
        yield list(zip(self._cut(memory, places, lengths), table["number"].tolist(),
                       (table["is_padding"] != 0).tolist()))

    def _report_changed(self, number: int) -> None:
        text = (f"{self.path}: sample {number} differs from its CRC32C: the data were changed "
                "after they were indexed, or are damaged")
        if self._check:
            raise _lib.Error(-errno.EBADMSG, text)
        if self._is_tolerating:  # this read began earlier
            return
        self._is_tolerating = True
        warnings.warn(f"{text}. With check=False, ranks may now mix versions", RuntimeWarning)

    def _cut(self, memory: numpy.ndarray, places: list[int],
             lengths: list[int]) -> list[numpy.ndarray]:
        """The samples of a read. A view holds the whole read, so a program that keeps samples
        of many reads gets copies."""
        views = [memory[place:place + length] for place, length in zip(places, lengths)]
        if len(views) == 1:
            return views
        self._lent = [read for read in self._lent if read() is not None]
        if len(self._lent) >= self._reads_held + _KEPT_MAX:
            return [view.copy() for view in views]
        self._lent.append(weakref.ref(memory))
        return views

    def get(self, numbers: Sequence[int], head: int = 0) -> list[Item]:
        """Samples by their numbers; with `head`, zeros behind so many bytes, unchecked."""
        rows = (_lib.CSample * len(numbers))()
        for row, number in zip(rows, numbers):
            row.number = number
        if _lib.library.capstan_samples_lengths(self._handle, rows, len(rows)) != 0:
            raise IndexError(f"{self.path} has {len(self)} samples")
        return self._start(rows, len(rows), head)()

    def number_at(self, epoch: int, step: int) -> int:
        """The sample of a step, where a step has one."""
        row = _lib.CSample()
        rc = _lib.library.capstan_samples_step(self._handle, epoch, step, row, ctypes.c_size_t())
        if rc != 0:
            raise _lib.Error(rc, f"{self.path}: step {step} of {self.steps}")
        return row.number

    def _list_step(self, epoch: int, step: int, first: Any) -> int:
        """Set numbers and lengths of this rank's samples, from a row on, and count them."""
        count = ctypes.c_size_t()
        rc = _lib.library.capstan_samples_step(self._handle, epoch, step, first, count)
        if rc != 0:
            raise _lib.Error(rc, f"{self.path}: step {step} of {self.steps}")
        while (file := _lib.library.capstan_samples_prefetch(self._handle, step)) >= 0:
            if self._is_remote(file):
                _client.prefetch(self._path_of(file))
        return count.value

    def step(self, epoch: int, step: int) -> list[Item]:
        """This rank's samples of a step."""
        rows, ends = self._list_steps(epoch, range(step, step + 1))
        return self._start(rows, ends[1])()

    def _list_steps(self, epoch: int, steps: range) -> tuple[Any, list[int]]:
        """The rows of the first of these steps and of as many more as one read takes, and the
        edges of the steps in them."""
        share = _lib.library.capstan_samples_share(self._handle)
        most = min(_lib.library.capstan_samples_steps_at_once(self._handle) // steps.step,
                   _GROUP_SAMPLES // share)
        steps = steps[:max(most, 1)]
        rows = (_lib.CSample * (share * len(steps)))()
        lengths = memoryview(rows).cast("B").cast("Q")[1::ctypes.sizeof(_lib.CSample) // 8]
        ends, size = [0], 0
        for step in steps:
            count = self._list_step(epoch, step, rows[ends[-1]])
            size += sum(lengths[ends[-1]:ends[-1] + count]) + count * _ALIGN
            if size > self._group_bytes and len(ends) > 1:
                break
            ends.append(ends[-1] + count)
        return rows, ends

    def drain(self) -> None:
        """Wait for the reads that were begun and are no longer wanted."""
        if self._remote is not None and self._pid == os.getpid():
            self._remote.drain()

    def read_steps(self, epoch: int, steps: range) -> Read:
        """Yields how many of these steps it has begun to read, and then each one's samples.
        A failure comes after all steps before it."""
        count, is_paused = 1, False
        try:
            rows, ends = self._list_steps(epoch, steps)
            count = len(ends) - 1
            finish = self._start(rows, ends[-1])
            is_paused = True
            yield count
            items = finish()
        except _lib.Error as error:
            if not is_paused:
                yield 0 if error.code == -errno.ETIMEDOUT else count
            if count == 1 or error.code == -errno.ETIMEDOUT:
                raise
            yield from (self.step(epoch, step) for step in steps[:count])
        else:
            yield from (items[begin:end] for begin, end in zip(ends, ends[1:]))


def _read_step(reader: Any, epoch: int, step: int) -> Read:
    """As Samples.read_steps(), for a reader that has only step()."""
    yield 1
    yield reader.step(epoch, step)


def _groups(samples: Any, at: int, end: int | None,
            stride: int) -> Iterator[Iterator[tuple[Any, ...]]]:
    """Begins reads, each of which gives (epoch, step, samples) for its steps. The first has one
    step, so that it comes soon; each may have twice as many as the last."""
    total, count = samples.steps, 1
    while count > 0 and (end is None or at < end):
        epoch, step = divmod(at, total)
        steps = range(step, total, stride)[:count]
        read = samples.read_steps(epoch, steps) if isinstance(samples, Samples) else \
            _read_step(samples, epoch, step)
        count = next(read)
        yield zip(itertools.repeat(epoch), range(step, total + stride, stride), read)
        at, count = at + count * stride, 2 * count


class _ReadAhead:
    """Keeps all reads under way that the program has room for. One thread calls take()."""

    def __init__(self, groups: Iterator[Iterator[tuple[Any, ...]]]) -> None:
        self._groups, self._nstarted = groups, 0
        self._started: collections.deque = collections.deque()
        self.nallowed = 0  # reads so far; the program's thread raises it

    def take(self) -> tuple[list[tuple[Any, ...]], Exception | None]:
        """The steps of the oldest read, and the failure behind them. None are left at the end."""
        found: list[tuple[Any, ...]] = []
        try:
            while self._nstarted < self.nallowed:
                self._started.append(next(self._groups, ()))
                self._nstarted += 1
            found.extend(self._started.popleft())
        except Exception as error:
            self._groups = iter(())
            return found, error
        return found, None


def walk(samples: Any, epoch: int, step: int, epochs: int | None, depth: int,
         first: int = 0, stride: int = 1
         ) -> Generator[tuple[Any, ...], None, None]:
    """(epoch, step, samples) of each step from there on; a thread is `depth` reads ahead.
    Of several workers each takes every `stride`-th, from `first` on."""
    is_finalizing = sys.is_finalizing
    end = None if epochs is None else (epoch + epochs) * samples.steps
    groups = _groups(samples, epoch * samples.steps + step + first, end, stride)
    if depth == 0:
        yield from itertools.chain.from_iterable(groups)
        return
    with concurrent.futures.ThreadPoolExecutor(1, "capstan-reader") as pool:
        ahead: collections.deque = collections.deque()
        reads = _ReadAhead(groups)
        try:
            while True:
                while len(ahead) <= depth:
                    reads.nallowed += 1
                    ahead.append(pool.submit(reads.take))
                group, error = ahead.popleft().result()
                yield from group
                if error is not None:
                    raise error
                if not group:
                    return
        finally:
            if not is_finalizing():  # else the thread has ended, and modules may be gone
                for future in ahead:
                    future.cancel()
                pool.shutdown()
                if isinstance(samples, Samples):
                    samples.drain()
