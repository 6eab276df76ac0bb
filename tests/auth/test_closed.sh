# SPDX-License-Identifier: BSD-3-Clause
# Another user and a cluster of `capstan up`: refused with the reason, by every way
# to the files, and let in by munge. A refusal does not wait for the session's
# deadline, whose text would be another one.
. "$top_srcdir/tests/cluster/lib.sh"

[ "$(id -u)" = 0 ] || skip "other users need root"
as="setpriv --reuid 65534 --regid 65534 --clear-groups"
preload=$top_builddir/src/posix/.libs/libcapstan_posix.so
daemons=

end_all() {
    for daemon in $daemons; do
        kill -KILL "$daemon" 2>/dev/null
    done
    end
}
trap end_all EXIT

# refused WORDS COMMAND...: to the other user
refused() {
    words=$1
    shift
    $as timeout 120 "$@" >"$work/said" 2>&1 </dev/null && fail "$* ended well"
    grep -qF -- "$words" "$work/said" ||
        fail "$* did not say '$words': $(cat "$work/said")"
}

# all_refused WORDS
all_refused() {
    refused "$1" "$capstan" ls /
    refused "$1" "$capstan" put /etc/hostname /new
    refused "$1" "$capstan" status
    ! grep -w down "$work/said" || fail "a refusal is not told apart"
    refused "$1" "$capstan" mount "$work/mnt"
    refused "$1" env LD_PRELOAD="$preload" cat /capstan/file
    refused "$1" env TMPDIR="$work/tmp" "$MPIRUN" --oversubscribe -n 2 \
        "$top_builddir/tests/cluster/read_shared" capstan:/file 5 0
}

# munged_up NAME: one of our own, with a key of its own
munged_up() {
    mkdir "$work/$1"
    head -c 128 /dev/urandom >"$work/$1/key"
    chmod 600 "$work/$1/key"
    (cd "$work/$1" && exec munged --foreground --socket="$PWD/socket" \
        --key-file="$PWD/key" --pid-file="$PWD/pid" --log-file="$PWD/log" \
        --seed-file="$PWD/seed") >"$work/$1/out" 2>&1 &
    daemon=$!
    daemons="$daemons $daemon"
    export CAPSTAN_MUNGE_SOCKET="$work/$1/socket"
    tries=0
    until [ -S "$CAPSTAN_MUNGE_SOCKET" ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] && kill -0 "$daemon" ||
            fail "no munged: $(cat "$work/$1/out")"
        sleep 0.1
    done
}

chmod 755 "$work"
mkdir "$work/mnt" "$work/tmp"
chown 65534 "$work/mnt" "$work/tmp"
cluster_up --servers 2
$as "$capstan" --version >/dev/null || skip "no other user may run this build"
echo data | "$capstan" put - /file || fail put

all_refused "'auth: secret'"
"$capstan" up --auth none || fail "up --auth none"
$as "$capstan" get /file - | grep -q data || fail "closed with --auth none"
echo "ok: secret, none"

PATH=$PATH:/usr/sbin
command -v munged >/dev/null || skip "the rest: no munged (Debian: munge)"
munged_up right
"$capstan" up --auth munge >"$work/said" 2>&1 || fail "$(cat "$work/said")"
$as "$capstan" get /file - | grep -q data || fail "closed with --auth munge"
refused "Permission denied" "$capstan" put /etc/hostname /new
munged_up wrong
all_refused "Invalid credential"
refused "credential -> this host and that server need" "$capstan" check
kill "$daemon"
sleep 0.1 # a signal that comes just before munged waits for a client is not seen
kill "$daemon" 2>/dev/null
wait "$daemon"
all_refused "munge: Failed to access"
echo "ok: munge"
