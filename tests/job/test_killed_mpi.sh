# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Ranks are killed while they overwrite a checkpoint by MPI-IO or parallel HDF5. The repository
# keeps the old one until a later save is whole.
. "$top_srcdir/tests/cluster/lib.sh"

python=/usr/bin/python3
$python -c 'import importlib.util as u; assert u.find_spec("mpi4py") and u.find_spec("h5py")' ||
    skip "no mpi4py or h5py"
cd "$work" || exit 99
unset SLURM_JOB_ID
end_all() {
    for left in "$work"/scratch/*; do "$capstan" down --root "$left" || :; done
    end
}
trap end_all EXIT

cat >save.py <<'END'
import os, signal, sys
from mpi4py import MPI
way, size, end = sys.argv[1], int(sys.argv[2]), sys.argv[3]
world, path = MPI.COMM_WORLD, "capstan:/run/ck"
if way == "hdf5":
    import h5py
    file = h5py.File(path, "w", driver="mpio", comm=world)
    file.create_dataset("a", (2, size), "u1")[world.rank] = 1
    close = file.close
else:
    file = MPI.File.Open(world, path, MPI.MODE_RDWR | MPI.MODE_CREATE)
    file.Get_size()
    if way == "mpi":
        file.Set_size(0)
    file.Write_at_all(world.rank * size, b"x" * size)
    file.Sync()
    close = file.Close
if end == "killed":
    os.kill(os.getpid(), signal.SIGKILL)
close()
END
cat >saves <<END
for save; do
    "$MPIRUN" --oversubscribe -n 2 $python save.py \$save
done
END

# runs STATUS WORDS SAVE...: one job with these saves, each a "WAY SIZE END"
runs() {
    status=$1 words=$2
    shift 2
    gives "$status" "$words" run --scratch scratch --out out=/run -- sh saves "$@"
}
# keeps_old STATUS SAVE...
keeps_old() {
    last_status=$1
    shift
    cp out/ck old
    runs "$last_status" "has not closed it" "$@"
    cmp old out/ck || fail "'$*' has replaced the checkpoint"
}
has_rows() {
    $python -c "import h5py; a = h5py.File('out/ck')['a'][:]; assert a.all() and a.shape == (2, $1)" ||
        fail "the repository lacks the last save"
}

runs 0 "" "hdf5 200000 closed"
keeps_old 137 "hdf5 50000 killed"
keeps_old 137 "mpi 50000 killed"
keeps_old 75 "mpi 0 killed" "look 0 closed"
echo "ok: killed saves"

runs 0 "" "hdf5 1000 closed"
has_rows 1000
runs 0 "" "mpi 50000 killed" "hdf5 2000 closed"
has_rows 2000
runs 0 "" "mpi 0 killed" "hdf5 3000 closed"
has_rows 3000
echo "ok: whole saves, also after a killed one"
