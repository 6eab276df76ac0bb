#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# concurrent_reads.c with the preload library and on mounts of both modes; and a read that waits
# for a stopped server holds up no other. A read sees every write of another mount. SEED is the program's.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need python3
program=$top_builddir/tests/posix/concurrent_reads
cluster_up --servers 2 --stripe-size 65536
preloaded "$program" /capstan/file "$work/local" "${SEED:-${CAPSTAN_SEED:-$$}}" || fail "the preload library"

# overtakes FILE BYTES STRIPE RUN...: of 40 threads, the half whose stripe is on a running server
# ends first. FLAG names a flag of open(2).
overtakes() {
    file=$1 bytes=$2 stripe=$3
    shift 3
    "$@" python3 - "$file" "$(server_pid "${server:-s1}")" "$bytes" "$stripe" <<'END' || fail "$file: reads wait for others"
import concurrent.futures, itertools, os, signal, sys
flag = getattr(os, os.environ.get("FLAG", "O_RDONLY"))
fd, (server, size, stripe) = os.open(sys.argv[1], flag), map(int, sys.argv[2:])
with concurrent.futures.ThreadPoolExecutor(40) as pool:
    os.kill(server, signal.SIGSTOP)
    try:
        reads = [pool.submit(os.pread, fd, size, i // 20 * stripe) for i in range(40)]
        list(itertools.islice(concurrent.futures.as_completed(reads, 25), 20))
    finally:
        os.kill(server, signal.SIGCONT)
    assert all(len(read.result()) == size for read in reads)
END
}

overtakes /capstan/file 100 65536 preloaded
need_fuse
mount_up "$work/default"
mount_up "$work/cached" --close-to-open
for mnt in "$work/default" "$work/cached"; do
    timeout 120 "$program" "$mnt/file" "$work/local" "${SEED:-${CAPSTAN_SEED:-$$}}" || fail "$mnt"
done

# A file's time is the latest of its stripes', which a write to another stripe may leave as it is.
head -c 2M /dev/urandom >"$work/large"
"$capstan" put --stripe-size 1048576 "$work/large" /changed
mount_up "$work/pages" --pages # which changes nothing
python3 - "$work/pages/changed" "$work/default/changed" <<'END' || fail "a read misses a write"
import os, sys
ours, theirs = (os.open(path, os.O_RDWR) for path in sys.argv[1:])
for turn in range(1500):
    at, new = turn % 2 << 20, turn.to_bytes(8, "little")
    os.pwrite(ours if turn % 5 == 0 else theirs, b"earlier!", at ^ 1 << 20)
    os.pread(ours, 8, at)
    if turn % 7 == 0:
        assert os.fstat(ours).st_mtime_ns == os.fstat(theirs).st_mtime_ns
    os.pwrite(theirs, new, at)
    assert os.pread(ours, 8, at) == new, turn
    if turn % 500 == 0:
        os.ftruncate(ours, 0)
        os.pwrite(theirs, b"x", 2 << 20)
END

# Large reads are served by the mount's own threads, of which there are usually fewer than 20.
"$capstan" put --stripe-size 1048576 "$work/large" /large
sleep 2.2 # until the files are granted, and so cached
for flag in O_RDONLY O_DIRECT; do
    overtakes "$work/default/file" 100 65536 env FLAG=$flag timeout 120
    for server in s1 s2; do # one of them has the first stripe
        overtakes "$work/default/large" 200000 1048576 env FLAG=$flag timeout 120
    done
done

# Beside a stopped server, cached pages are not trusted, and the file's end is not guessed.
python3 - "$work/default/large" "$work/pages/large" "$(server_pid s1)" <<'END' || fail "stale beside a stopped server"
import concurrent.futures, os, signal, sys
readers = {at: os.open(sys.argv[1], os.O_RDONLY) for at in (9000, 9000 + 2**20, 2**21)}
seeker = os.open(sys.argv[1], os.O_RDONLY)
with open(sys.argv[2], "r+b") as other:
    os.read(seeker, 2**21)
    for at, fd in readers.items():
        os.lseek(fd, at, os.SEEK_SET)
        os.pwrite(other.fileno(), b"changed", at)
with concurrent.futures.ThreadPoolExecutor(4) as pool:
    os.kill(int(sys.argv[3]), signal.SIGSTOP)
    try:
        end = pool.submit(os.lseek, seeker, 0, os.SEEK_END)
        reads = [pool.submit(os.read, fd, 7) for fd in readers.values()]
        next(concurrent.futures.as_completed(reads, 25))
        concurrent.futures.wait(reads, 0.3)
    finally:
        os.kill(int(sys.argv[3]), signal.SIGCONT)
    assert [read.result() for read in reads] == [b"changed"] * 3 and end.result() == 2**21 + 7
END
