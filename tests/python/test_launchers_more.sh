# SPDX-License-Identifier: BSD-3-Clause
# README's lines by torchrun, by conda's mpirun and alone; and mpi4py of MPICH, under its
# own launcher and under Open MPI's. For tests/run --full.
. "$top_srcdir/tests/lib/conda.sh"
conda_env mpich || { echo "skipped: $conda_lacks"; exit 77; }
mpich=$conda_prefix/bin
. "$top_srcdir/tests/python/torch2.sh"

example README Programs 2 >lines.py
test=$top_srcdir/tests/python/test_launchers.py
quiet "alone" "$python" "$test" lines.py 1
quiet "torchrun" "$conda_prefix/bin/torchrun" --master-addr 127.0.0.1 --nproc-per-node 3 \
    "$test" lines.py 3
quiet "conda's mpirun" "$conda_prefix/bin/mpirun" --oversubscribe --bind-to none -n 2 \
    "$python" "$test" lines.py 2

cat >numbers_of.py <<'END'
import os, sys
import capstan

options = {}
if sys.argv[2] == "comm":
    from mpi4py import MPI
    options = {"comm": MPI.COMM_WORLD.Dup(), "info": MPI.Info.Create()}
with capstan.Dataset("capstan:/images", batch_size=4, **options) as data:
    with open(f"{sys.argv[1]}.{os.getpid()}", "w") as file:
        file.writelines(f"{sample.number}\n" for batch in data for sample in batch)
with open("/proc/self/maps") as maps:
    assert "libmpi.so.40" not in maps.read()
END
quiet "MPICH" "$mpich/mpiexec" -n 2 "$mpich/python" numbers_of.py world none
quiet "MPICH, comm=" "$mpich/mpiexec" -n 3 "$mpich/python" numbers_of.py given comm
quiet "MPICH under Open MPI's mpirun" "$MPIRUN" --oversubscribe -n 2 "$mpich/python" \
    numbers_of.py foreign none
for name in world given foreign; do
    [ "$(sort -n "$name".*)" = "$(seq 0 95)" ] || fail "$name: not each sample once"
done
