# SPDX-License-Identifier: BSD-3-Clause
# The programs of doc/examples, by the commands at their heads. rows.c runs in
# test_manual_users.sh, and train.py in test_manual_torch.sh.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"
# shellcheck source=tests/doc/manual.sh
. "$top_srcdir/tests/doc/manual.sh"

stand_in mpicc "${MPICC:-mpicc}" -Wall -Wextra -Werror
follow doc/examples.md
grep -qx "100000 lines in 2 shards" said || fail "the page promises other output"
cluster_up

seq 1000000 >long # more than one buffer of cat.c
capstan put long /dataset/shard-0 || fail "put"
follow_head shards.c
grep -x "1050000 lines in 2 shards" said || fail "shards.c has miscounted"
mpi 1 ./shards /dataset/shard-0 2>said && fail "shards.c reads a path without the prefix"
grep "MPI_File_open: /dataset/shard-0: " said || fail "shards.c names no cause"

follow_head columns.c 2>report
grep -x "2 columns, 0 wrong values" said || fail "columns.c: $(cat report)"
cat said report | grep 'two.phase' || fail "no two-phase read: $(cat report)"

sed "s|^libdir=.*|libdir=$top_builddir/src/client/.libs|; s|^includedir=.*|includedir=$top_srcdir/include|" \
    "$top_builddir/src/build/install/capstan.pc" >capstan.pc
export PKG_CONFIG_PATH="$work"
follow_head cat.c
cmp said long || fail "cat.c prints other bytes"
./cat /none 2>said && fail "cat.c reads a missing file"
grep '/none.*No such file' said || fail "cat.c names no cause"

stand_in mpirun "${MPIRUN:-mpirun}" --oversubscribe -n 3
timeout 300 sh job.sh </dev/null || fail "job.sh"
python3 -c 'import array, sys; array.array("d", range(300000)).tofile(sys.stdout.buffer)' |
    cmp - results/matrix || fail "job.sh has other results"
capstan stat /matrix || fail "job.sh has purged the user's other cluster"
