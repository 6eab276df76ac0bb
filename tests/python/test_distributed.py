# SPDX-License-Identifier: BSD-3-Clause
"""capstan.torch's storage for torch.distributed.checkpoint, by test_torch.py.

check() is called on all ranks; the PyTorch that runs decides which names are tested,
those of version 1.13 or of 2.
"""
import json
import os
import subprocess
import sys
from typing import Any

import torch
import torch.distributed as dist
from mpi4py import MPI

import capstan
from capstan import _client
from capstan.torch import StorageReader, StorageWriter

IS_OLD = torch.__version__.startswith("1.")
if IS_OLD:
    import torch.distributed._shard.checkpoint as dcp
    from torch.distributed._shard import sharded_tensor, sharding_spec
else:
    import torch.distributed.checkpoint as dcp
    from torch.distributed.tensor import DeviceMesh, Replicate, Shard, distribute_tensor

GRID = torch.arange(90 * 110.).reshape(90, 110)


def save(state, path, comm, group):
    if IS_OLD:
        dcp.save_state_dict(state, StorageWriter(path, comm), process_group=group)
    else:
        dcp.save(state, storage_writer=StorageWriter(path, comm), process_group=group)


def load(state, path, comm, group):
    if IS_OLD:
        dcp.load_state_dict(state, StorageReader(path, comm), process_group=group)
    else:
        dcp.load(state, storage_reader=StorageReader(path, comm), process_group=group)
    return state


def shards(size, dim, values=None):
    """GRID in shards over all ranks, or zeros."""
    if IS_OLD:
        spec = sharding_spec.ChunkShardingSpec(dim, [f"rank:{i}/cpu" for i in range(size)])
        tensor = sharded_tensor.zeros(spec, *GRID.shape)
        if values is not None:
            for shard in tensor.local_shards():
                shard.tensor.copy_(part(values, shard.metadata))
        return tensor
    return distribute_tensor(torch.zeros_like(GRID) if values is None else values,
                             DeviceMesh("cpu", list(range(size))), [Shard(dim)])


def part(values, metadata):
    for i in range(values.ndim):
        values = values.narrow(i, metadata.shard_offsets[i], metadata.shard_sizes[i])
    return values


def has_grid(tensor):
    if not IS_OLD:
        return torch.equal(tensor.full_tensor(), GRID)
    return all(torch.equal(shard.tensor, part(GRID, shard.metadata))
               for shard in tensor.local_shards())


def state(fill):
    """What is whole on every rank."""
    return {"half": torch.full((70, 3), fill, dtype=torch.bfloat16),
            "turned": torch.arange(12).reshape(3, 4).t() * int(fill),
            "one": torch.tensor(fill), "epoch": int(fill), "name": f"at {fill}"}


def same(a, b):
    return all(torch.equal(a[key], b[key]) if isinstance(b[key], torch.Tensor)
               else a[key] == b[key] for key in b)


def check_whole(path, comm, group):
    save(state(3.), path, comm, group)
    assert same(load(state(0.), path, comm, group), state(3.))
    # A file of either is read by both.
    found, _ = capstan.torch.load_checkpoint(path, comm)
    assert torch.equal(found["half"], state(3.)["half"])
    capstan.save_checkpoint(path, {"half": state(5.)["half"]}, comm)
    assert load({"half": state(0.)["half"]}, path, comm, group)["half"][0, 0] == 5


def check_shards(path, comm):
    save({"rows": shards(comm.size, 0, GRID), "columns": shards(comm.size, 1, GRID)},
         path, comm, None)
    found = load({"rows": shards(comm.size, 1), "columns": shards(comm.size, 0)}, path,
                 comm, None)
    assert has_grid(found["rows"]) and has_grid(found["columns"])
    assert torch.equal(capstan.torch.load_checkpoint(path)[0]["columns"], GRID)


def check_new(path, comm):
    """What came with version 2: nested state, replicas, saving in a thread."""
    mesh = DeviceMesh("cpu", list(range(comm.size)))
    copies = distribute_tensor(GRID, mesh, [Replicate()])
    given = {"model": {"grid": copies}, "groups": [{"lr": 0.5}]}
    dcp.async_save(given, storage_writer=StorageWriter(path)).result()
    found = load({"model": {"grid": shards(comm.size, 1)}, "groups": [{"lr": 0}]}, path,
                 comm, None)
    assert has_grid(found["model"]["grid"]) and found["groups"] == [{"lr": 0.5}]


