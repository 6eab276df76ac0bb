# SPDX-License-Identifier: BSD-3-Clause
# The previous release writes some settings of the map as comments, and this one as fields. Each
# reads what the other has written: in the cluster file, in etcd, in replies and on the disks.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

export CAPSTAN_CLUSTER="$root/cluster.yaml"

# by old|new WORDS ARG...: the command succeeds, says so, and finds no fault with a map
by() {
    release=$1 words=$2
    shift 2
    (capstan=$(tool "$release") && gives 0 "$words" "$@") || exit 1
    ! grep "differs\|cannot be read" "$work/said" || fail "$*: the maps differ"
}

# Both read the data, also by a file from before all changes, and agree on the map.
agree() {
    for each in old new; do
        for file in "$work/first.yaml" "$CAPSTAN_CLUSTER"; do
            by $each "" get --cluster "$file" /data "$work/back"
            cmp "$work/data" "$work/back" || fail "$each reads other bytes"
        done
    done
    by old "" target map --fields
    cp "$work/said" "$work/printed.yaml"
    by new "the map is unchanged" target edit "$work/printed.yaml"
    by new "" target map
    cp "$work/said" "$work/printed.yaml"
    by old "the map is unchanged" target edit "$work/printed.yaml"
}

head -c 3000000 /dev/urandom >"$work/data"
by old "" up --root "$root" --servers 4 --targets 1 --copies 2 --auth secret --wait 100
cp "$CAPSTAN_CLUSTER" "$work/first.yaml"
by old "" put "$work/data" /data
by old "2+2 slices" ec enable
by old "" ec encode /data
by new "" upgrade --root "$root" servers s1
by new "last_target: 40004" target map
agree

export VISUAL="sed -i -e '/^    node:/a\\    cards: [127.0.0.1, 127.0.0.2]' \
    -e '/name: .s4/a\\    leaving: Yes'"
by new "the map has version" target edit
for note in "servers prove the key" "cards of 127.0.0.1: 127.0.0.1,127.0.0.2" \
    "takes no copies: server s4" "slice target 40004 active" "capstan up: cluster"; do
    by old "# $note" target map
done
agree

by old "" target replace 1 --copy s2 --server s3
by new "leaving: true" target map
by new "" upgrade --root "$root" servers
by new "" target replace 1 --copy s3 --server s2
agree

# The way back. A stored map that is rewritten after its sum was made counts as none.
stored=$root/s1/t1/map
soon grep "^server_key:" "$stored"
by new "" down --root "$root"
grep "^erasure_coding:" "$CAPSTAN_CLUSTER" || fail "the cluster file has no fields"
by old "" up --root "$root" --wait 100
soon grep "^# servers prove the key" "$stored"
agree
by old "4 servers stopped" down --root "$root"
