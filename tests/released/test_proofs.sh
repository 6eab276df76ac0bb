# SPDX-License-Identifier: BSD-3-Clause
# Proofs of servers across an upgrade, with munge. Clients of both releases work with old, mixed and
# new servers. With the line that `finish' names, a new client refuses an old server.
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

"$capstan" secret --key "$root/secret" | cat "$root/cluster.yaml" - >"$work/early.yaml"
refused "a release before 0.6" "$capstan" ls --cluster "$work/early.yaml" /
refused "a release before 0.6" as_user $one "$capstan" ls --cluster "$work/early.yaml" /
sed '$s/.$//' "$work/early.yaml" >"$work/cut.yaml"
refused "has 63 hexadecimal digits" "$capstan" ls --cluster "$work/cut.yaml" /

gives 0 "" upgrade --root "$root" servers s1
all_read "on mixed servers"

# An emptied directory begins at the highest level, but still asks the old witness.
gives 0 "" down --root "$root"
mv "$root/s1/t1" "$work/t1"
mkdir "$root/s1/t1"
"$previous/build/src/server/capstan-server" --cluster "$root/cluster.yaml" --name s2 \
    >"$work/s2.log" 2>&1 &
background=$!
"$top_builddir/src/server/capstan-server" --cluster "$root/cluster.yaml" --name s1 \
    >"$work/s1.log" 2>&1 &
emptied=$!
trap 'kill "$emptied"; end_users' EXIT
soon grep -q "the target has held data" "$work/s1.log"
kill "$background" "$emptied"
wait "$background" "$emptied" || :
trap end_users EXIT
background=
rm -r "$root/s1/t1"
mv "$work/t1" "$root/s1/t1"

cluster_up
gives 0 "capstan secret --key" upgrade --root "$root" finish
all_read "at level 3"
"$capstan" secret --key "$root/secret" >>"$root/cluster.yaml"
all_read "with the key"
gives 0 "" up --root "$root" --auth secret
[ "$(grep -c 'servers prove the key' "$root/cluster.yaml")" = 1 ] || fail "an edit loses the key"
