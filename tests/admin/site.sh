# SPDX-License-Identifier: BSD-3-Clause
# Test hosts as doc/deploy.md installs them, and an administrator who is not root. Each host
# has its own /etc, /run, /srv, /mnt and /var/lib/etcd. sudo and munge are real; scripts stand
# in for systemctl, apt and the editor. To be sourced by sh.
#
#   site_up N                      so many hosts; $servers and $members are those of the roles
#   site_install [LINES]           give all hosts a cluster file with these lines, and start
#   admin HOST STATUS WORDS LINE   the user types the line there; as `on'
#   follow PAGE HEADING N [SED]    the user types that block, each line on the hosts that its
#                                  comment names, or else on all servers
#   soon_on HOST WORDS LINE        at last the line says the words; without words, it succeeds
#   has FILE LOCAL                 h3 reads these bytes
. "$top_srcdir/tests/cluster/hosts.sh"
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"
PATH=$work/bin:$PATH:/usr/sbin:/sbin
need etcd sudo munged setpriv
unset CAPSTAN_CLUSTER CAPSTAN_ROOT
file=/etc/capstan/cluster.yaml
disk=$HOSTS_STATE/disk
net=10.213.8
servers="h1 h2" members=h3 all=
case :$top_srcdir:$top_builddir:$work in
*:/srv/* | *:/mnt/* | *:/run/*) skip "the test would hide a directory that it uses" ;;
esac
mkdir "$work/bin"
chmod 1777 "$work"
cd "$work" || exit 1
setpriv --reuid 51001 --regid 51001 --clear-groups test -x "$capstan" ||
    skip "other users have no access to $top_builddir"

show_logs() {
    tail -n 12 "$HOSTS_STATE"/h*.disk/capstan.log
}

# script NAME: its text comes on standard input
script() {
    { echo '#!/bin/sh'; cat; } >"$work/bin/$1"
    chmod +x "$work/bin/$1"
}
echo "exec '$capstan' \"\$@\"" | script capstan
echo "exec sed -i -f '$work/edit.sed' \"\$1\"" | script nano
cp "$work/bin/nano" "$work/bin/vi"
script apt <<END
[ "\$2" = munge ] || exit 0
mkdir -p /run/munge
exec munged --force --key-file='$work/munge.key' --pid-file=/run/munge/pid \
    --log-file=/run/munge/log --seed-file=/run/munge/seed </dev/null >/dev/null 2>&1
END
script systemctl <<END
for unit; do :; done
at='$disk'/\$unit
runs() { [ -f "\$at.pid" ] && grep -qs '^State:.[^Z]' "/proc/\$(cat "\$at.pid")/status"; }
if [ "\$1" != start ] && runs; then
    kill "\$(cat "\$at.pid")"
    while runs; do sleep 0.05; done
    rm "\$at.pid"
fi
[ "\$1" != stop ] && ! runs || exit 0
: >"\$at.out"
if [ "\$unit" = etcd ]; then
    url=http://\$(cat '$disk/address'):2379
    ETCD_UNSUPPORTED_ARCH=arm64 setsid etcd --bcrypt-cost=4 --data-dir /var/lib/etcd/capstan \
        --heartbeat-interval=10 --election-timeout=100 --listen-client-urls \$url \
        --advertise-client-urls \$url >>"\$at.out" 2>&1 </dev/null &
else
    setsid setpriv --reuid capstan --regid capstan --clear-groups \
        '$top_builddir/src/server/capstan-server' --name "\$(hostname)" \
        >>"\$at.out" 2>>"\$at.log" </dev/null &
fi
echo \$! >"\$at.pid"
[ "\$2" != --no-block ] || exit 0
until grep -q 'ready:\|serving.* client' "\$at.out"; do
    runs || { tail -n 3 "\$at.log"; exit 1; }
    sleep 0.05
done
END

# The files that ip(8) has mounted in /etc would be hidden by the overlay.
boot() {
    # shellcheck disable=SC2016
    "$hosts" run "$1" sh -ec 'cd "$0"
        echo "$1" >address
        mkdir -p etc/capstan etc/sudoers.d etc.work srv mnt/backup lib/etcd
        cp /etc/hosts /etc/passwd /etc/group /etc/nsswitch.conf /etc/resolv.conf etc
        echo capstan:x:51002:51002::/nonexistent:/bin/false >>etc/passwd
        echo capstan:x:51002: >>etc/group
        # In the real home of root, sudo could find the link to another cluster.
        sed -i "s/^user:x:/user:*:/; /^root:/s,:[^:]*\(:[^:]*\)\$,:$0\1," etc/passwd
        grep -q "^root:.*:$0:" etc/passwd
        printf "Defaults secure_path=\"%s\", !use_pty\nuser ALL=(ALL) NOPASSWD: ALL\n" \
            "$PATH" >etc/sudoers.d/user
        mount -t overlay etc -o lowerdir=/etc,upperdir=etc,workdir=etc.work /etc
        mount -t tmpfs run /run
        mount --bind srv /srv
        mount --bind mnt /mnt
        mount --bind lib /var/lib' "$disk" "$net.${1#h}"
}

site_up() {
    hosts_up "$1"
    (umask 077 && head -c 128 /dev/urandom >"$work/munge.key")
    all=$(seq -f h%g "$1")
    for name in $all; do
        boot "$name" || skip "the hosts get no /etc of their own here"
    done
    head -c 3000000 /dev/urandom >"$work/old"
    head -c 3000000 /dev/urandom >"$work/new"
}

user="setpriv --reuid user --regid user --clear-groups env HOME=$HOSTS_STATE/home"

admin() {
    echo "$1\$ $4"
    # shellcheck disable=SC2086
    on "$1" "$2" "$3" $user sh -ec "$4"
}

each() {
    for name in $servers; do admin "$name" 0 "" "$1"; done
}

# shellcheck disable=SC2086
soon_on() {
    if [ -z "$2" ]; then
        soon "$hosts" run "$1" $user sh -ec "$3" </dev/null
    else
        soon_says "$2" "$hosts" run "$1" $user sh -ec "$3" </dev/null
    fi
}

site_install() {
    printf 'cluster: 7d3c1a58\nauth: none\n%bservers:\n' "${1-}" >"$work/first.yaml"
    for name in $servers; do
        printf '  - name: %s\n    node: %s\n    targets:\n' "$name" "$name"
        for n in 1 2; do
            echo "      - {id: $((2 * n - 2 + ${name#h})), service: 2400$n, directory: /srv/capstan/$n}"
        done
    done >>"$work/first.yaml"
    for name in $all; do on "$name" 0 "" cp "$work/first.yaml" $file; done
    case ${1-} in *etcd*) admin "$members" 0 "" "sudo systemctl start etcd" ;; esac
    each "sudo install -d -o capstan /srv/capstan /srv/capstan/1 /srv/capstan/2"
    each "sudo systemctl start capstan"
    soon_on h1 "" "capstan status --json"
    admin h1 0 "" "sudo capstan chown user /"
}

follow() {
    example "$1" "$2" "$3" | sed "s/nvme0/h/g; s/192\.0\.2\./$net./g; ${4-}" >"$work/steps"
    [ -s "$work/steps" ] || fail "$1 has no block $3 under '$2'"
    while read -r step; do
        case $step in
        *"# on h1"*) where=h1 ;;
        *"# on all hosts"*) where=$all ;;
        *"# on etcd's hosts"*) where=$members ;;
        *) where=$servers ;;
        esac
        for name in $where; do admin "$name" 0 "" "$step"; done
    done <"$work/steps"
}

has() {
    admin h3 0 "" "capstan get $1 - | cmp - '$2'"
}

# copy_file FROM PATH TO...: with its mode, as an administrator does by scp
copy_file() {
    from=$1 path=$2
    shift 2
    on "$from" 0 "" cp -p "$path" "$work/copied"
    for name; do on "$name" 0 "" cp -p "$work/copied" "$path"; done
}

# The lines that `capstan secret' has printed are what the editor puts in place of `auth: none'.
edit_as_printed() {
    sed -En 's,^(auth:|secret:|server_key:) .*,/^servers:/i &,p' "$work/said" >"$work/edit.sed"
    [ "$(wc -l <"$work/edit.sed")" = 3 ] || fail "capstan secret says: $(cat "$work/said")"
    echo '/^auth: none/d' >>"$work/edit.sed"
}

inode_of() {
    admin h3 0 "" "capstan stat --json $1" >&2
    python3 -c 'import json, sys; print(json.load(sys.stdin)["ino"])' <"$work/said"
}

# start_forgotten, check_forgotten: a program on a mount of h3 has files open across a restore
start_forgotten() {
    on h3 0 "" sh -ec "mkdir -p /mnt/data; capstan mount --log '$work/mount.log' /mnt/data"
    "$hosts" run h3 python3 -uc '
import errno, os, time
files = [os.open(f"/mnt/data/{name}", os.O_RDWR | os.O_CREAT) for name in ("a", "log1", "log2")]
for fd in files:
    os.write(fd, b"x" * 2500000), os.fsync(fd)
print("open")
while not os.path.exists("wake"):
    time.sleep(0.05)
for fd in files:
    try:
        os.pwrite(fd, b"a line of the log\n", 0), os.fsync(fd)
    except OSError as error:
        print(errno.errorcode[error.errno])' >"$work/forgotten" 2>&1 </dev/null &
    forgotten=$!
    soon_on h3 "" "grep open '$work/forgotten'"
}

check_forgotten() {
    touch "$work/wake"
    wait "$forgotten"
    [ "$(grep -c '^ESTALE$' "$work/forgotten")" = 3 ] ||
        fail "a program from before the restore: $(cat "$work/forgotten")"
    on h3 0 "" capstan umount /mnt/data
}
