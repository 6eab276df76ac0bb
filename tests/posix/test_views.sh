#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# One view of names and bytes: views.py on two mounts of each mode, the preload library and two
# MPI programs, one of them on a mount. SEEDS (10) seeds from FIRST on, of STEPS (40) steps each.
# ONLY names the steps to draw. Steps of other users need root.
# shellcheck disable=SC2154 # the libraries set work, root, preload and capstan
set -eu
export TMPDIR="${CAPSTAN_TEST_MEMORY:-/dev/shm}"
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
[ "$(id -u)" = 0 ] || echo "left out: other users, who need root"
/usr/bin/python3 -c 'import mpi4py' 2>/dev/null || skip "no mpi4py"
chmod 755 "$work"
mkdir "$work/oracle"
cluster_up --servers 2 --targets 2 --stripe-size 65536
set -- "preload=/capstan" "mpi=capstan:" "mpi=$work/cached.1"
for i in 1 2; do
    mount_up "$work/default.$i"
    mount_up "$work/cached.$i" --close-to-open
    set -- "$@" "default=$work/default.$i" "close-to-open=$work/cached.$i"
done
for step in ${ONLY-}; do
    set -- --only "$step" "$@"
done
VIEWS_CAPSTAN=$capstan CAPSTAN_ROOT=$root PYTHONDONTWRITEBYTECODE=1 timeout 3600 /usr/bin/python3 \
    "$top_srcdir/tests/posix/views.py" --first "${FIRST:-${CAPSTAN_SEED:-$$}}" --steps "${STEPS:-40}" \
    --seeds "${SEEDS:-$((${CAPSTAN_TEST_SHORT:-0} ? 3 : 10))}" --preload "$preload" \
    "$work/oracle" "$@" || fail "$(cat "$work/mount.log")"
