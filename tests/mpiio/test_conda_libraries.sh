# SPDX-License-Identifier: BSD-3-Clause
# conda-forge's netCDF4, PnetCDF 1.15 and HDF5, each under its own MPI, in a build that is
# made as `capstan env` advises.
# shellcheck shell=sh disable=SC2154,SC2034 # the libraries set and read these
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
for name in netcdf4 pnetcdf; do
    conda_env $name || { echo "skipped: $conda_lacks"; exit 77; }
    export "CAPSTAN_TEST_CONDA_$name=$conda_prefix"
done
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
mpich=$(printenv CAPSTAN_TEST_CONDA_netcdf4)
openmpi=$(printenv CAPSTAN_TEST_CONDA_pnetcdf)
hdf5_have || skip "$hdf5_lacks"
cluster_up --servers 2

"$mpich/bin/python" -c 'import h5py, numpy, sys
h5py.File(sys.argv[1], "w").create_dataset(
    "x", data=numpy.arange(5000).reshape(100, 50), chunks=(1, 50), compression="gzip")' "$work/a.h5" &&
    "$capstan" mkdir /set && "$capstan" put "$work/a.h5" /set/ &&
    mpi 1 "$hdf5_index" capstan:///set /x a.h5 || fail "no chunked dataset"

. "$top_srcdir/tests/mpiio/library.sh"
build_for "$mpich"
for prefix in "$openmpi" "$mpich"; do
    use_mpi "$prefix/bin/mpicc" "$prefix/bin/mpiexec"
    rpath=$prefix/lib
    build pnetcdf "$src/test_names_pnetcdf.c" -lpnetcdf
    run 3 "$work/pnetcdf" capstan:/out.nc
done
run 2 "$mpich/bin/python" "$src/test_names_netcdf4.py" capstan:/data.nc
run 2 "$mpich/bin/python" -c 'import capstan
from mpi4py import MPI
mine = sum(int(sample.value.sum()) for batch in capstan.Dataset("capstan:///set", batch=10)
           for sample in batch)
assert MPI.COMM_WORLD.allreduce(mine) == sum(range(5000))'
