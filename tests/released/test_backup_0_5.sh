# SPDX-License-Identifier: BSD-3-Clause
# The two runs that version 0.5 (commit 8a0c708e) has made of /data are verified, restored,
# compared, continued and pruned. The map in etcd names /srv/sample and fixed ports, so the
# test has its own mounts and network.
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
sample=$top_srcdir/tests/released/sample-0.5
. "$top_srcdir/tests/released/samples.sh"
root=/srv/sample/cluster repository=/srv/sample/backup
unpack_at_srv

# restores NAME OPTION...: below /NAME and $work/NAME. @return 0 if it has the sample's bytes
restores() {
    name=$1
    shift
    gives 0 " 0 failed" backup --restore --to "/$name" "$@" $repository
    gives 0 "" get -r "/$name" "$work/$name"
    (cd "$work/$name" && grep ' \./data/' "$sample/sha256" | sha256sum -c >"$work/sums")
}

cluster_up
all_in_sync
gives 0 " 0 failed" backup --verify $repository
gives 0 "complete: 14 files" backup --list $repository
first=$(head -n 1 "$work/said" | cut -c 1-60)
restores last || fail "the last run: $(cat "$work/sums")"
restores first --manifest "$first"
[ "$(grep -v OK "$work/sums")" = "./data/a/f5: FAILED" ] || fail "the first: $(cat "$work/sums")"
gives 0 "14 same" backup --compare $repository
gives 1 "/data/a/f5: has another size" backup --compare --manifest "$first" $repository

gives 0 "0 copied (0 B), 14 unchanged" backup $repository /data
gives 0 "1 runs removed" backup --prune --keep 2 $repository
[ ! -e "$repository/runs/$first" ] || fail "the first run is left"
restores continued || fail "the third run: $(cat "$work/sums")"

echo new | "$capstan" put - /data/new || fail put
gives 0 "2 runs removed" backup --keep 1 $repository /data
gives 0 " 0 failed" backup --verify $repository
restores pruned && [ "$(cat "$work/pruned/data/new")" = new ] || fail "the fourth run"
