# SPDX-License-Identifier: BSD-3-Clause
# A full cluster of one target cannot spread. It gets a server and more targets, and takes
# data in new directories; names move between the generations. Then the old target opens again.
# Its last server starts by hand on stored ports, so the test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/posix/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
need etcd ip
need_fuse

end_all() {
    "$capstan" down --root "$root" >/dev/null 2>&1
    umount -l "$root/s1" "$root/s2"
    end_mounts
}
trap end_all EXIT
for dir in "$root/s1" "$root/s2"; do
    mkdir -p "$dir"
    mount -t tmpfs -o size=256m capstan-test "$dir" || skip "no file system can be mounted here"
done

# add STATUS WORDS ARG...
add() {
    status=$1 words=$2
    shift 2
    gives "$status" "$words" target add --wait 100 --timeout 1 "$@"
}

same() {
    for path in "$@"; do
        "$capstan" get "$path" - | cmp - "$work/data" || fail "$path has other bytes"
    done
}

kib_of_first() {
    du -sk "$root/s1/t1/objects" | cut -f 1
}

head -c $((8 << 20)) /dev/urandom >"$work/data"
cluster_up --stripe-size 64k
gives 0 "" mkdir /old
gives 0 "" put "$work/data" /old/f0
gives 0 "" put "$work/data" /old/f1
# Three quarters of the reserve are left.
fallocate -l $(($(df -k --output=avail "$root/s1" | tail -n 1) - 49152))KiB "$root/s1/filler" ||
    fail "fallocate"
gives 1 "No space left" put "$work/data" /old/more
gives 1 "No space left" mkdir /new
gives 1 "give \`capstan down\`" target add --total 4 --timeout 100
gives 0 "" down
add 2 "--total"
add 1 "can be closed only when others are added" --total 1 --close
add 1 "\`capstan server add\` adds them" --total 4 --close
gives 0 "2 servers, 1 target" server add s2 --wait 100
gives 0 "" down
cp "$root/cluster.yaml" "$work/old.yaml"
add 0 "2 servers, 4 targets" --total 4 --close

before=$(kib_of_first)
gives 0 "" mkdir /new
for i in 1 2 3 4 5 6 7 8 9 10; do
    gives 0 "" put "$work/data" /new/f$i
done
[ "$(kib_of_first)" -le $((before + 1024)) ] || fail "the closed target has got data"
same /new/f1 /new/f10 /old/f0
gives 1 "No space left" put "$work/data" /old/more

rm "$root/s1/filler"
wait_freed
gives 0 "" put "$work/data" /old/more
gives 0 "" mv /old/f0 /new/moved
gives 0 "" mv /new/f1 /old/moved
mount_up "$work/mount"
mkdir "$work/oracle"
"$top_builddir/tests/posix/model" "$work/mount" "$work/oracle" ${CAPSTAN_SEED:-$$} 1 300 || fail "model, seed ${CAPSTAN_SEED:-$$}"
gives 0 "" umount "$work/mount"

gives 0 "" down
add 1 "targets cannot be removed" --total 3
add 0 "has 4 targets already" --total 4 --close
gives 0 "" down
add 0 "2 servers, 4 targets" --total 4
grep -c "^  - '[12]-[14]'" "$root/cluster.yaml" | grep -x 3 || fail "not three generations"
gives 0 "" put "$work/data" /new/wide
gives 0 '"width": 4' stat --json /new/wide
same /old/moved /new/moved /new/wide /old/f1 /old/more
gives 0 " 0 problems" fsck

# A server that has missed the new file goes by the map that it has stored.
gives 0 "" down
CAPSTAN_CLUSTER=$work/old.yaml "$top_builddir/src/server/capstan-server" --name s1 \
    >"$work/said" 2>&1 &
server=$!
until grep -q "ready" "$work/said"; do
    kill -0 $server || fail "$(cat "$work/said")"
    sleep 0.1
done
kill $server
wait $server
grep "differs from the cluster map of version" "$work/said" || fail "$(cat "$work/said")"
