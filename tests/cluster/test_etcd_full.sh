# SPDX-License-Identifier: BSD-3-Clause
# A full etcd is told, and the commands under "A full etcd" in the manual, as they stand
# there, mend it: a copy takes over afterwards. The test has its own network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
. "$top_srcdir/tests/posix/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
need etcd etcdctl ip

# answers STATUS WORDS ARG...: true if the command ends so
answers() {
    wanted=$1 words=$2
    shift 2
    "$capstan" "$@" >"$work/answer" 2>&1
    got=$?
    cat "$work/answer"
    [ $got = "$wanted" ] && grep -qF -- "$words" "$work/answer"
}

mkdir "$work/bin"
printf '#!/bin/sh\nexec %s "$@" --quota-backend-bytes 4000000\n' "$(command -v etcd)" \
    >"$work/bin/etcd"
chmod +x "$work/bin/etcd"
PATH=$work/bin:$PATH
cluster_up --servers 2 --copies 2
head -c 3000000 /dev/urandom >"$work/data"
gives 0 "" put "$work/data" /data

place=$("$capstan" target map | sed -n "/^etcd:/{n;s/.*'\(.*\)'/\1/p}")
export ETCDCTL_CACERT="$root/secret.tls/ca.pem" ETCDCTL_CERT="$root/secret.tls/cert.pem" \
    ETCDCTL_KEY="$root/secret.tls/key.pem"
password=$("$capstan" secret --etcd-password "$root/secret")
head -c 100000 /dev/zero | tr '\0' x >"$work/value"
for _ in $(seq 300); do
    etcdctl --endpoints "$place" --user "root:$password" put other <"$work/value" \
        >"$work/said" 2>&1 || break
done
grep "space exceeded" "$work/said" || fail "etcd does not fill: $(cat "$work/said")"
soon answers 1 "etcd is full" status
soon answers 1 "A full etcd" safe-to-stop s1

cat "$top_srcdir"/doc/*.md | sed -n '/^#* A full etcd/,/alarm disarm/s/^    //p' |
    sed "/apt install/d; s/sudo //; s,192.0.2.1:2379,$place,
         s,--etcd-password,& $root/secret," >"$work/remedy"
grep "alarm disarm" "$work/remedy" || fail "the manual has no such commands"
PATH=$(dirname "$capstan"):$PATH sh -ex "$work/remedy" || fail "the remedy"
soon answers 0 "safe to stop" safe-to-stop s1
kill -9 "$(server_pid s1)"
"$capstan" get /data - | cmp - "$work/data" || fail "no copy takes over"
