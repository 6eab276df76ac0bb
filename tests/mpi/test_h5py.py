# SPDX-License-Identifier: BSD-3-Clause
"""h5py over MPI-IO: contiguous, chunked and compressed datasets, points,
attributes, many datasets, flush and reopen."""
import os
import re
import sys
import tempfile

os.environ.setdefault("HDF5_USE_FILE_LOCKING", "FALSE")
import h5py
import numpy
from mpi4py import MPI

comm = MPI.COMM_WORLD
rank, size = comm.Get_rank(), comm.Get_size()
path = sys.argv[1] + "h5py.h5"
rows, columns, many = 48, 8, 20
whole = numpy.arange(rows * columns * size).reshape(rows, columns * size)
mine = slice(rank * columns, (rank + 1) * columns)
info = MPI.Info.Create()
info["capstan_report"] = "true"


def close(file: h5py.File, *collectives: int) -> None:
    """Close a file, whose report must count one of these numbers of collective calls."""
    with tempfile.TemporaryFile("w+") as said:
        stderr = os.dup(2)
        os.dup2(said.fileno(), 2)
        file.close()
        os.dup2(stderr, 2)
        said.seek(0)
        counts = re.findall(r"(\d+) collectives", said.read())
    assert rank > 0 or (len(counts) == 1 and int(counts[0]) in collectives), counts


with h5py.File(path, "w", driver="mpio", comm=comm, info=info) as f:
    sets = {
        "contiguous": {},
        "chunked": {"chunks": (rows // 4, columns)},
        "compressed": {"chunks": (rows // 4, columns), "compression": "gzip"},
    }
    for name, how in sets.items():
        data = f.create_dataset(name, whole.shape, dtype="i8", **how)
        data.attrs["kind"] = name
        with data.collective:
            data[:, mine] = whole[:, mine]
    for i in range(many):
        f.create_dataset("many/%d" % i, (size,), dtype="i4")[rank] = i + rank
    f.flush()
    comm.Barrier()
    assert (f["contiguous"][:] == whole).all()
    close(f, 3, 4, 5)  # HDF5 may add two of its own for the compressed chunks

with h5py.File(path, "r", driver="mpio", comm=comm, info=info) as f:
    for name in sets:
        assert f[name].attrs["kind"] == name
        data = f[name]  # each lookup gives an object with its own mode
        with data.collective:  # which indexing would ignore
            for part in numpy.s_[:, :], numpy.s_[::3, 1::2]:
                got = numpy.empty_like(whole[part], order="C")
                data.read_direct(got, part)
                assert (got == whole[part]).all(), name
        points = [1, 5, rows - 1]
        assert (f[name][points, rank] == whole[points, rank]).all(), name
    for i in range(many):
        assert list(f["many/%d" % i][:]) == [i + r for r in range(size)]
    # Workers that are forked with the file open, as a DataLoader's are.
    data, workers = f["chunked"], []
    for first in range(2):
        workers.append(os.fork())
        if workers[-1] == 0:
            try:
                os._exit(not all((data[i] == whole[i]).all() and (f["compressed"][i] == whole[i])
                                 .all() for i in range(first, rows, 2)))
            finally:
                os._exit(2)
    assert (data[:] == whole).all()
    assert [os.waitpid(worker, 0)[1] for worker in workers] == [0, 0]
    close(f, 4, 6)  # HDF5 1.10 reads the compressed chunks independently

comm.Barrier()
if rank == 0:
    MPI.File.Delete(path)
