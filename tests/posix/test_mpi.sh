#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# One name for both worlds: ranks open paths on a mount, and below the preload
# prefix, and our component takes them past the mount, straight to the servers.
# PnetCDF creates, closes, opens again and reads, unmodified, with four ranks.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
program=$top_builddir/tests/posix/pnetcdf
[ -x "$program" ] || skip "built without PnetCDF"
cluster_up --servers 2
OMPI_MCA_io_capstan_verbose=1
export OMPI_MCA_io_capstan_verbose

# served NAME FILE: the component took it, and the bytes went to the servers.
served() {
    grep -q "$1: served by capstan" "$work/out" ||
        fail "not served by the component: $(cat "$work/out")"
    size=$("$capstan" stat --json "/$2" | sed -n 's/.*"size": \([0-9]*\).*/\1/p')
    [ "$size" -ge 4194304 ] || fail "/$2 has $size bytes"
}

has_mode() {
    [ "$(stat -c %a "$2")" = "$1" ] || fail "$2 has mode $(stat -c %a "$2"), not $1"
}

# links TOP RUN...: MPI-IO finds by links in TOP what open(2) finds, which RUN
# asks. The cluster has a directory of its own with the name of the local one.
links() {
    top=$1
    shift
    rm -rf "$work/local"
    mkdir "$work/local"
    echo local >"$work/local/x"
    "$@" sh -ec '
        mkdir -p "$0/links" "$0$1/local"
        echo mine >"$0/links/x"
        echo other >"$0$1/local/x"
        cd "$0/links"
        ln -s "$1/local" out
        ln -s "$0/links/x" absolute
        ln -s ../links/x relative
        ln -s "$1/local/new" to-new
        ln -s "$0/links/new" to-new-here
        ln -s "$0/links/x" "$1/local/in"
        ln -s "$0/links/x" "$1/local/in-too"' "$top" "$work" || fail "links in $top"
    here=$top/links
    mpi 1 "$@" "$top_builddir/tests/posix/mpi_file" \
        read "$here/out/x" "local
" read "$here/absolute" "mine
" read "$here/relative" "mine
" read "$work/local/in" "mine
" write "$here/to-new" one write "$here/to-new-here" two write "$here/out/newer" three \
        delete "$here/absolute" delete "$here/relative" delete "$here/out/x" \
        delete "$work/local/in" drop "$work/local/in-too" >"$work/out" 2>&1 ||
        fail "links in $top: $(cat "$work/out")"
    [ "$(cat "$work/local/new" "$work/local/newer")" = onethree ] ||
        fail "made elsewhere than links in $top lead"
    "$@" sh -ec 'cd "$0/links"; ls; cat x new; ls "$0$1/local"' "$top" "$work" >"$work/out"
    [ "$(tr "\n" " " <"$work/out")" = "new out to-new to-new-here x mine twox " ] ||
        fail "left by links in $top: $(cat "$work/out")"
    [ "$(ls "$work/local" | tr "\n" " ")" = "new newer " ] ||
        fail "left beside $top: $(ls "$work/local")"
    "$@" rm -r "$here"
}

umask 022
if [ -w /dev/fuse ]; then
    mount_up "$work/m"
    mkdir "$work/m/d"
    before=$(counter bytes_received)
    unset CAPSTAN_CLUSTER CAPSTAN_ROOT # the mount names its cluster
    mpi 4 "$program" "$work/m/d/one.nc" >"$work/out" 2>&1 ||
        fail "on a mount: $(cat "$work/out")"
    eval "$exports"
    served "$work/m/d/one.nc" d/one.nc
    has_mode 644 "$work/m/d/one.nc"
    received=$(($(counter bytes_received) - before))
    [ "$received" -ge 4194304 ] || fail "servers received $received bytes"
    [ "$(head -c 3 "$work/m/d/one.nc")" = CDF ] || fail "POSIX sees no NetCDF"
    # a relative name, from a working directory on the mount
    (cd "$work/m/d" && umask 007 && mpi 2 "$program" two.nc) >"$work/out" 2>&1 ||
        fail "a relative name: $(cat "$work/out")"
    served two.nc d/two.nc
    has_mode 660 "$work/m/d/two.nc"
    # all local files are ours: a mount is none of them
    (export OMPI_MCA_io_capstan_posix_prefix='*' &&
        mpi 2 "$program" "$work/m/d/all.nc") >"$work/out" 2>&1 ||
        fail "beside local files: $(cat "$work/out")"
    served "$work/m/d/all.nc" d/all.nc
    # what is not on the mount stays with the others
    mpi 2 "$program" "$work/local.nc" >"$work/out" 2>&1 ||
        fail "a local file: $(cat "$work/out")"
    ! grep -q "served by" "$work/out" || fail "a local file was taken"
    echo "ok: pnetcdf on a mount"
    links "$work/m" env
    echo "ok: links on a mount"
    mount_up "$work/cached" --close-to-open
    mpi 2 "$top_builddir/tests/posix/mpi_file" write "$work/cached/f" one \
        watch "$work/cached/f" two >"$work/out" 2>&1 || fail "a cache: $(cat "$work/out")"
    # The POSIX driver, by relative names, on mounts that cache as NFS does.
    mount_up "$work/cached2" --close-to-open
    (cd "$work" && mpi 2 -x OMPI_MCA_io_capstan_posix_prefix="$work/cached" /usr/bin/python3 -c '
from mpi4py import MPI
world = MPI.COMM_WORLD
file = MPI.File.Open(world, ["cached/f", "./cached2/f"][world.rank], MPI.MODE_RDWR)
assert file.info["capstan_driver"] == "posix"
for text in b"abc", b"def", b"longer":
    if world.rank == 0:
        file.Write_at(0, text)
    file.Sync(), world.Barrier(), file.Sync()
    seen = bytearray(len(text))
    file.Read_at(0, seen)
    assert world.allgather(seen) == [text, text], seen
file.Close()') >"$work/out" 2>&1 || fail "sync, barrier and sync: $(cat "$work/out")"
    mount_up "$work/ro" -o ro
    for job in "write $work/ro/f x" "write $work/ro/new x" "delete $work/ro/f"; do
        # shellcheck disable=SC2086 # a list of words
        ! mpi 1 "$top_builddir/tests/posix/mpi_file" $job >"$work/out" 2>&1 &&
            grep -qi "read.only" "$work/out" || fail "$job: $(cat "$work/out")"
    done
else
    echo "left out: a mount, without /dev/fuse"
fi
mpi 4 env LD_PRELOAD="$preload" "$program" /capstan/three.nc >"$work/out" 2>&1 ||
    fail "with the preload library: $(cat "$work/out")"
served /capstan/three.nc three.nc
echo "ok: pnetcdf with the preload library"
links /capstan env LD_PRELOAD="$preload"
echo "ok: links with the preload library"
