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

# Its first export takes that step out of the tree, and loses no file, even with --delete.
cp -a /srv/sample/results /srv/sample/before
echo new | "$capstan" put - /resumed/new
gives 0 "" sync --delete capstan:/resumed /srv/sample/results
[ "$(cd /srv/sample/results && echo *)" = "log new step-2" ] || fail "the tree is not the last commit"
gives 0 "step-1/weights" commits --removed /srv/sample/results
gives 0 "" sync --commit 1 /srv/sample/results capstan:/first
"$capstan" get /first/step-1/weights - | cmp - /srv/sample/before/step-1/weights ||
    fail "the first commit has other bytes"
gives 0 "" commits --restore step-1 /srv/sample/results
diff -r -x new -x .capstan-commits /srv/sample/before /srv/sample/results || fail "a file is lost"
