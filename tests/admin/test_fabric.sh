# SPDX-License-Identifier: BSD-3-Clause
# capstan check --fabric: on this machine, between test hosts, and with a libfabric that
# keeps closed keys valid. PROVIDERS names further ones to try on this machine.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/cluster/lib.sh"
PATH=$PATH:/usr/sbin:/sbin
rxm='tcp;ofi_rxm'

passes() {
    count=$1
    shift
    gives 0 "does what Capstan assumes" check --fabric --wait 200 "$@"
    for test in connection RMA fork "closed key" "dead client" "dead server"; do
        [ "$(grep -c "^  $test  *ok " "$work/said")" = "$count" ] || fail "$*: $test"
    done
}

gives 2 "is for --fabric" check --provider "$rxm"
gives 1 "give --provider" check --fabric --root "$work/none"
gives 1 "provider none: not available here" check --fabric --provider none
[ "${CAPSTAN_TEST_SHORT:-0}" = 1 ] || PROVIDERS=${PROVIDERS:-"$rxm shm sockets"}
[ -n "${PROVIDERS-}" ] || echo "left out of a short run: further providers"
for provider in ${PROVIDERS-}; do
    passes 1 --provider "$provider"
done

abi=$(sed -n 's/^#define FI_FABRIC_ABI "\(.*\)"/\1/p' "$top_builddir/src/build/config.h")
echo "$abi { global: fi_fabric; local: *; };" >"$work/versions"
# shellcheck disable=SC2046
${CC:-cc} -shared -fPIC "$top_srcdir/tests/net/ofi/undead_keys.c" -o "$work/undead.so" \
    -Wl,--version-script="$work/versions",--no-as-needed $(pkg-config --cflags --libs libfabric) \
    -ldl || fail "the stand-in does not build"
export CAPSTAN_FABRIC="$work/undead.so" UNDEAD_BYTES=1
gives 1 "keeps closed keys valid" check --fabric --wait 200 --provider "$rxm"
gives 1 "keeps closed keys valid" up --root "$root" --provider "$rxm"
UNDEAD_BYTES=2 # an endpoint's own test, with one byte, does not find this
gives 1 '"is_well": false' check --fabric --wait 200 --provider "$rxm" --json
python3 -c 'import json, sys
failed = [one["test"] for one in json.load(sys.stdin)["results"] if not one["is_ok"]]
sys.exit(failed != ["closed key"])' <"$work/said" || fail "not the closed key alone"
unset CAPSTAN_FABRIC
rm -rf "$root"

cluster_up
passes 1
grep -q "provider capstan-tcp" "$work/said" || fail "not the cluster's provider"

[ "$(id -u)" = 0 ] || { echo "left out: test hosts, which need root"; exit 0; }
export HOSTS_STATE="${TMPDIR:-/tmp}/capstan-fabric-$$"
hosts=$(realpath "$top_srcdir/tests/lib/hosts")
trap '"$hosts" down; end' EXIT
"$hosts" up 2 || skip "no network namespaces here"
passes 2 --provider "$rxm" --hosts h1,h2 --agent "env HOSTS_STATE=$HOSTS_STATE $hosts agent"
grep -qx "h1 -> h2, at 10.213.8.2 [0-9]*" "$work/said" || fail "not between the hosts"
