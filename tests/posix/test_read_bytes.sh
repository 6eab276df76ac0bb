#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The bytes and requests that random reads and streams cost, by every way to a file: read_bytes.py.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/lib/conda.sh"
# shellcheck source=tests/posix/lib.sh
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
cluster_up --servers 1 --targets 2
mount_up "$work/default"
mount_up "$work/close-to-open" --close-to-open
check=$top_srcdir/tests/posix/read_bytes.py
PATH=${capstan%/*}:$PATH
python3 "$check" make "$work/default" || fail "the files"
for way in default close-to-open; do
    timeout 300 python3 "$check" "$way" "$work/$way" || fail "$way"
done
preloaded python3 "$check" preload /capstan || fail "the preload library"
CAPSTAN_PREFIX=$work/default preloaded python3 "$check" over-mount "$work/default" ||
    fail "the preload library over a mount"
if conda_env tables; then
    timeout 300 "$conda_prefix/bin/python" "$check" pyarrow "$work/default" || fail "PyArrow"
else
    echo "left out: PyArrow: $conda_lacks"
fi
