# SPDX-License-Identifier: BSD-3-Clause
# One copy, no etcd: an empty directory in a target's place is never served, also if its
# server starts first. Given up by force, the old disk is refused in turn. Damage is
# remembered until a scrub finds none.
. "$top_srcdir/tests/cluster/lib.sh"

# says STATUS WORDS ARG...: at last `capstan ARG...` ends so, and says them
says() {
    status=$1 words=$2
    shift 2
    deadline=$(($(date +%s) + 120))
    while :; do
        rc=0
        "$capstan" "$@" >"$work/said" 2>&1 || rc=$?
        [ $rc != "$status" ] || ! grep -qF -- "$words" "$work/said" || return 0
        [ "$(date +%s)" -lt $deadline ] || fail "$* ends with $rc: $(cat "$work/said")"
        sleep 0.2
    done
}

# start SERVER: without `capstan up`, which would stop it again
start() {
    "$top_builddir/src/server/capstan-server" --cluster "$root/cluster.yaml" --name "$1" \
        >>"$root/$1.log" 2>&1 &
    servers="$servers $!"
}

stop_all() {
    # shellcheck disable=SC2086
    kill $servers
    wait
    servers=
}

has_all() {
    for file in a b c d; do
        "$capstan" get "/$file" - | cmp - "$work/data" || fail "/$file has other bytes"
    done
}

head -c 3000000 /dev/urandom >"$work/data"
cluster_up --servers 2 --targets 1
for file in a b c d; do "$capstan" put "$work/data" "/$file" || fail put; done
"$capstan" down >/dev/null

servers=
trap 'kill $servers 2>/dev/null; end' EXIT
mv "$root/s2/t1" "$work/disk"
mkdir "$root/s2/t1"
start s2
says 1 "must tell whether it has held data" status --timeout 1
start s1
says 1 "is empty, but the target has held data" status
grep -q "promote --force 2" "$work/said" || fail "no remedy: $(cat "$work/said")"
! "$capstan" put "$work/data" /new 2>/dev/null || fail "the empty directory has taken data"
stop_all
mv "$root/s2/t1" "$work/empty"
mv "$work/disk" "$root/s2/t1"
cluster_up
has_all
echo "ok: a missing disk"

"$capstan" down >/dev/null
printf spoilt | dd of="$(find "$root/s2/t1/objects" -type f -size +500k | head -n 1)" \
    bs=1 seek=5000 conv=notrunc status=none
cluster_up
gives 1 "damaged" scrub
"$capstan" down >/dev/null
cluster_up
says 1 "did not fit their checksums" status
for file in a b c d; do "$capstan" put "$work/data" "/$file" || fail put; done
wait_freed # replaced files stay for their readers
gives 0 "0 damaged" scrub
says 0 "all is well" status
echo "ok: damage"

"$capstan" down >/dev/null
mv "$root/s2/t1" "$work/disk"
mv "$work/empty" "$root/s2/t1"
start s1
start s2
says 1 "is empty, but the target has held data" status
gives 0 "its only copy" target promote --force 2
says 0 "all is well" status
"$capstan" mkdir /after && "$capstan" put "$work/data" /after/file || fail put
stop_all
rm -r "$root/s2/t1"
mv "$work/disk" "$root/s2/t1"
start s1
start s2
says 1 "has data that were given up" status
stop_all
echo "ok: a disk that was given up"
