# SPDX-License-Identifier: BSD-3-Clause
# MPI jobs of two users on a cluster that knows them: the first writes and reads its
# file together, the second is told why it may not.
. "$top_srcdir/tests/auth/users.sh"

for python in ${CAPSTAN_TEST_PYTHON:-python3 /usr/bin/python3} none; do
    "$python" -c "import mpi4py" 2>/dev/null && break
done
[ "$python" = none ] && skip "no mpi4py (Debian: python3-mpi4py)"

munge_up --servers 2 --stripe-size 65536
{ "$capstan" mkdir /one && "$capstan" chown $one:$one /one &&
    "$capstan" chmod 700 /one; } || fail "directory for a user"

cat >"$work/job.py" <<'END'
import sys
from mpi4py import MPI

comm = MPI.COMM_WORLD
size = 1 << 20
mine = bytes([65 + comm.rank]) * size
try:
    file = MPI.File.Open(comm, sys.argv[1], MPI.MODE_CREATE | MPI.MODE_RDWR)
except MPI.Exception as error:
    # In one write, or the ranks' words would mix.
    sys.stderr.write(f"ERR_ACCESS is {error.Get_error_class() == MPI.ERR_ACCESS}: {error}\n")
    sys.exit(3)
file.Write_at_all(comm.rank * size, mine)
file.Sync()
comm.Barrier()
got = bytearray(size)
other = (comm.rank + 1) % comm.size
file.Read_at_all(other * size, got)
assert got == bytes([65 + other]) * size
file.Write_shared(b"x")
assert file.Get_size() == comm.size * size
file.Close()
END

# job USER: without a home, and with files of its own
job() {
    mkdir -p "$work/$1" && chown "$1" "$work/$1"
    as_user "$1" env HOME="$work/$1" TMPDIR="$work/$1" "$MPIRUN" --oversubscribe \
        -n 2 "$python" "$work/job.py" capstan:/one/shared </dev/null
}

job $one >"$work/out" 2>&1 || fail "by its owner: $(cat "$work/out")"
"$capstan" find --json /one >"$work/before"
refused "Permission denied" job $two
grep -q "ERR_ACCESS is True" "$work/said" || fail "another error class: $(cat "$work/said")"
"$capstan" find --json /one | diff "$work/before" - || fail "changed by another user"
