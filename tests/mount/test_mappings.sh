#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The page cache and shared mappings on two mounts: the fixed cases of mapped_files.py, and ROUNDS
# rounds of the model in mappings.py.
# EMULATED makes the rounds smaller, without takeovers; MODEL_ONLY leaves the fixed cases out.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3 etcd
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
oracle=$(mktemp -d /var/tmp/capstan-test-XXXXXX)
trap 'rm -rf --one-file-system "$oracle"; end_mounts' EXIT
if [ -n "${EMULATED-}" ]; then
    cluster_up --servers 1 --targets 2 --stripe-size 65536
else
    cluster_up --servers 3 --copies 2 --stripe-size 65536
fi
export CAPSTAN_ROOT=$root PATH=${capstan%/*}:$PATH
ulimit -S -m 131072 # so twins get 8 MiB
for way in ${WAYS:-close-to-open default}; do
    pair=()
    for point in "$work/$way.1" "$work/$way.2"; do
        if [ "$way" = default ]; then mount_up "$point"; else mount_up "$point" "--$way"; fi
        pair+=("$point" "$(pgrep -nf "capstan-fuse .*$point\$")")
    done
    [ -n "${MODEL_ONLY-}" ] ||
        timeout 900 python3 "$top_srcdir/tests/mount/mapped_files.py" "$way" "${pair[@]}" ||
        fail "$way: $(cat "$work/mount.log")"
    [ "$way" != close-to-open ] || continue
    [ "$way" != default ] || [ -n "${EMULATED-}" ] || export TAKEOVER=1
    timeout 1800 python3 -X faulthandler "$top_srcdir/tests/mount/mappings.py" "$seed" \
        "${ROUNDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 2 : 10))}" "$oracle" "${pair[@]}" ||
        fail "$way: the model: $(cat "$work/mount.log")"
done
if grep 'has no copy' "$work/mount.log"; then fail "a page had no twin"; fi
