# SPDX-License-Identifier: BSD-3-Clause
# A Python program of which one rank fails ends, with the traceback and its status,
# started by plain python3; one that catches what it raised, or that a person is
# at, goes on.
. "$top_srcdir/tests/mpi/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
make_tree
"$capstan" pack --shards 3 "$work/tree" "$work/data" || die "pack"

# ends RANKS HOW STATUS TEXT: whatever ends it must not be a signal or a time-out. Each
# rank writes to a file of its own: mpirun would mix their words with its own.
ends() {
    rm -f "$work"/rank.*
    timeout -k 5 120 "$MPIRUN" --oversubscribe -n "$1" \
        sh -c 'exec "$@" >"$0.$$" 2>&1' "$work/rank" "$python" ${runner:+-m "$runner"} \
        "$top_srcdir/tests/python/test_end.py" "$work/data" "$2" \
        >"$work/mpirun" 2>&1 </dev/null
    rc=$?
    awk 1 "$work"/rank.* "$work/mpirun" >"$work/out"
    { [ -z "$4" ] || grep -q "$4" "$work/out"; } && [ $rc -eq "$3" ] &&
        ! grep -Eiq "segmentation|after MPI_FINALIZE" "$work/out" ||
        { cat "$work/out" >&2; die "$1 ranks, $2: status $rc, not $3"; }
}

ends 2 before 1 "KeyError: 'before the first batch'"
ends 2 middle 1 "KeyError: 'in the middle'"
ends 2 after 1 "KeyError: 'after the last batch'"
ends 2 hook 1 "hooked: 'in the middle'"
ends 2 thread 1 "KeyError: 'beside a thread that waits'"
ends 2 interrupt 130 "^KeyboardInterrupt"
ends 3 exit 3 ""
ends 2 quit 1 "a reason"
ends 2 caught 0 "went on to the end"
! grep -q SystemExit "$work/out" || die "a thread that ends is an error"
ends 1 middle 1 "KeyError: 'in the middle'"
ends 1 exit 3 ""
(runner=mpi4py ends 2 raise 3 "") || exit 1
echo "ok: programs end"

(
    cd "$work" || exit 99
    imports=$top_srcdir/tests/python/test_import.py
    "$python" "$imports" os.access os.listdir os.lstat os.mkdir os.open os.scandir os.stat \
        io.open builtins.open || die "a lone process"
    LD_PRELOAD=$top_builddir/src/posix/.libs/libcapstan_posix.so "$python" "$imports" ||
        die "under the preload library"
    mpi 1 env CAPSTAN_PYTHON_HOOKS=exit "$python" "$imports" sys.exit || die "one hook"
    CAPSTAN_PYTHON_HOOKS=off "$python" -c 'import capstan' 2>&1 |
        grep -q "HOOKS=off: give all, none" || die "a wrong switch"
    export CAPSTAN_PYTHON_HOOKS=none
    mpi 1 "$python" "$imports" || die "no hook"
    ends 2 middle 1 "KeyError: 'in the middle'"
) || exit 1
echo "ok: the switch of the hooks"

echo 'print("still", "here")' |
    "$python" -i "$top_srcdir/tests/python/test_end.py" "$work/data" middle \
        >"$work/out" 2>&1
grep -q "still here" "$work/out" ||
    { cat "$work/out" >&2; die "an exception ended an interactive session"; }
