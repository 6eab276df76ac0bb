# SPDX-License-Identifier: BSD-3-Clause
# The first commands of doc/deploy.md and those of "Growing" in doc/operations.md, as they
# stand there, on test hosts with an etcd. Small scripts stand in for sudo, ssh, systemctl and
# the editor, and for apt: tests/packages/deb.sh installs the real packages.
. "$top_srcdir/tests/cluster/hosts.sh"
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

disk=$HOSTS_STATE/disk
export CAPSTAN_CLUSTER="$disk/etc/capstan/cluster.yaml" CAPSTAN_TIMEOUT_MS=120000
mkdir "$work/bin"
PATH=$work/bin:$PATH

show_logs() {
    tail -n 12 "$HOSTS_STATE"/h*.disk/log
}

# script NAME: its text comes on standard input
script() {
    { echo '#!/bin/sh'; cat; } >"$work/bin/$1"
    chmod +x "$work/bin/$1"
}
echo 'exec "$@"' | script sudo
echo 'exit 0' | script apt
echo "exec '$capstan' \"\$@\"" | script capstan
echo "exec '$hosts' run \"\$@\"" | script ssh
script systemctl <<END
if [ "\$1" = stop ]; then
    pid=\$(cat '$disk/pid')
    kill "\$pid"
    while grep -qs '^State:[^Z]*\$' "/proc/\$pid/status"; do sleep 0.1; done
fi
[ "\$1" = enable ] || [ "\$1" = start ] || exit 0
'$top_builddir/src/server/capstan-server' --name "\$(hostname)" >'$disk/log' 2>&1 </dev/null &
echo \$! >'$disk/pid'
[ "\$1" = enable ] || exit 0
until grep -qs ready: '$disk/log'; do kill -0 \$! && sleep 0.1 || exit 1; done
END

# The hosts have other names, no user capstan, and their own directories below $disk.
translate() {
    sed "s/nvme0/h/g; s, /\(etc\|srv\|mnt\)/, $disk/\1/,g; s/-o capstan //; s/192.0.2.1/10.213.8.1/"
}

# follow HEADING: each command below it runs on the host that its comment names, else on h1
follow() {
    example doc/operations.md "$1" | translate >"$work/steps"
    [ -s "$work/steps" ] || fail "no steps under '$1'"
    while read -r step; do
        where=$(echo "$step" | sed -n 's/.*# on \(h[0-9]\).*/\1/p; s/.*# on all .*/h1 h3/p')
        for host in ${where:-h1}; do
            echo "$host\$ $step"
            on "$host" 0 "" sh -ec "$step"
            cat "$work/said"
            # Only with the system's cluster file does it call systemctl itself.
            case $step in *"join "*--directory*) on "$host" 0 "" systemctl enable --now capstan ;; esac
        done
    done <"$work/steps"
}

# has HOST DIRECTORY N: so many targets lie there
has() {
    [ "$(find "$HOSTS_STATE/$1.disk/$2" -name target | wc -l)" = "$3" ] ||
        fail "$1 has not $3 targets in $2: $(ls "$HOSTS_STATE/$1.disk/$2")"
}

hosts_up 3
cd "$work" || exit 1
script nano <<END
echo 'etcd: ["10.213.8.1:2379"]' >>"\$1"
END
translate <"$top_srcdir/src/build/install/cluster.yaml" >"$work/cluster.yaml"
for host in h1 h2 h3; do
    mkdir -p "$HOSTS_STATE/$host.disk/etc/capstan" "$HOSTS_STATE/$host.disk/mnt/nvme1"
done
on h1 0 "" mount -t tmpfs -o size="$(df -k --output=avail "$work" | tail -n 1 | tr -d ' ')k" \
    disk "$disk/mnt/nvme1"
# The secret's default place is outside of $disk.
on h1 0 "" bash -ec "$(example doc/deploy.md | sed 's,capstan secret\( --key\)\?,& /etc/capstan/secret,' |
    translate | sed "s,/usr/share/doc/capstan/examples,$work,")"
cp -p "$HOSTS_STATE/h1.disk/etc/capstan/secret" "$work/secret"
cp -p "$HOSTS_STATE"/h1.disk/etc/capstan/* "$HOSTS_STATE/h2.disk/etc/capstan"
"$hosts" run h1 env ETCD_UNSUPPORTED_ARCH=arm64 etcd --bcrypt-cost=4 --data-dir "$disk/etcd" \
    --listen-client-urls http://10.213.8.1:2379 --advertise-client-urls http://10.213.8.1:2379 \
    >"$work/etcd.log" 2>&1 </dev/null &
on h1 0 "" sh -c 'until grep "serving.* client" "$0"; do sleep 0.2; done' "$work/etcd.log"
on h1 0 "" capstan secret --etcd 10.213.8.1:2379 "$work/secret"
install=$(example doc/deploy.md "" 2 | translate | grep -v "chown capstan")
for host in h1 h2; do
    on $host 0 "" bash -ec "$install"
done
head -c $((24 << 20)) /dev/urandom >"$work/data"
on h1 0 "" capstan put "$work/data" /data
on h1 0 "authentication: munge" sh -ec "$(example doc/deploy.md "" 3 | sed 's, /data, /home,; s/alice/nobody/')"

on h3 0 "" cp -p "$work/secret" "$disk/etc/capstan/secret"
follow "A new server"
has h1 srv 4
has h3 srv 4
follow "A new disk"
on h1 0 "" sh -c "[ \$(find '$disk/mnt/nvme1' -name target | wc -l) = 3 ]"
follow "Removing a server"
has h2 srv 0
until [ -z "$("$hosts" pids h2)" ]; do
    sleep 0.2
done
follow "More targets"
on h3 0 "" capstan put "$work/data" /wide
on h3 0 '"width": 16' capstan stat --json /wide
on h1 0 "" sh -c 'until capstan target map | grep "1-16"; do sleep 0.2; done'
on h3 0 " 0 problems" capstan fsck
on h3 0 "" capstan get /data "$work/got"
cmp "$work/data" "$work/got" || fail "bytes are lost"
