#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# The manual builds as HTML without a warning, and its search finds every public function.
# shellcheck disable=SC2154
set -eu

for program in doxygen mandoc sphinx-build; do
    command -v $program >/dev/null || { echo "skipped: no $program"; exit 77; }
done
html=$(mktemp -d)
trap 'rm -rf --one-file-system "$html"' EXIT
python3 "$top_srcdir/doc/html/make_html.py" "$html" 0

calls=$(sed -n 's/^\([a-z].*[ *]\)\{0,1\}\(capstan_[a-z_0-9]*\)(.*/\2/p' \
    "$top_srcdir"/include/capstan/*.h)
for name in $calls Batch Sample save_checkpoint IterableDataset StorageWriter FileSystem; do
    grep -qF "\"$name\"]" "$html/searchindex.js" || { echo "FAIL: no entry for $name"; exit 1; }
done
commands=$(sed -n 's/\\//g; s/^\.SY "capstan \([a-z-]*\).*/\1/p' "$top_srcdir/doc/man/capstan.1")
for name in $commands; do
    grep -qF 'class="Nm">capstan' "$html/commands/$name.html" ||
        { echo "FAIL: no page with the usage of $name"; exit 1; }
done
grep -qF 'href="man/capstan-posix.html"><span' "$html/mounts.html" ||
    { echo "FAIL: mounts.html does not link capstan-posix(7)"; exit 1; }
echo "ok: $(echo "$calls" | wc -l) calls"
