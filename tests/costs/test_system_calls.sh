#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The system calls of one operation on a file under the preload library, over TCP.
#
# Only the calls that Capstan makes by name are counted, and none that waits. Each count
# is divided by the operations and rounded down, which drops what the start and the
# renewals of leases add.
# shellcheck disable=SC2154
. "$top_srcdir/tests/mpi/lib.sh"

capstan=$top_builddir/src/tools/capstan
load=$top_builddir/benchmarks/costs_load
preload=$top_builddir/src/posix/.libs/libcapstan_posix.so
calls=close,dup3,fcntl,getegid,geteuid,getpid,lseek,memfd_create,openat,readlinkat,sendmsg
count=500

# takes OPERATION DIRECTORY CALL=COUNT...
takes() {
    operation=$1
    echo "$1 $count /capstan/$2" | LD_LIBRARY_PATH=$top_builddir/src/client/.libs \
        strace -f -c -e trace=$calls -o "$work/calls" -E LD_PRELOAD="$preload" "$load" ||
        fail "$operation"
    shift 2
    found=$(awk -v count=$count '$NF != "total" && $4 + 0 >= count {
        print $NF "=" int($4 / count) }' "$work/calls" | sort | xargs)
    wanted=$(echo "$*" | xargs -n 1 | sort | xargs)
    [ "$found" = "$wanted" ] || fail "$operation takes $found, not $wanted"
}

[ -x "$load" ] || skip "the benchmarks were not built"
command -v strace >/dev/null || skip "no strace"
strace -o /dev/null true || skip "strace cannot count system calls here"
if ldd "$preload" | grep -q 'lib[at]san'; then
    skip "strace cannot tell a sanitizer's calls from ours"
fi

trap '"$capstan" down --root "$work/root" >/dev/null 2>&1; rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' HUP INT TERM
export CAPSTAN_NO_SHORTCUT=1
HOME=$work timeout 60 "$capstan" up --root "$work/root" --servers 1 --targets 2 \
    >"$work/up.log" 2>&1 || fail "up: $(cat "$work/up.log")"
eval "$("$capstan" env --root "$work/root")"
"$capstan" mkdir /empty /small || fail mkdir

descriptor="fcntl=1 close=1" offset=
if [ "$(uname -m)" != x86_64 ]; then
    descriptor="memfd_create=1 fcntl=1 openat=1 dup3=1 close=2" offset=lseek=2
fi
rights="geteuid=1 getegid=1"
takes create empty sendmsg=1 getpid=2 "$rights" "$descriptor"
takes write small sendmsg=2 getpid=3 geteuid=2 getegid=2 "$offset" "$descriptor"
takes read small sendmsg=1 getpid=3 "$offset" "$rights" "$descriptor"
for each in stat find; do # attributes are fetched ahead
    takes $each empty getpid=1 "$rights"
done
takes unlink empty sendmsg=1 getpid=1 "$rights"
