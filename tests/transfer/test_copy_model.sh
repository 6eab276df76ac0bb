#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan cp, put, get and mv against GNU's, on drawn trees: see copy_model.py.
#   SEEDS=N FIRST=N   which seeds
set -eu
. "$top_srcdir/tests/cluster/lib.sh"

cp --version | grep -q GNU || skip "cp is not GNU's"
python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.x", b"")' "$work" ||
    skip "no extended attributes in $work"
model=$(realpath "$top_srcdir/tests/transfer/copy_model.py")
capstan=$(realpath "$capstan")
cluster_up --servers 2 --auth none # other users work on it too
chmod 755 "$work"
install -m 644 "$CAPSTAN_CLUSTER" "$work/cluster.yaml"
mkdir "$work/mnt"
[ -w /dev/fuse ] || skip "no /dev/fuse"
"$capstan" mount "$work/mnt" || fail "mount"
trap '"$capstan" umount "$work/mnt" || :; end' EXIT
CAPSTAN_CLUSTER=$work/cluster.yaml

USERS=$(id -u)
if [ "$USERS" = 0 ] &&
    setpriv --reuid 51001 --regid 51001 --clear-groups "$capstan" ls / >/dev/null; then
    USERS="51001 51002 0"
else
    echo "left out: other users"
fi
export USERS
seeds=600
[ "${CAPSTAN_TEST_SHORT:-}" != 1 ] || seeds=40
python3 "$model" "$capstan" "$work/mnt" "$work" "${FIRST:-${CAPSTAN_SEED:-$$}}" "${SEEDS:-$seeds}" ||
    fail "the commands differ from GNU's"
