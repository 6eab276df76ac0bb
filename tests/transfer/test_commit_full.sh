#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Commits in a file system that is too small for the history: what an export may give up.
# shellcheck disable=SC2154 # the libraries set work and root
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"
own_mounts

cluster_up
cd "$work"
mkdir small
mount -t tmpfs -o size=2500k tmpfs small || skip "no tmpfs can be mounted"
trap 'umount "$work/small"; sync_end' EXIT
mkdir small/.capstan-commits
head -c 1M /dev/urandom >weights
cap mkdir /run

lists() {
    [ "$(cd small && echo *)" = "$1" ] || fail "the repository has $(ls small), not $1"
}

for step in 1 2; do
    cap put weights /run/step-$step
    cap sync capstan:/run small
done
cap rm /run/step-1
cap put weights /run/step-3
refuses 1 'is full, and keeps its commits' sync capstan:/run small
lists 'step-1 step-2'

# A newer checkpoint stays, so --delete can go on.
refuses 0 'gives up the commits before' sync --delete capstan:/run small
lists 'step-2 step-3'

# The newest one never goes ahead of its successor.
cap rm /run/step-2 /run/step-3
cap put weights /run/step-4
refuses 1 'is full, and keeps its commits' sync --delete capstan:/run small
lists 'step-2 step-3'
cap commits --verify small

# The remedy frees the removed files and the history.
cap mv /run/step-4 /next
put 3 /run/latest
cap sync capstan:/run small
cap mv /next /run/step-4
refuses 1 'capstan commits --free' sync capstan:/run small
refuses 0 'gives up the earlier commits too' commits --free small
cap commits --free --before "$(sed -n 's/.*--before \([0-9]*\).*/\1/p' said)" small
cap sync capstan:/run small
lists 'latest step-4'
