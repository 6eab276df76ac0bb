#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# From 8 to 64 ranks on two nodes, with the same file, messages and the servers' work at most
# double. Servers read a block about once for each node and access at most.
. "${top_srcdir:?}/tests/cluster/lib.sh"

for n in 8 64; do
    cluster_up --servers 2 --targets 1
    CAPSTAN_NODE_RANKS=$((n / 2)) mpi $n "${top_builddir:?}/tests/adio/node_counts" capstan:/f \
        >"$work/sent" || fail "node_counts at $n ranks"
    {
        echo "messages $(cat "$work/sent")"
        for name in reads writes pieces device_bytes_read device_bytes_written; do
            echo "$name $(counter $name)"
        done
    } >"$work/$n"
    [ $n != 8 ] || for each in 4 8; do
        CAPSTAN_NODE_RANKS=$each mpi 8 "$top_builddir/tests/adio/node_counts" capstan:/f costs ||
            fail "selections and samples, with $each ranks a node"
    done
    "$capstan" down --root "$root" --purge || fail "capstan down"
done
paste "$work/8" "$work/64" | awk '
    { print $1, "at 8 ranks:", $2, "at 64:", $4 }
    $2 == 0 || $4 > 2 * $2 { wrong = 1 }
    $1 == "device_bytes_read" && $4 > 4 * 2 * 12 * 2 ^ 20 { wrong = 1 }
    END { exit wrong || NR != 6 }' || fail "a count grows with the ranks"
