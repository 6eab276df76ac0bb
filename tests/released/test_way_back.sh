# SPDX-License-Identifier: BSD-3-Clause
# `capstan up' of the previous release reads the cluster file by lines. It takes over a root on
# three hosts after this release has written the file anew, and after this one has edited it.
# So etcd gets certificates only when the upgrade is finished.
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/hosts.sh"
. "$top_srcdir/tests/cluster/etcd_ports.sh"
need etcd ss

root=$HOSTS_STATE/disk/root

# up old|new WORDS OPTION...
up() {
    release=$1 words=$2
    shift 2
    on h1 0 "$words" "$(tool "$release")" up --root "$root" --wait 100 "$@"
}

# goes_back WORDS AUTH: the previous release stops all, changes the map, and starts all
goes_back() {
    up old "$1" --auth "$2"
    on h1 0 "" "$(tool old)" get --root "$root" /data "$work/back"
    cmp "$work/data" "$work/back" || fail "other bytes"
}

hosts_up 4
head -c 3000000 /dev/urandom >"$work/data"
up old "3 servers, 12 targets" --hosts h1,h2,h3 --agent "$hosts agent"
on h1 0 "" "$(tool old)" put --root "$root" "$work/data" /data

up new "get 2 copies" --copies 2
goes_back "3 servers, 12 targets" none
up new "4 servers, 12 targets" --hosts h1,h2,h3,h4
up new "etcd moves" --etcd-hosts h2,h3,h4
up new "from none to secret" --auth secret
goes_back "4 servers, 12 targets" none
on h4 0 "" test -f "$root/etcd4.pid"

up old "from none to secret" --auth secret
on h1 0 "4 servers stopped" "$(tool old)" down --root "$root"
up new "4 servers, 12 targets"
on h1 0 "warning: other users can reach etcd" "$(tool new)" check --root "$root"
on h1 0 "etcd gets certificates" "$(tool new)" upgrade --root "$root" finish
up new "etcd gets certificates"
etcd_answers 0 plain h2 h3 h4
etcd_answers 6 "$root/secret.tls" h2 h3 h4
for release in old new; do
    on h1 0 "" "$(tool $release)" get --root "$root" /data "$work/back"
    cmp "$work/data" "$work/back" || fail "other bytes"
done
on h1 0 "4 servers stopped" "$(tool new)" down --root "$root" --purge
