# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154 # hosts.sh sets hosts and work
# For scripts with test hosts (hosts.sh). To be sourced by sh.
#
#   etcd_answers N CALLER HOST...   N ports of these hosts' members of etcd tell a caller on h1
#                                   the members; etcd_ports.py has the kinds of callers
etcd_answers() {
    count=$1 caller=$2
    shift 2
    ports=$(for name; do "$hosts" run "$name" ss -ltnp </dev/null; done | awk '/"etcd"/ { print $4 }')
    [ -n "$ports" ] || fail "no etcd listens"
    # shellcheck disable=SC2086
    on h1 0 "" python3 "$top_srcdir/tests/cluster/etcd_ports.py" "$caller" $ports
    [ "$(wc -l <"$work/said")" = "$count" ] || fail "ports that answer $caller: $(cat "$work/said")"
}
