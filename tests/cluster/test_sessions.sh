# SPDX-License-Identifier: BSD-3-Clause
# Sessions end with their programs, and servers and clients get by with few descriptors.
. "$top_srcdir/tests/cluster/lib.sh"

load=$top_builddir/benchmarks/crowd_load

# sessions_are TEST NUMBER: soon; that of `status` itself counts.
sessions_are() {
    for _ in $(seq 300); do
        test "$(counter sessions)" "$1" "$2" && return
        sleep 0.2
    done
    fail "there are $(counter sessions) sessions, not $1 $2"
}

# crowd_begin COUNT: so many sessions have read, and stay until crowd_read or a kill.
crowd_begin() {
    rm -f "$work/in" "$work/out"
    mkfifo "$work/in" "$work/out"
    "$load" /blocks 6144 "$1" <"$work/in" >"$work/out" &
    background=$!
    exec 3>"$work/in" 4<"$work/out"
    echo join >&3
    read -r _ <&4 && read -r _ <&4 || fail "$1 sessions do not join"
}

crowd_read() {
    echo 1 >&3
    read -r _ <&4 || fail "the sessions do not read"
    exec 3>&-
    wait "$background" || fail "the sessions do not end"
    background=
}

for size in 8 1M 8GB -1G 99999999999T; do
    "$top_builddir/src/server/capstan-server" --name s1 --memory $size 2>"$work/said"
    [ $? = 2 ] && grep -q 'not a size' "$work/said" || fail "--memory $size is taken"
done

python3 -c 'import sys
for n in range(6144): sys.stdout.buffer.write(n.to_bytes(4096, "little"))' >"$work/blocks"
# shellcheck disable=SC3045
(ulimit -n 512 && CAPSTAN_SERVER_MEMORY=16G cluster_up --servers 1 --targets 1) || exit 1
eval "$("$capstan" env --root "$root")"
gives 0 '' put "$work/blocks" /blocks

for way in shortcut network; do
    [ $way = shortcut ] || export CAPSTAN_NO_SHORTCUT=1
    crowd_begin 20
    sessions_are -ge 21
    kill -9 "$background"
    wait "$background"
    sessions_are -eq 1
    echo "ok: the sessions of a killed program end ($way)"

    before=$(counter sessions_evicted)
    crowd_begin 400
    gives 0 '' stat /blocks
    crowd_read
    [ "$(counter sessions_evicted)" -gt "$before" ] || fail "no session has made room"
    sessions_are -eq 1
    echo "ok: more sessions than the server has descriptors for ($way)"
done
unset CAPSTAN_NO_SHORTCUT
gives 0 '' down --root "$root" --purge

cluster_up --servers 2 --targets 12
for way in shortcut network; do
    [ $way = shortcut ] || export CAPSTAN_NO_SHORTCUT=1
    (
        # shellcheck disable=SC3045
        ulimit -n 24
        gives 0 '' put "$work/blocks" /blocks
        gives 0 '' get /blocks "$work/$way"
        gives 0 '' status
        gives 0 '' rm /blocks
    ) || exit 1
    cmp "$work/blocks" "$work/$way" || fail "the file differs"
    echo "ok: a client has fewer descriptors than there are targets ($way)"
done
