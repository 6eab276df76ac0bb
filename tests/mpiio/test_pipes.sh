# SPDX-License-Identifier: BSD-3-Clause
# MPI_MODE_SEQUENTIAL through named pipes and standard streams: what the ranks of
# test_pipes.c write arrives whole, in the order of ranks where they asked for it;
# what they read comes once; nobody waits for ever.
. "$top_srcdir/tests/mpi/lib.sh"

export OMPI_MCA_io_capstan_posix_prefix='*'
program=$top_builddir/tests/mpiio/test_pipes
mkfifo "$work/pipe"

# check RANKS FILE [ordered]: is each record there, once and whole?
check() {
    python3 - "$@" <<'END' || exit 1
import sys

ranks, path, is_ordered = int(sys.argv[1]), sys.argv[2], len(sys.argv) > 3
seen = []
with open(path, "rb") as file:
    for line in file:
        if line == b"before\n":
            assert not seen
            continue
        rank, number, letters = line.split()
        rank, number = int(rank), int(number)
        length = 300000 if number % 4 == 0 else 16 + 100 * number
        assert len(line) == length, (rank, number, len(line))
        assert set(letters) == {ord("a") + rank}, (rank, number)
        seen.append((number, rank))
left_out = {(i, 1) for i in range(0, 12, 3)} if is_ordered else set()
wanted = [(i, r) for i in range(12) for r in range(ranks) if (i, r) not in left_out]
assert sorted(seen) == wanted, seen
assert not is_ordered or seen == wanted, seen
END
}

# from_pipe RANKS PART: what comes out of the pipe is in $work/out.
from_pipe() {
    cat "$work/pipe" >"$work/out" &
    mpi "$1" "$program" "$2" "$work/pipe" || exit 1
    wait $!
}

for n in ${CAPSTAN_TEST_RANKS:-3}; do
    for part in shared nonblocking; do
        from_pipe "$n" $part
        check "$n" "$work/out"
    done
    from_pipe "$n" ordered
    check "$n" "$work/out" ordered
    mpi "$n" "$program" ordered /dev/stdout >"$work/out" || exit 1
    check "$n" "$work/out" ordered
    seq -f %07g 0 4999 >"$work/pipe" &
    mpi "$n" "$program" read "$work/pipe" || exit 1
    head -c 100 "$work/pipe" >/dev/null &
    mpi "$n" "$program" left "$work/pipe" || exit 1
    mpi "$n" "$program" refused "$work/pipe" || exit 1
    from_pipe "$n" holes
done

# Without mpirun between, standard output is what the shell opened: its end stays.
echo before >"$work/log"
timeout 60 "$program" shared /dev/stdout >>"$work/log" </dev/null || exit 1
check 1 "$work/log"
grep -qx before "$work/log"
