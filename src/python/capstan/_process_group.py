# SPDX-License-Identifier: BSD-3-Clause
"""torch.distributed under any launcher: mpirun does not say where ranks meet."""
from __future__ import annotations

import atexit
import contextlib
import errno
import fcntl
import os
import socket
from typing import Any

import torch
import torch.distributed as dist

from capstan import _gloo, _ranks
from capstan._lib import Error

_SIOCGIFADDR = 0x8915


def _store_by_mpi(comm: Any) -> tuple[Any, str]:
    """Rank 0 listens on a free port, and tells the others. Returns the store and its host."""
    hosts = comm.allgather(socket.gethostname())
    host = hosts[0] if len(set(hosts)) > 1 else "127.0.0.1"
    if comm.rank > 0:
        return dist.TCPStore(host, comm.bcast(None), comm.size, False), host
    store = dist.TCPStore(host, 0, comm.size, True, wait_for_workers=False)
    comm.bcast(store.port)
    return store, host


def _choose_interface(store: Any, rank: int, size: int, master: str) -> None:
    """Gloo listens at the address of the host's name, which Debian and Ubuntu make 127.0.1.1.
    Name the interface that leads to the other ranks instead, also for later groups."""
    attempt = os.environ.get("TORCHELASTIC_RESTART_COUNT")
    address = _gloo.own_address(dist.PrefixStore(f"capstan/{attempt}", store), rank, size, master)
    with contextlib.suppress(OSError):  # without an address, Gloo takes loopback too
        if not socket.gethostbyname(socket.gethostname()).startswith("127."):
            return
    with socket.socket() as probe:
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError):  # the interface has no address
                request = fcntl.ioctl(probe, _SIOCGIFADDR, name.encode().ljust(40, b"\0"))
                if socket.inet_ntoa(request[20:24]) == address:
                    os.environ.setdefault("GLOO_SOCKET_IFNAME", name)


def _destroy(pid: int) -> None:
    if pid == os.getpid() and dist.is_initialized():
        dist.destroy_process_group()


def init_process_group(backend: str | None = None, **options: Any) -> None:
    """torch.distributed.init_process_group() for the ranks that torchrun, mpirun or srun
    has started, or for this process alone; nothing if there is a group already. The
    backend is by default NCCL where there is a GPU, else Gloo. Collective."""
    if dist.is_initialized():
        return
    rank, size, _ = _ranks.find()
    if size == 1:
        options["store"] = dist.HashStore()
    elif not {"MASTER_ADDR", "MASTER_PORT"} <= os.environ.keys():
        comm = _ranks.communicator()
        if comm is None:
            raise Error(-errno.ENOTCONN, (
                f"{size} ranks have no way to meet: start them by torchrun, or install "
                "mpi4py and use its MPI's mpirun, or set MASTER_ADDR and MASTER_PORT"))
        options["store"], master = _store_by_mpi(comm)
        _choose_interface(options["store"], rank, size, master)
    elif not {"store", "init_method"} & options.keys():
        timeout = options.get("timeout") or dist.constants.default_pg_timeout
        store, _, _ = next(dist.rendezvous("env://", rank, size, timeout=timeout))
        options["store"] = dist.PrefixStore("default_pg", store)
        _choose_interface(store, rank, size, os.environ["MASTER_ADDR"])
    dist.init_process_group(backend or ("nccl" if torch.cuda.is_available() else "gloo"),
                            rank=rank, world_size=size, **options)
    atexit.register(_destroy, os.getpid())
