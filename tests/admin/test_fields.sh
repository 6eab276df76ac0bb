# SPDX-License-Identifier: BSD-3-Clause
# A cluster file survives a tool that rewrites YAML, and commands keep its ACL. A file with
# the key in a comment, as release 0.9 wrote it, counts; one that has lost it is noticed.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/cluster/lib.sh"

file=$root/cluster.yaml
rewrite() {
    /usr/bin/python3 -c 'import sys, yaml; yaml.dump(yaml.safe_load(sys.stdin), sys.stdout)'
}
echo 'a: 1' | rewrite || skip "no PyYAML (Debian: python3-yaml)"

cluster_up --servers 2 --targets 1 --auth secret
key=$("$capstan" secret --key "$root/secret" | sed 's/.* //')
sed "s/^server_key: .*/# servers prove the key $key/" "$file" >"$work/old.yaml"
gives 0 "server_key: '$key'" target map --cluster "$work/old.yaml"
rewrite <"$work/old.yaml" >"$work/bare.yaml"
for command in check status; do
    "$capstan" $command --cluster "$work/bare.yaml" | grep "not the servers' key" ||
        fail "$command misses the lost key"
done

"$capstan" target map | rewrite >"$work/fields.yaml"
gives 0 "" down
cp "$work/fields.yaml" "$file"
setfacl -m u:4711:rw,g::- "$file" || echo "left out: the ACL"
rights=$(getfacl -p "$file")
gives 0 "2 servers, 3 targets" target add --total 3 --wait 100 --timeout 1
grep "^server_key: '$key'" "$file" || fail "the file has lost the key"
[ "$(getfacl -p "$file")" = "$rights" ] || fail "the file has other rights: $(getfacl -p "$file")"
gives 0 "server_key: '$key'" target map
gives 0 "" status
! grep "servers' key" "$work/said" || fail "the field does not count"

# An edit of the map that changes nothing but the key is one.
command -v etcd >/dev/null || { echo "left out: edits, without etcd"; exit 0; }
gives 0 "" server add s3 --wait 100
EDITOR="sed -i /^server_key:/d" VISUAL='' gives 0 "removed settings: server_key" target edit
EDITOR="echo server_key: $key >>" VISUAL='' gives 0 "the map has version" target edit
gives 0 "server_key: '$key'" target map
