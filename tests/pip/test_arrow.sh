# SPDX-License-Identifier: BSD-3-Clause
# The bytes that PyArrow's reads of Parquet cost, by every way to a file: arrow_reads.py.
# shellcheck disable=SC2154
# shellcheck source=tests/lib/pip.sh
. "$top_srcdir/tests/lib/pip.sh"
pip_env torch || { echo "FAIL: $pip_lacks"; exit 1; }
# shellcheck source=tests/posix/lib.sh
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
cluster_up --servers 1 --targets 2
eval "$("$capstan" env --root "$root")"
export PATH="${capstan%/*}:$PATH" AWS_EC2_METADATA_DISABLED=true
set -- "$pip_prefix/bin/python" "$top_srcdir/tests/pip/arrow_reads.py"
"$@" make && capstan seal -r /sealed || fail "the tables"
mount_up "$work/default"
mount_up "$work/close-to-open" --close-to-open
preloaded "$@" /capstan || fail "the preload library"
CAPSTAN_PREFIX=$work/default preloaded "$@" "$work/default" || fail "the preload library over a mount"
"$@" capstan:// "$work/default" "$work/close-to-open" || fail "fsspec and mounts"
