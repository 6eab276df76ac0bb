# SPDX-License-Identifier: BSD-3-Clause
# Proofs of servers across an upgrade, with munge. Clients of both releases work with old, mixed and
# new servers.
# shellcheck disable=SC2154 # the libraries set work, root, capstan and one
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/auth/users.sh"

# all_read: with the secret and as a user, in both releases
all_read() {
    for client in "$(tool old)" "$capstan"; do
        "$client" get --root "$root" /file - | cmp - "$work/data" || fail "$client, $1"
        # A user may have no access to the earlier release's tree.
        as_user $one test -x "$client" || { echo "left out: $client as a user"; continue; }
        as_user $one "$client" get --cluster "$root/cluster.yaml" /file - | cmp - "$work/data" ||
            fail "$client as a user, $1"
    done
}

munged_start munge
export CAPSTAN_MUNGE_SOCKET="$work/munge"
head -c 3000000 /dev/urandom >"$work/data"
"$(tool old)" up --root "$root" --servers 2 --targets 1 --auth munge --wait 100 || fail up
gives 0 "" put --root "$root" "$work/data" /file
all_read "on old servers"

gives 0 "" upgrade --root "$root" servers s1
all_read "on mixed servers"

gives 0 "" upgrade --root "$root" servers s2
all_read "on new servers"
gives 0 "" up --root "$root" --auth secret
key=$("$capstan" secret --key "$root/secret" | grep -oE '[0-9a-f]{64}')
[ "$(grep -c "$key" "$root/cluster.yaml")" = 1 ] || fail "an edit loses the key"
sed "s/$key/${key%?}/" "$root/cluster.yaml" >"$work/cut.yaml"
refused "hexadecimal digits" "$capstan" ls --cluster "$work/cut.yaml" /
