# SPDX-License-Identifier: BSD-3-Clause
# libcapstan_mpi in place of the component, under the Open MPI of the build.
. "$top_srcdir/tests/lib/common.sh"
need_isolation
. "$top_srcdir/tests/cluster/lib.sh"
cluster_up --servers 2
. "$top_srcdir/tests/mpiio/library.sh"

use_mpi "$MPICC" "$MPIRUN"
bin=$top_builddir/tests/mpi
cp "$bin/conformance" "$work/"
conform 40 1 4
build library "$src/test_library.c"
run 3 "$work/library" capstan:/ "$work/local" barrier
build mistakes "$src/test_mistakes.c"
run 2 "$work/mistakes" capstan:/
conform_beside_tools 3
for program in basics comms views shared atomic datarep modes large requests; do
    run 2 "$bin/test_$program" capstan:/
done
for engine in ompio ^ompio; do
    OMPI_MCA_io=$engine open_without_library
done
fortran "$(dirname "$MPICC")/mpifort"
run 2 /usr/bin/python3 "$standard/test_mpi4py.py" capstan:/
run 2 /usr/bin/python3 "$standard/test_h5py.py" capstan:/
