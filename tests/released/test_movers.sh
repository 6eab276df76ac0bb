# SPDX-License-Identifier: BSD-3-Clause
# Readers and movers of the previous release and of this one, on this tree's servers. Each pair
# reads absent files, and files of which this release has kept a part.
# shellcheck disable=SC2154 # the libraries set work, root and capstan
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

repo=$work/repo
make_source "$repo"
cp "$repo/big" "$repo/begun"
cluster_up --servers 2

for mover in old new; do
    for reader in old new; do
        echo "--- the $mover mover, the $reader reader"
        cap import --space 4M "$repo" /data
        reads /data/begun "$repo/begun"
        must_be partial /data/begun
        cap mover --stop "$repo"
        sleep 1.1 # until the columns have dropped the pieces that have passed
        as $mover "$(tool $mover)" mover --background --space 1G "$repo" || fail "the mover"
        for name in begun big small; do
            as $reader "$(tool $reader)" get /data/$name - | cmp - "$repo/$name" || fail $name
            must_be present /data/$name
        done
        for command in "tier status /data" "tier release --force /data" "tier fetch /data" fsck; do
            # shellcheck disable=SC2086
            as $reader "$(tool $reader)" $command || fail "$command"
        done
        reads /data/begun "$repo/begun"
        as $mover "$(tool $mover)" mover --stop "$repo" || fail "the mover's end"
        cap rm -r /data
    done
done
cap scrub --quiet

echo "--- the previous release serves a file that has had parts"
cap import --space 4M "$repo" /data
reads /data/begun "$repo/begun"
must_be partial /data/begun
cap down --root "$root"
SLURM_JOB_ID='' "$(tool old)" up --root "$root" --wait 100 || fail "the old servers"
as old "$(tool old)" mover --background --space 1G "$repo" || fail "the mover"
as old "$(tool old)" get /data/begun - | cmp - "$repo/begun" || fail "begun"
as old "$(tool old)" fsck || fail "fsck"
