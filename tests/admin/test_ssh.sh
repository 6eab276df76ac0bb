# SPDX-License-Identifier: BSD-3-Clause
# `capstan up --hosts' by ssh as it comes, to sshd of the test's own on test hosts, as a
# user who is not root. For tests/run --full.
. "$top_srcdir/tests/cluster/lib.sh"

[ "$(id -u)" = 0 ] || skip "network namespaces need root"
PATH=$PATH:/usr/sbin:/sbin
for program in ip sshd ssh ssh-keygen setpriv; do
    command -v $program >/dev/null || skip "no $program"
done
chmod 711 "$work"
export HOSTS_STATE="${TMPDIR:-/tmp}/capstan-ssh-$$"
hosts=$(realpath "$top_srcdir/tests/lib/hosts")
home=$HOSTS_STATE/home
sshd=$(command -v sshd)
has_run=$(ls -d /run/sshd 2>/dev/null)

end_all() {
    "$hosts" down
    [ -n "$has_run" ] || rmdir /run/sshd 2>/dev/null
    end
}
trap end_all EXIT
rc=0
"$hosts" up 3 || rc=$?
[ $rc -ne 77 ] || skip "no network namespaces here"
[ $rc -eq 0 ] || fail "no hosts"

# as_user STATUS WORDS COMMAND...: on h1
as_user() {
    wanted=$1
    words=$2
    shift 2
    rc=0
    timeout 120 "$hosts" run h1 setpriv --reuid user --regid user --clear-groups \
        env HOME="$home" USER=user "$@" >"$work/said" 2>&1 </dev/null || rc=$?
    [ $rc -eq "$wanted" ] || fail "$* ended with $rc: $(cat "$work/said")"
    [ -z "$words" ] || grep -qF -- "$words" "$work/said" ||
        fail "$* did not say '$words': $(cat "$work/said")"
}

mkdir -p /run/sshd "$home/.ssh"
ssh-keygen -q -t ed25519 -N "" -f "$HOSTS_STATE/host_key"
ssh-keygen -q -t ed25519 -N "" -f "$home/.ssh/id_ed25519"
cp "$home/.ssh/id_ed25519.pub" "$home/.ssh/authorized_keys"
for host in h1 h2; do # h3 is a stranger
    echo "$host $(cat "$HOSTS_STATE/host_key.pub")" >>"$home/.ssh/known_hosts"
done
chown -R 51001:51001 "$home"
chmod 700 "$home/.ssh"
cat >"$HOSTS_STATE/sshd_config" <<END
HostKey $HOSTS_STATE/host_key
PidFile none
UsePAM no
StrictModes no
PasswordAuthentication no
END
for host in h1 h2 h3; do
    "$hosts" run $host "$sshd" -f "$HOSTS_STATE/sshd_config" || fail "no sshd on $host"
done
as_user 0 "" ssh -o BatchMode=yes h2 test -x "$capstan"

root="$HOSTS_STATE/disk/a 'b' \"c\" \$d"
as_user 1 "h3: Host key verification failed" "$capstan" up --hosts h1,h2,h3 --root "$root"
grep -qF "h3: not reached: \`ssh " "$work/said" || fail "no remedy: $(cat "$work/said")"
as_user 0 "2 servers, 12 targets, up on 2 hosts" "$capstan" up --hosts h1,h2 --root "$root"
as_user 0 "" "$capstan" mkdir /made
as_user 0 "made" ssh -o BatchMode=yes h2 "$capstan" ls
as_user 0 "2 servers stopped" "$capstan" down --root "$root" --purge
# The process that sshd had for a session may end after it.
for attempt in $(seq 100); do
    left=$(ps -u 51001 -o stat=,args= | grep -v "^Z") || break
    sleep 0.1
done
[ -z "$left" ] || fail "left behind ($attempt looks): $left"
as_user 0 "" ls -A "$HOSTS_STATE/disk"
[ ! -s "$work/said" ] || fail "left behind: $(cat "$work/said")"
