#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The system calls of a read among 64, over TCP, with a server of two targets.
#
# strace counts those that send, receive or read a file. Calls that wait or poll
# are left out: their number depends on the machine's load. Alone, a read costs the
# client two and the server three.
#
# Also: reads that a program has started are answered while it computes.
# shellcheck disable=SC2154
. "$top_srcdir/tests/mpi/lib.sh"

capstan=$top_builddir/src/tools/capstan
program=$top_builddir/tests/costs/among_64
calls=sendmsg,recvmsg,preadv2,io_uring_enter
rounds=50

# at_most WHO LIMIT: of the calls in $work/WHO, for each read.
at_most() {
    awk -v who="$1" -v limit="$2" -v reads=$((64 * rounds)) '
        $NF == "total" { each = $4 / reads }
        END { printf "%s: %.2f system calls a read; at most %s\n", who, each, limit
              exit !(each > 0 && each <= limit) }' "$work/$1" ||
        fail "$(cat "$work/$1")"
}

trap '"$capstan" down --root "$work/root" >/dev/null 2>&1; rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' HUP INT TERM
export CAPSTAN_NO_SHORTCUT=1
HOME=$work timeout 60 "$capstan" up --root "$work/root" --servers 1 --targets 2 \
    >"$work/up.log" 2>&1 || fail "up: $(cat "$work/up.log")"
eval "$("$capstan" env --root "$work/root")"
mpi 1 "$program" fill || fail "writes"
mpi 1 "$program" compute || fail "reads beside a program that computes"

command -v strace >/dev/null || skip "no strace"
strace -o /dev/null true || skip "strace cannot count system calls here"
export ASAN_OPTIONS="${ASAN_OPTIONS:-}:detect_leaks=0" # that needs ptrace itself

strace -f -c -e trace=$calls -o "$work/library" "$program" library $rounds ||
    fail "reads by libcapstan"
at_most library 0.2
mpi 1 strace -f -c -e trace=$calls -o "$work/mpi" "$program" mpi $rounds ||
    fail "reads by MPI"
at_most mpi 0.5

# On tmpfs each read is a call of its own; elsewhere io_uring takes many at once.
: >"$work/attach"
strace -f -c -e trace=$calls -o "$work/server" -p "$(cat "$work/root/s1.pid")" \
    2>"$work/attach" &
tracer=$!
until grep -q . "$work/attach"; do sleep 0.1; done
grep -q attached "$work/attach" || skip "strace cannot attach: $(cat "$work/attach")"
"$program" library $rounds || fail "reads from a server under strace"
kill $tracer
wait $tracer
at_most server 1.3
