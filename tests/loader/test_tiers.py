# SPDX-License-Identifier: BSD-3-Clause
"""Programs of test_tiers.sh. The first argument names a function here."""
import ctypes
import errno
import mmap
import os
import signal
import subprocess
import sys
import threading
import time
from typing import Any, Callable

import numpy

import capstan
from capstan import _client

SHARDS, RECORDS, RECORD = 12, 100, 1000
OPENING = threading.Lock()  # collectives on one communicator take turns
SEALED = 2  # enum capstan_state
COLD = 20  # more than a mount has threads


def content(number: int, size: int = RECORDS * RECORD) -> bytes:
    return numpy.random.default_rng(number).bytes(size)


def soon(is_true: Callable[[], Any]) -> None:
    end = time.monotonic() + 240
    while not is_true():
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.02)


def make(top: str) -> None:
    for name, count in ("set", SHARDS), ("cold", COLD + 1):
        os.makedirs(f"{top}/{name}")
        for number in range(count):
            with open(f"{top}/{name}/{number:02}", "wb") as file:
                file.write(content(number))


def hold(repository: str, report: str) -> None:
    """A mover that takes awaited files and fetches none. After SIGTERM it puts them back,
    once a real mover has fetched one more."""
    class Claim(ctypes.Structure):
        _fields_ = [("repository", ctypes.c_char_p), ("wait_ms", ctypes.c_uint32),
                    ("ahead_bytes", ctypes.c_uint64)]

    session, ending = _client.session(), threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ending.set())
    library, fetches = session.library, []
    last, state = ctypes.c_uint64(session.stat(f"/cold/{COLD}").ino), (ctypes.c_int * 4096)()
    while state[0] != SEALED:
        if ending.is_set():
            library.capstan_want(session.handle, last, 0)
            library.capstan_tier_stat(session.handle, last, state)
        fetch = ctypes.c_void_p()
        if library.capstan_fetch_claim(
                session.handle, ctypes.byref(Claim(repository.encode(), 50, 0)),
                ctypes.byref(fetch), ctypes.create_string_buffer(1 << 14)) == 0:
            fetches.append(fetch)
        for fetch in fetches:
            library.capstan_fetch_renew(fetch)
        with open(f"{report}.new", "w") as file:
            print(len(fetches), file=file)
        os.replace(f"{report}.new", report)
    for fetch in fetches:
        library.capstan_fetch_end(ctypes.byref(fetch), b"")


def read(how: str, path: str) -> bytes:
    if how == "python":
        with _client.open_file(path) as file:
            return bytes(file.read())
    if how == "mpi":
        with OPENING:
            from mpi4py import MPI

            handle, got = MPI.File.Open(MPI.COMM_SELF, path), bytearray(RECORDS * RECORD)
        handle.Read_at(0, got)
        with OPENING:
            handle.Close()
        return bytes(got)
    if how == "mapped":  # a page fault would keep Python's lock
        return subprocess.check_output([sys.executable, "-S", "-c", f"""if True:
            import mmap, os, sys
            sys.stdout.buffer.write(mmap.mmap(os.open({path!r}, os.O_RDONLY), 0,
                                              {mmap.MAP_PRIVATE}, {mmap.PROT_READ})[:])"""])
    with open(path, "rb", 0) as local:
        return local.read()


def beside(how: str, top: str, report: str) -> None:
    """Threads wait for absent files, and another file is read meanwhile."""
    def held() -> int:
        with open(report) as file:
            return int(file.read())

    assert read(how, f"{top}/warm") == content(0)
    got: dict[int, bytes] = {}
    threads = [threading.Thread(target=lambda n: got.update({n: read(how, f"{top}/cold/{n:02}")}),
                                args=(number,), daemon=True) for number in range(COLD)]
    for thread in threads:
        thread.start()
    soon(lambda: held() == COLD)
    assert read(how, f"{top}/warm") == content(0) and not got
    print("warm", flush=True)
    for thread in threads:
        thread.join()
    assert got == {number: content(number) for number in range(COLD)}