def sent(comm, program):
    """Bytes that have left the servers."""
    text = subprocess.run([program, "status", "--json"], stdout=subprocess.PIPE,
                          check=True).stdout if comm.rank == 0 else "{}"

    def count(found):
        if isinstance(found, list):
            return sum(map(count, found))
        if not isinstance(found, dict):
            return 0
        return found.get("bytes_sent", 0) + sum(map(count, found.values()))

    return comm.bcast(count(json.loads(text)))


def check_traffic(path, comm, program):
    """Each byte is read once, whoever wants it."""
    big = torch.ones(1 << 20)
    save({"big": big}, path, comm, None)
    before = sent(comm, program)
    assert torch.equal(load({"big": torch.zeros(1 << 20)}, path, comm, None)["big"], big)
    assert 4 << 20 <= sent(comm, program) - before < 5 << 20, sent(comm, program) - before


def fails(path, comm):
    try:
        load({"none such": torch.ones(1)}, path, comm, None)
    except BaseException as error:  # PyTorch's is none of Exception
        return "none such" in str(error)
    return False


def check_weights(weights, comm):
    """Models as Hugging Face has them."""
    whole = {"layer.3/weight": torch.zeros(1000, 100, dtype=torch.bfloat16)}
    load(whole, weights + "/large", comm, None)
    assert (whole["layer.3/weight"].view(torch.int16) == 3).all()
    load(whole, weights + "/large/model.safetensors.index.json", comm, None)
    found = load({"w": torch.ones(1)}, weights + "/one/model.safetensors", comm, None)
    assert found["w"].tolist() == [0]


def check_replaced(path: str, comm: MPI.Comm, is_directory: bool = False) -> None:
    """A load keeps the version of its metadata, and all ranks get the same one."""
    def publish(name: str, fill: float) -> None:
        if is_directory:
            dcp.save(state(fill), storage_writer=dcp.FileSystemWriter(name))
        else:
            save(state(fill), name, comm, None)

    def rename(old: str, new: str) -> None:
        if _client.is_remote(old):
            _client.session().call("rename", _client.strip(old), _client.strip(new).encode(), 0)
        else:
            os.rename(old, new)

    class Raced(StorageReader):
        def read_metadata(self) -> Any:
            is_late = case == "between" and comm.rank == comm.size - 1
            metadata = None if is_late else super().read_metadata()
            comm.barrier()
            if comm.rank == 0:
                rename(name, name + ".old")
                if case != "removed":
                    rename(name + ".next", name)
            comm.barrier()
            return metadata or super().read_metadata()

    for case, fill in ("replaced", 1.), ("removed", 1.), ("between", 2.):
        name, found = f"{path}.{case}.{comm.bcast(os.getpid())}", state(0.)
        publish(name, 1.)
        publish(name + ".next", 2.)
        (dcp.load_state_dict if IS_OLD else dcp.load)(found, storage_reader=Raced(name, comm))
        assert same(found, state(fill)), (name, found)


def check(path, weights, meeting, program):
    comm = MPI.COMM_WORLD
    os.environ.setdefault("GLOO_SOCKET_IFNAME", "lo")
    dist.init_process_group("gloo", init_method=f"file://{meeting}", rank=comm.rank,
                            world_size=comm.size)
    for n in 1, 2, 4, 7:
        if n > comm.size:
            break
        group, own = dist.new_group(range(n)), comm.Split(comm.rank < n, comm.rank)
        if comm.rank < n:
            check_whole(path, own, group)
    check_shards(path, comm)
    if not IS_OLD:
        check_new(path, comm)
        check_replaced(meeting + ".directory", comm, True)
    check_replaced(path, comm)
    check_replaced(meeting, comm)
    check_weights(weights, comm)
    assert fails(path, comm)
    check_traffic(path, comm, program)
    dist.barrier()
    dist.destroy_process_group()


if __name__ == "__main__":
    check(*sys.argv[1:])
    print("ok")
