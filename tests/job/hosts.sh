# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154,SC2034
# Three test hosts for jobs, or $job_hosts. To be sourced by sh. The current directory becomes the shared
# $home of an ordinary user, and $nvme is each host's own.
#
#   as_user COMMAND...   run it on h1, as that user or $job_user
#   open_fuse            give each host a /dev/fuse of its own, which that user may open
#   is_clean             no job has left a root or a state file
. "$top_srcdir/tests/cluster/lib.sh"

[ "$(id -u)" = 0 ] || skip "network namespaces need root"
PATH=${capstan%/*}:$PATH:/usr/sbin:/sbin
unset SLURM_JOB_ID
export HOSTS_STATE="${TMPDIR:-/tmp}/job$$" PYTHONDONTWRITEBYTECODE=1
hosts=$top_srcdir/tests/lib/hosts
home=$HOSTS_STATE/home nvme=$HOSTS_STATE/disk

trap '"$hosts" down; end' EXIT
rc=0
"$hosts" up "${job_hosts:=3}" || rc=$?
[ $rc -ne 77 ] || skip "no network namespaces here"
[ $rc -eq 0 ] || fail "no hosts"
cd "$home" || exit 99

as_user() {
    "$hosts" run h1 setpriv --reuid "${job_user:=user}" --regid "$job_user" --clear-groups \
        env HOME="$home" USER="$job_user" "$@"
}

open_fuse() {
    (: <>/dev/fuse) 2>/dev/null && [ -u "$(command -v fusermount3)" ] || skip "no FUSE"
    for host in $(seq -f h%g "$job_hosts"); do
        "$hosts" run "$host" sh -ec 'mknod -m 666 /dev/shm/fuse c 10 229
            mount --bind /dev/shm/fuse /dev/fuse' || skip "no device files here"
    done
}

is_clean() {
    [ -z "$(find "$HOSTS_STATE"/h?.disk "$home/.capstan" -mindepth 1 | tee -a /dev/stderr)" ]
}
