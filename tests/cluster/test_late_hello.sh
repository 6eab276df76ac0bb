# SPDX-License-Identifier: BSD-3-Clause
# Clients start while their server is stopped for so long that they connect anew. The server
# then also answers the HELLOs of their first connections. All clients must get their file.
# shellcheck disable=SC2154 # the library sets work and capstan
. "$top_srcdir/tests/cluster/lib.sh"

cluster_up --servers 1 --targets 2
echo words | "$capstan" put - /file || fail "put"
export CAPSTAN_TIMEOUT_MS=120000
kill -STOP "$(server_pid s1)"
clients=
for i in 1 2 3 4; do
    "$capstan" get /file - >"$work/local$i.out" 2>&1 &
    clients="$clients $!"
    CAPSTAN_NO_SHORTCUT=1 "$capstan" get /file - >"$work/tcp$i.out" 2>&1 &
    clients="$clients $!"
done
sleep 8 # RPC_HELLO_TRIES take 3.75 s
kill -CONT "$(server_pid s1)"
for client in $clients; do
    wait "$client" || fail "a client: $(cat "$work"/*.out)"
done
[ "$(cat "$work"/*.out | grep -cx words)" = 8 ] || fail "they got: $(cat "$work"/*.out)"
