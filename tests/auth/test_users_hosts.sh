# SPDX-License-Identifier: BSD-3-Clause
# Users on other "machines" than the servers: network namespaces on one switch. Client
# hosts have a cluster file and a munged, but not the servers' secret.
. "$top_srcdir/tests/auth/users.sh"
need ip nsenter

servers=capstan-s$$
hosts="capstan-a$$ capstan-b$$"
server=

end_hosts() {
    [ -z "$server" ] || { kill "$server" && wait "$server"; } 2>/dev/null
    end_users
    for host in $servers $hosts; do
        ip netns del "$host" 2>/dev/null
    done
}
trap end_hosts EXIT

ip netns add "$servers" 2>/dev/null || skip "no network namespaces here"
ip -n "$servers" link add switch type bridge || skip "no bridges here"
ip -n "$servers" addr add 10.213.8.1/24 dev switch
ip -n "$servers" link set switch up
ip -n "$servers" link set lo up
n=1
for host in $hosts; do
    n=$((n + 1))
    ip netns add "$host"
    ip -n "$servers" link add "port$n" type veth peer name cable netns "$host" ||
        skip "no veth devices here"
    ip -n "$servers" link set "port$n" master switch up
    ip -n "$host" addr add "10.213.8.$n/24" dev cable
    ip -n "$host" link set cable up
    ip -n "$host" link set lo up
done

on() {
    enter="nsenter --net=/run/netns/$1"
}

# serve KIND
serve() {
    if [ -n "$server" ]; then
        kill "$server"
        wait "$server" || fail "the server ended with $?"
    fi
    sed -i "s/^auth: .*/auth: $1/" "$root/cluster.yaml"
    cp "$root/cluster.yaml" "$work/client/cluster.yaml"
    : >"$root/s1.log"
    nsenter --net="/run/netns/$servers" "$top_builddir/src/server/capstan-server" \
        --cluster "$root/cluster.yaml" --name s1 >"$root/s1.log" 2>&1 &
    server=$!
    tries=0
    until grep -q ready "$root/s1.log"; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] && kill -0 "$server" || fail "no server"
        sleep 0.1
    done
}

mkdir -p "$root/t1" "$root/t2" "$work/client"
(umask 077 && head -c 32 /dev/urandom >"$root/secret")
cat >"$root/cluster.yaml" <<'END'
cluster: 7d3c1a56
auth: none
servers:
  - name: s1
    node: 10.213.8.1
    targets:
      - id: 1
        service: "40001"
        directory: t1
      - id: 2
        service: "40002"
        directory: t2
END
sed -i "s,directory: ,&$root/," "$root/cluster.yaml"
"$capstan" secret --key "$root/secret" >>"$root/cluster.yaml"
export CAPSTAN_CLUSTER="$work/client/cluster.yaml"

munged_start munge
cp "$work/munge.key" "$work/a.key"
munged_start a
munged_start wrong
export CAPSTAN_MUNGE_SOCKET="$work/munge"
serve munge

# Users are who they are on every host; root acts for others from any.
on "capstan-a$$"
export CAPSTAN_MUNGE_SOCKET="$work/a"
{ as_user 0 "$capstan" mkdir /one && as_user 0 "$capstan" chown $one:$one /one &&
    as_user $one "$capstan" chmod 700 /one; } || fail "a directory from another host"
as_user $one "$capstan" put "$root/cluster.yaml" /one/file || fail "put by its owner"
on "capstan-b$$"
export CAPSTAN_MUNGE_SOCKET="$work/munge"
as_user $one "$capstan" get /one/file - | cmp - "$root/cluster.yaml" ||
    fail "get by its owner on another host"
refused "Permission denied" as_user $two "$capstan" get /one/file -
refused "Permission denied" as_user $two "$capstan" rm -r /one
refused "ask as root" as_user $two "$capstan" fsck
export CAPSTAN_MUNGE_SOCKET="$work/wrong"
refused "Invalid credential" as_user $one "$capstan" ls /one
refused "Invalid credential" as_user 0 "$capstan" ls /one
export CAPSTAN_MUNGE_SOCKET="$work/munge"

# A mount by root, which no secret has vouched for.
if [ -r /dev/fuse ] && [ -w /dev/fuse ]; then
    mkdir "$work/mnt"
    mounts="$work/mnt"
    as_user 0 "$capstan" mount --log "$work/mount.log" "$work/mnt" || fail mount
    # shellcheck disable=SC2016
    as_user $one sh -c 'for i in 1 2 3 4 5 6 7 8; do touch "$1/$i" & done; wait' sh \
        "$work/mnt/one" # by each of its threads
    refused "Permission denied" as_user $two ls "$work/mnt/one"
    as_user $one sh -c 'cd "$1" && cat file && rm file [1-8]' sh "$work/mnt/one" |
        cmp - "$root/cluster.yaml" || fail "by the mount"
    "$capstan" umount "$work/mnt" || fail umount
    mounts=
else
    echo "left out: a mount, without /dev/fuse"
fi

serve secret
refused "secret" as_user $one "$capstan" ls /
cp "$root/secret" "$work/client/secret"
as_user 0 "$capstan" ls / | grep -q one || fail "not let in with the secret"
serve none
as_user $two "$capstan" df >/dev/null || fail "closed without auth"
refused "Permission denied" as_user $two "$capstan" ls /one
