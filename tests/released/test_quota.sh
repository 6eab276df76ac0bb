# SPDX-License-Identifier: BSD-3-Clause
# Quotas across releases. On the previous release's servers this one limits users, and refuses
# groups and directories until the upgrade is finished. These then limit the old clients too.
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/posix/lib.sh"
need_fuse

new=$capstan
old=$(tool old)
head -c 1048576 /dev/urandom >"$work/data"
capstan=$old cluster_up --servers 2 --stripe-size 65536
unset LD_LIBRARY_PATH
capstan=$new
gives 0 "" upkeep --quota-every 0
gives 0 "" mkdir /project /other
gives 0 "" put "$work/data" /project/a

echo "--- old servers"
gives 1 "upgrade finish" quota set --directory /project --bytes 1M
gives 0 "writes" quota set "$(id -u)" --bytes 1M
gives 1 "Disk quota exceeded" put "$work/data" /other/a
gives 0 "" quota remove "$(id -u)"
gives 0 "" down --root "$root"
cluster_up
unset LD_LIBRARY_PATH
gives 1 "upgrade finish" quota set --group "$(id -g)" --bytes 1M
gives 0 "" upgrade finish

echo "--- old clients"
capstan=$old mount_up "$work/mnt"
for what in "--directory /project" "--group $(id -g)"; do
    capstan=$new
    # shellcheck disable=SC2086  # words
    gives 0 "writes, new files" quota set $what --bytes 1M
    capstan=$old
    gives 0 "" quota scan
    gives 1 "Disk quota exceeded" put "$work/data" /project/b
    dd if="$work/data" of="$work/mnt/project/a" bs=1M seek=1 conv=notrunc,fsync 2>"$work/said" &&
        fail "$what: an old mount writes"
    grep -q "Disk quota exceeded" "$work/said" || fail "$what: $(cat "$work/said")"
    [ "$what" != "--directory /project" ] || gives 0 "" put "$work/data" /other/a
    capstan=$new
    # shellcheck disable=SC2086
    gives 0 "has no limit" quota remove $what
    cp "$work/data" "$work/mnt/project/a" || fail "$what: refused without a limit"
done
