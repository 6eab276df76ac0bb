# SPDX-License-Identifier: BSD-3-Clause
# A cleaner of old files empties a target's directory of objects, with one copy. Each
# file that had bytes there then gives EIO; status, scrub and fsck name it, and a backup
# keeps its earlier version. A restore brings it back.
. "$top_srcdir/tests/cluster/lib.sh"

clean() {
    [ -n "$(find "$root"/s1 -path '*/objects/??/*' -type f -print -delete)" ] ||
        fail "no objects"
}

# is_lost PATH...
is_lost() {
    for path; do gives 1 "a part of the file is lost" get "$path" "$work/back"; done
}

kill_server() {
    pid=$(server_pid s1)
    kill -9 "$pid"
    soon sh -c "! grep -qs '^State:.[^Z]' /proc/$pid/status"
}

cluster_up --servers 1 --targets 2
mkdir "$work/tree" "$work/saved"
head -c 3000000 /dev/urandom >"$work/tree/large"
head -c 5000 /dev/urandom >"$work/tree/packed"
gives 0 "" put -r "$work/tree" /
gives 0 "2 copied" backup "$work/saved"

echo "after an orderly stop"
gives 0 "" down --root "$root"
clean
cluster_up
soon_says "are lost" "$capstan" status
gives 1 "parts of files are lost, such as /tree/" status
is_lost /tree/large /tree/packed
gives 1 " is /tree/packed" scrub
gives 1 '"path": "/tree/large"' scrub --json
gives 4 "/tree/large: a part of the file is lost" fsck
gives 1 "2 failed" backup "$work/saved"
gives 3 "2 replaced" backup --restore "$work/saved"
gives 0 "" get -r /tree "$work/restored"
diff -r "$work/tree" "$work/restored" || fail "other bytes after the restore"
gives 0 "0 damaged" scrub
gives 0 "" status

echo "after a kill that follows the sync at once"
gives 0 "" put "$work/tree/large" /killed
kill_server
clean
cluster_up
is_lost /killed
gives 0 "" rm -r /tree /killed
soon "$capstan" status

echo "the size of a file that has lost its end, before anything reads it"
gives 0 "" put "$work/tree/packed" /cut
gives 0 "" down --root "$root"
truncate -s 1234 "$(find "$root"/s1 -path '*/objects/??/*' -type f -size 5000c)" || fail "no object"
cluster_up
gives 0 " 5000 " ls -l /
gives 0 "5000" stat /cut
is_lost /cut
