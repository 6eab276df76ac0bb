# SPDX-License-Identifier: BSD-3-Clause
# Stopped clients with many transfers under way: another client is served, and they go on
# rightly when they are continued (benchmarks/src/stalled_load.c).
# shellcheck disable=SC2154 # the library sets work, capstan and root
. "$top_srcdir/tests/cluster/lib.sh"

export CAPSTAN_NO_SHORTCUT=1

cat >"$work/await_reset" <<END
for _ in \$(seq 600); do
    "$capstan" status --json | grep -q '"clients_reset": [1-9]' && exit 0
    sleep 0.2
done
echo "no client was reset" >&2
exit 1
END

# stall VERB CLIENTS OPTION...
stall() {
    verb=$1 count=$2
    shift 2
    cluster_up --servers 1 --targets 1 "$@"
    "$top_builddir/benchmarks/stalled_load" / "$count" "$verb" "sh '$work/await_reset'" ||
        fail "$verb $*"
    "$capstan" down --root "$root" --purge >/dev/null || fail "down"
}

stall read 16
stall write 16
stall read 8 --provider 'tcp;ofi_rxm'
stall write 8 --provider 'tcp;ofi_rxm'
[ -z "${CAPSTAN_TEST_SHORT-}" ] || { echo "left out of a short run: the provider shm"; exit 0; }
stall read 16 --provider shm
