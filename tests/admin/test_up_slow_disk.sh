# SPDX-License-Identifier: BSD-3-Clause
# `capstan up` closes an etcd whose disk takes 150 ms for each sync, and needs several seconds for that.
. "$top_srcdir/tests/cluster/lib.sh"
need etcd strace
strace -o /dev/null true || skip "strace cannot delay system calls here"

mkdir "$work/bin"
cat >"$work/bin/etcd" <<END
#!/bin/sh
exec '$(command -v strace)' -D -f --seccomp-bpf -o '$work/syncs' -e trace=fdatasync,fsync \\
    -e inject=fdatasync,fsync:delay_exit=150ms '$(command -v etcd)' "\$@"
END
chmod +x "$work/bin/etcd"

PATH=$work/bin:$PATH TEST_UP_SECONDS=200
cluster_up --servers 2 --targets 1 --copies 2
grep -q DELAYED "$work/syncs" || fail "etcd's syncs were not delayed"
echo kept | "$capstan" put - /file || fail "put"
gives 0 kept get /file -
