# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# Long commands that can be interrupted, and one temporary directory that takes
# everything with it. To be sourced by bash.
#
#   jobs_init NAME       make $jobs_tmp, set TMPDIR to it, install the traps
#   jobs_run COMMAND...  run in a process group of its own and wait for it
#   jobs_start COMMAND...  the same beside what follows, until jobs_join; one at a time
#   jobs_at_end COMMAND  have a command run before the directory is removed; the
#                        last one first
#   jobs_strays          print the pids of processes that still use $jobs_tmp
#
# On exit, also by SIGHUP, SIGINT or SIGTERM, the running jobs' groups are ended,
# the at-end commands run, strays are ended and the directory is removed. Only
# processes are ended that descend from this one: those of the job's group, and
# those which inherited a TMPDIR that nobody else has, or one below it. Tests that move
# their TMPDIR into memory are known by $JOBS_OWNER.

jobs_tmp=
jobs_pid=
jobs_beside=
jobs_started=
jobs_end=()

jobs_init() {
    jobs_tmp=$(mktemp -d "${TMPDIR:-/tmp}/$1.XXXXXX")
    chmod 711 "$jobs_tmp" # tests run programs as other users
    export TMPDIR=$jobs_tmp JOBS_OWNER=$jobs_tmp
    trap jobs_fini EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

jobs_at_end() {
    jobs_end+=("$*")
}

jobs_run() {
    local rc=0
    if [ -n "$jobs_started" ]; then # one group, that can be ended
        ("$@")
        return
    fi
    set -m
    ("$@") </dev/null &
    jobs_pid=$!
    set +m
    wait "$jobs_pid" || rc=$?
    jobs_pid=
    return "$rc"
}

jobs_start() {
    set -m
    (jobs_started=1; "$@") </dev/null &
    jobs_beside=$!
    set +m
}

jobs_join() {
    local rc=0
    wait "$jobs_beside" || rc=$?
    jobs_beside=
    return "$rc"
}

# jobs_strays [VARIABLE]: that variable may name $jobs_tmp instead of TMPDIR.
# shellcheck disable=SC2120
jobs_strays() {
    local entry pid
    for entry in /proc/[0-9]*; do
        pid=${entry#/proc/}
        [ "$pid" != $$ ] && [ "$pid" != "$BASHPID" ] || continue
        if grep -qszF -e "TMPDIR=$jobs_tmp" -e "${1:-TMPDIR}=$jobs_tmp" "$entry/environ"; then
            printf '%s\n' "$pid"
        fi
    done 2>/dev/null
}

# jobs_wait_gone SECONDS PID...: until all are gone, or the time is over.
jobs_wait_gone() {
    local left=$(($1 * 10)) pid alive
    shift
    while [ "$left" -gt 0 ]; do
        alive=0
        for pid in "$@"; do
            ! kill -0 "$pid" 2>/dev/null || alive=1
        done
        [ "$alive" = 1 ] || return 0
        left=$((left - 1))
        sleep 0.1
    done
    return 1
}

jobs_fini() {
    local i pid strays
    trap '' HUP INT TERM
    set +e
    for pid in $jobs_pid $jobs_beside; do
        kill -TERM -- "-$pid" 2>/dev/null
        jobs_wait_gone 10 "$pid" || kill -KILL -- "-$pid" 2>/dev/null
        wait "$pid" 2>/dev/null
    done
    for ((i = ${#jobs_end[@]} - 1; i >= 0; i--)); do
        eval "${jobs_end[i]}"
    done
    mapfile -t strays < <(jobs_strays JOBS_OWNER)
    if [ "${#strays[@]}" -gt 0 ]; then
        kill -TERM "${strays[@]}" 2>/dev/null
        jobs_wait_gone 5 "${strays[@]}" || kill -KILL "${strays[@]}" 2>/dev/null
    fi
    rm -rf --one-file-system "$jobs_tmp"
}
