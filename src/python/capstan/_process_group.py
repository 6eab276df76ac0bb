# SPDX-License-Identifier: BSD-3-Clause
"""torch.distributed under any launcher: mpirun does not say where ranks meet."""
from __future__ import annotations

import atexit
import errno
import os
import socket
from typing import Any

import torch
import torch.distributed as dist

from capstan import _ranks
from capstan._lib import Error


def _store_by_mpi(comm: Any) -> Any:
    """Rank 0 listens on a free port, and tells the others."""
    hosts = comm.allgather(socket.gethostname())
    host = hosts[0] if len(set(hosts)) > 1 else "127.0.0.1"
    if comm.rank > 0:
        return dist.TCPStore(host, comm.bcast(None), comm.size, False)
    store = dist.TCPStore(host, 0, comm.size, True, wait_for_workers=False)
    comm.bcast(store.port)
    return store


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
        options["store"] = _store_by_mpi(comm)
    dist.init_process_group(backend or ("nccl" if torch.cuda.is_available() else "gloo"),
                            rank=rank, world_size=size, **options)
    atexit.register(_destroy, os.getpid())
