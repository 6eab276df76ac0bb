# SPDX-License-Identifier: BSD-3-Clause
# A close that fails (test_close.c): the error handler hears of it, and one line
# on standard error names file and cause, whatever the number of ranks. If the
# program cannot learn of it, the job fails.
. "$top_srcdir/tests/mpi/lib.sh"

preload=$top_builddir/tests/mpi/.libs/fault_preload.so

# run PART: what it prints is in $work/out.
run() {
    mpi 3 env LD_PRELOAD="$preload" "$top_builddir/tests/mpiio/test_close" \
        "$files" "$1" >"$work/out" 2>&1
}

show_logs() {
    cat "$work/out"
}

for part in handled synced; do
    run $part || fail "$part"
    [ "$(grep -c "close.*/full: .*No space left on device" "$work/out")" = 1 ] ||
        fail "$part: not one line"
done

for part in forgotten returned; do
    ! run $part || fail "$part: the job succeeds"
    grep -aq "close.*/full: .*No space left on device" "$work/out" || fail "$part: no cause"
done
! grep -aq "the program goes on" "$work/out" || fail "a close passes for success"

# Another rank may end the job before rank 0 has printed; its abort names the cause too.
! run fatal || fail "fatal: the job goes on"
grep -q "/full: .*No space left on device" "$work/out" || fail "fatal: no cause"
