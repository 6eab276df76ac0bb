# SPDX-License-Identifier: BSD-3-Clause
# A project fills at random moments while programs save: see full_project.py.
#   SEED, ROUNDS
# shellcheck disable=SC2154 # the libraries set work, capstan and preload
. "$top_srcdir/tests/auth/users.sh"
need_fuse
need python3

cluster_up --targets 2 --stripe-size 65536
"$capstan" upkeep --quota-every 0 >/dev/null || fail "upkeep"
mount_up "$work/strict"
mount_up "$work/buffered" --close-to-open
python3 "$top_srcdir/tests/posix/full_project.py" "$capstan" "$preload" "$work" \
    "${SEED:-${CAPSTAN_SEED:-$$}}" "${ROUNDS:-2}" || fail "$(cat "$work/mount.log")"
