# SPDX-License-Identifier: BSD-3-Clause
# The first examples of the manual's pages, as they stand there.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"
# shellcheck source=tests/doc/manual.sh
. "$top_srcdir/tests/doc/manual.sh"

make_pictures 20 || fail "no pictures"
cat >train <<'END'
#!/bin/sh -e
[ "${OMPI_COMM_WORLD_RANK:-$PMI_RANK}" = 0 ] || exit 0
ls "$1" >"$2/classes"
END
chmod +x train
# The site's directories lie in this one, and mpirun starts the ranks.
stand_in srun "${MPIRUN:-mpirun}" --oversubscribe -n 2
if [ -w /dev/fuse ]; then
    example doc/jobs.md | sed 's,/lustre/,,g; s,/nvme,nvme,' >job
    timeout 300 sh job </dev/null || fail "the example of doc/jobs.md"
    grep -q class9 run7/classes || fail "the job has no results"
    rmdir nvme || fail "the job has left its cluster"
fi

cluster_up
follow doc/operations.md
grep -qi "all is well" said || fail "the cluster is not well"

follow doc/mpi-io.md
grep -qx '2 columns, 0 wrong values' said || fail "the ranks have not read their columns"

lacks=
if [ -w /dev/fuse ]; then
    trap '"$capstan" umount "$work/mnt" 2>/dev/null; end' EXIT
    follow doc/mounts.md
    [ "$("$capstan" get /greeting -)" = hello ] || fail "the mount has not written the file"
else
    lacks="no /dev/fuse"
fi

if find_python numpy && [ -e "$CAPSTAN_LOADER_LIBRARY" ]; then
    stand_in python3 "$python"
    mv images photos
    follow doc/datasets.md
    [ "$(grep -Ec '^class([0-9])/[0-9]{4} \1$' said)" = 20 ] || fail "not every sample was read"
    example doc/datasets.md "Order and resuming" >resume.py
    [ "$("$python" resume.py | wc -l)" = 10 ] || fail "two epochs have other than ten batches"
    "$python" resume.py >said && [ ! -s said ] || fail "a finished run does not stay finished"
else
    lacks=$python_lacks
fi
[ -z "$lacks" ] || skip "$lacks; the other examples are good"