def mpi_absent() -> None:
    """No mover runs."""
    from mpi4py import MPI

    file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/cold/00")
    assert file.Get_size() == RECORDS * RECORD
    try:
        file.Read_at_all(0, bytearray(100))
    except MPI.Exception as error:
        assert "capstan mover" in str(error), error
    else:
        raise AssertionError("an absent file was read")
    file.Close()


def mpi_reads() -> None:
    from mpi4py import MPI

    world, size = MPI.COMM_WORLD, RECORDS * RECORD
    strategies = ("automatic", "share", "direct", "two_phase")
    for number, strategy in enumerate(strategies * 3):
        info = MPI.Info.Create()
        info.Set("capstan_strategy", strategy)
        file = MPI.File.Open(world, f"capstan:/cold/{number:02}", MPI.MODE_RDONLY, info)
        at, got = world.rank * 1000, bytearray(size // 2)
        if number // 4 == 0:
            file.Read_at_all(at, got)
        elif number // 4 == 1:
            file.Iread_at_all(at, got).Wait()
        elif number % 2 == 0:
            file.Read_at(at, got)
        else:
            file.Iread_at(at, got).Wait()
        assert got == content(number)[at:at + len(got)], number
        file.Close()


def mpi_sealed(path: str) -> None:
    from mpi4py import MPI

    for mode in MPI.MODE_WRONLY, MPI.MODE_RDWR | MPI.MODE_CREATE:
        try:
            MPI.File.Open(MPI.COMM_WORLD, path, mode)
        except MPI.Exception as error:
            assert error.Get_error_class() == MPI.ERR_ACCESS and "capstan unseal" in str(error)
        else:
            raise AssertionError("a sealed file was opened for writing")
    try:
        _client.open_file(path, "wb")
    except PermissionError as error:
        assert error.errno == errno.EPERM and "capstan unseal" in str(error), error
    else:
        raise AssertionError("a sealed file was emptied")


def mpi_write(path: str, unseal: str) -> None:
    from mpi4py import MPI

    info = MPI.Info.Create()
    info.Set("capstan_unseal", unseal)
    file = MPI.File.Open(MPI.COMM_WORLD, path, MPI.MODE_RDWR, info)
    file.Write_at_all(MPI.COMM_WORLD.rank, b"w")
    file.Sync()
    got = bytearray(100)
    file.Read_at_all(0, got)
    assert got == b"ww" + content(0)[2:100]
    file.Close()


def hdf5(path: str, mode: str, wanted: str) -> None:
    import h5py
    from mpi4py import MPI

    try:
        with h5py.File(path, mode, driver="mpio", comm=MPI.COMM_WORLD) as file:
            file.create_dataset(mode, (4,), "i")
        assert wanted == "writes"
    except OSError:
        assert wanted == "fails"


def save(path: str, generation: str) -> None:
    assert capstan.save_checkpoint(path, {"w": numpy.full(1000, int(generation))}) == \
        int(generation)


def saved(*pairs: str) -> None:
    for path, generation in zip(pairs[::2], pairs[1::2]):
        assert (capstan.load_checkpoint(path)[0]["w"] == int(generation)).all(), path


def load(path: str, shuffle: str, tool: str) -> None:
    """Windows of 2 files have 10 steps. Each is fetched a window early, and no earlier."""
    def asked() -> int:
        said = subprocess.check_output([tool, "tier", "status", "/set"], text=True)
        return SHARDS - sum(line.split()[0] == "absent" for line in said.splitlines()
                            if not line.endswith("index"))

    numbers = []
    with capstan.Dataset(path, batch=20, shuffle=shuffle, window=2, seed=5) as data:
        assert asked() == 0, "opening has fetched shards"
        for batch in data:
            for sample in batch:
                shard, at = divmod(sample.number, RECORDS)
                assert bytes(sample) == content(shard)[at * RECORD:(at + 1) * RECORD]
                numbers.append(sample.number)
            if batch.step in (0, 24):
                wanted = 2 * (batch.step // 10 + 2)
                soon(lambda: asked() >= wanted)
                assert asked() == wanted, (batch.step, asked())
                if "mpi4py.MPI" in sys.modules:
                    sys.modules["mpi4py.MPI"].COMM_WORLD.Barrier()
    assert len(numbers) == len(set(numbers)) > 0


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
