#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# concurrent_reads.c with the preload library and on mounts of both modes; and a read that waits
# for a stopped server holds up no other. SEED is the program's.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
program=$top_builddir/tests/posix/concurrent_reads
cluster_up --servers 2 --stripe-size 65536
preloaded "$program" /capstan/file "$work/local" "${SEED:-$$}" || fail "the preload library"

# overtakes FILE RUN...: of 40 threads, the half whose stripe is on a running server ends first
overtakes() {
    file=$1
    shift
    "$@" python3 - "$file" "$(server_pid s1)" <<'END' || fail "$file: reads wait for others"
import concurrent.futures, itertools, os, signal, sys
fd, server = os.open(sys.argv[1], os.O_RDONLY), int(sys.argv[2])
with concurrent.futures.ThreadPoolExecutor(40) as pool:
    os.kill(server, signal.SIGSTOP)
    try:
        reads = [pool.submit(os.pread, fd, 100, i // 20 * 65536) for i in range(40)]
        list(itertools.islice(concurrent.futures.as_completed(reads, 25), 20))
    finally:
        os.kill(server, signal.SIGCONT)
    assert all(len(read.result()) == 100 for read in reads)
END
}

overtakes /capstan/file preloaded
need_fuse
mount_up "$work/default"
mount_up "$work/cached" --close-to-open
for mnt in "$work/default" "$work/cached"; do
    timeout 120 "$program" "$mnt/file" "$work/local" "${SEED:-$$}" || fail "$mnt"
done
overtakes "$work/default/file" timeout 120
