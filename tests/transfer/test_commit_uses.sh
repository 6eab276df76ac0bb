#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Commits with odd names, people, other jobs, damage and forgeries: commit_uses.py and
# commit_damage.py. CASES selects tests by a part of their names.
# shellcheck disable=SC2154 # the libraries set work and capstan
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"
need_fuse
need python3 setpriv
set -eu

echo "CAPSTAN_SEED=${CAPSTAN_SEED:-1}"
trap 'set +e; rm -f "$root"/sync-watch.*; chmod -fR u+rwx "$work/repository"; end_mounts' EXIT
cluster_up --servers 1
cd "$work"
mount_up "$work/mnt" --lazy
s3_up 2>openssl.log
${CC:-cc} -D_GNU_SOURCE -shared -fPIC "$top_srcdir/tests/transfer/commit_gate.c" -o gate.so -ldl
# Without libtool's wrapper, which costs more than most commands.
[ ! -x "${capstan%/*}/.libs/capstan" ] || capstan=${capstan%/*}/.libs/capstan
export LD_LIBRARY_PATH="$top_builddir/src/client/.libs${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
CAPSTAN=$capstan PYTHONPATH=$top_srcdir/tests/transfer PYTHONDONTWRITEBYTECODE=1 \
    python3 -m unittest -v ${CASES:+-k "$CASES"} commit_uses commit_damage
