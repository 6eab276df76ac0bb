# SPDX-License-Identifier: BSD-3-Clause
# A cluster of version 0.9 (commit a7b92970, disk format 7) opens whole: three servers, two copies,
# a directory that has split, and a repository with two commits.
# shellcheck disable=SC2034 # samples.sh reads sample and root
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.9
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample/cluster
unpack_at_srv

migrates 1
is_whole "after the first start"
changes_copies 6

# The next job gets the last commit, without the step that the program had removed.
gives 0 "" sync /srv/sample/results capstan:/resumed
[ "$("$capstan" find /resumed -type f | sort | xargs)" = "/resumed/log /resumed/step-2/weights" ] ||
    fail "the last commit has other files"
"$capstan" get /resumed/step-2/weights - | cmp - /srv/sample/results/step-2/weights ||
    fail "the last commit has other bytes"
