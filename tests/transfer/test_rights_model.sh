# SPDX-License-Identifier: BSD-3-Clause
# No command or Python call that copies or replaces a file widens rights: see rights_model.py.
#   SEED, ROUNDS, and WAY for only the ways that have this word, such as "sealed".
# shellcheck disable=SC2154 # the libraries set work, root, local and capstan
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/posix/acl_lib.sh"
need_fuse
for python in ${CAPSTAN_TEST_PYTHON:-/usr/bin/python3 python3} none; do
    "$python" -c "import numpy, fsspec" 2>/dev/null && break
done
[ "$python" != none ] || skip "no Python with numpy and fsspec"
as_user "$one" test -r "$top_srcdir/src/python/capstan/export.py" ||
    skip "other users have no access to $top_srcdir"
find_local end_users

seed=${CAPSTAN_SEED:-$$}
cluster_up --targets 2 --auth none
"$capstan" upkeep --trash 1d >/dev/null || fail "no trash"
mount_up "$work/mnt" --lazy
install -m 644 "$root/cluster.yaml" "$work/all.yaml"
CAPSTAN_CLUSTER=$work/all.yaml PYTHONPATH=$top_srcdir/src/python PYTHONDONTWRITEBYTECODE=1 \
    CAPSTAN_LOADER_LIBRARY=$top_builddir/src/loader/.libs/libcapstan_loader.so.0 \
    "$python" "$top_srcdir/tests/transfer/rights_model.py" "$capstan" "$work/mnt" "$local" \
    "${SEED:-$seed}" "${ROUNDS:-1}" || fail "rights"
