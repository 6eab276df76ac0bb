# SPDX-License-Identifier: BSD-3-Clause
# Clusters that know their users, and ordinary users to ask them: numbers, for no
# accounts are made. To be sourced by sh in the place of tests/posix/lib.sh, which is
# in it.
#
#   as_user USER COMMAND...            run it as this user, in a group of the same number,
#                                 and by $enter, if that is set
#   refused WORDS COMMAND...      it fails, in 20 s at most, and says WORDS
#   munged_start NAME, munged_stop NAME
#                                 one of the test's own, with a key and a socket NAME.
#                                 Each process asks that of CAPSTAN_MUNGE_SOCKET
#   munge_up ARG...               cluster_up --auth munge, with a munged `munge'
. "$top_srcdir/tests/posix/lib.sh"

# shellcheck disable=SC2034  # for those who source this
one=1001 two=1002
munged_pids=

end_users() {
    for pid in $munged_pids; do
        kill -KILL "${pid#*:}" 2>/dev/null || :
    done
    end_mounts
}
trap end_users EXIT

[ "$(id -u)" = 0 ] || skip "to run programs as several users needs root"
need setpriv
chmod 711 "$work"

as_user() {
    user=$1
    shift
    # shellcheck disable=SC2086  # words
    timeout "${CAPSTAN_TEST_TIMEOUT:-60}" ${enter:-} setpriv --reuid "$user" \
        --regid "$user" --clear-groups "$@"
}
as_user $one test -x "$capstan" ||
    skip "other users have no access to $top_builddir"

refused() {
    words=$1
    shift
    rc=0
    CAPSTAN_TEST_TIMEOUT=20 "$@" >"$work/said" 2>&1 </dev/null || rc=$?
    [ $rc != 0 ] || fail "not refused: $*"
    [ $rc != 124 ] || fail "hangs: $*"
    grep -qF -- "$words" "$work/said" ||
        fail "$*: says, without '$words': $(cat "$work/said")"
}

munged_start() {
    PATH=/usr/sbin:/usr/local/sbin:$PATH
    need munged
    [ -f "$work/$1.key" ] ||
        (umask 077 && head -c 128 /dev/urandom >"$work/$1.key")
    munged --foreground --socket="$work/$1" --key-file="$work/$1.key" \
        --pid-file="$work/$1.pid" --log-file="$work/$1.log" \
        --seed-file="$work/$1.seed" >"$work/$1.out" 2>&1 &
    munged_pids="$munged_pids $1:$!"
    tries=0
    until munge --socket="$work/$1" --no-input >/dev/null 2>&1; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "munged: $(cat "$work/$1.out")"
        sleep 0.05
    done
}

# A signal that comes just before munged waits for a client is not seen: there are two.
munged_stop() {
    left=
    for pid in $munged_pids; do
        if [ "${pid%:*}" = "$1" ]; then
            kill "${pid#*:}"
            sleep 0.1
            kill "${pid#*:}" 2>/dev/null || :
            wait "${pid#*:}" || :
        else
            left="$left $pid"
        fi
    done
    munged_pids=$left
}

munge_up() {
    munged_start munge
    export CAPSTAN_MUNGE_SOCKET="$work/munge"
    cluster_up --auth munge "$@"
}
