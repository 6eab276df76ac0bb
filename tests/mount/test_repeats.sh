#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# A change that is under way when its daemon dies takes effect once, and undoes no later one.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3 pgrep
cluster_up --servers 1 --targets 2 --stripe-size 64k
mount_up "$work/two"
export CAPSTAN_FUSE="$top_builddir/tests/mount/planted-fuse" PLANTED=stops PLANTED_ONCE="$work/once"
mount_up "$work/one"
timeout 500 python3 "$top_srcdir/tests/mount/repeats.py" "$work" || fail "$(cat "$work/mount.log")"
