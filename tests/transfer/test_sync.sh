#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan sync with a directory: both ways, --hosts, --watch and `capstan down`.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

umask 022
cluster_up --servers 2
tree=$work/tree out=$work/out/below
mkdir -p "$tree/a/b" "$tree/a.x" "$tree/empty dir"
head -c 9000001 /dev/urandom >"$tree/a/big"
: >"$tree/a/none"
for i in $(seq 10); do echo "$i" >"$tree/a/b/f$i"; done
chmod 700 "$tree" "$tree/a/b/f1"
ln -s a/big "$tree/link"

# --- there and back; only what changed ------------------------------------------
cap sync --dry-run "$tree" capstan:/in/t >"$work/said"
said 'copy a/b/f10'
said 'dry run: 13 copied'
[ -z "$(cap ls /)" ] || fail "a dry run made something"
syncs '13 0 0' "$tree" capstan:/in/t
syncs '0 13 0' "$tree/" capstan:/in/t/
syncs '13 0 0' --verify capstan:/in/t "$out"
syncs '0 13 0' --jobs 1 capstan:/in/t "$out"
same "$tree" "$out"
[ "$(stat -c %a "$out" "$out/a/b/f1" | xargs)" = '700 700' ] || fail "a mode was lost"

echo X >"$tree/a/b/f2"
touch -d 2001-02-03T04:05:06.789 "$tree/a/b/f2"
ln -sfn elsewhere "$tree/link"
rm -r "$tree/a/none" "$tree/a.x"
syncs '2 10 0' "$tree" capstan:/in/t
cap sync --dry-run --delete --json "$tree" capstan:/in/t | python3 -c '
import json, sys
changes = json.load(sys.stdin)["changes"]
assert [(c["action"], c["path"]) for c in changes] == [
    ("delete", "a/none"), ("delete", "a.x")], changes' || fail "JSON of a dry run"
syncs '0 12 2' --delete "$tree" capstan:/in/t
syncs '2 10 2' --delete capstan:/in/t "$out"
same "$tree" "$out"

# A file system with whole seconds; bytes that changed behind the time's back
touch -d 2001-02-03T04:05:06 "$out/a/b/f2"
syncs '0 12 0' capstan:/in/t "$out"
echo Y >"$out/a/b/f2"
touch -r "$tree/a/b/f2" "$out/a/b/f2"
syncs '1 11 0' --verify capstan:/in/t "$out"
same "$tree" "$out"

# --- what is in the way, and wrong input ----------------------------------------
mkdir "$work/outside"
rm -r "$out/a/b" "$out/a/big"
ln -s "$work/outside" "$out/a/b"
mkdir -p "$out/a/big/deep"
refuses 1 'a/b: is a directory on one side only' sync capstan:/in/t "$out"
said 'a/big: is a directory on one side only; --delete replaces it'
syncs '11 1 3' --delete capstan:/in/t "$out"
rmdir "$work/outside" || fail "files went through a symbolic link"
refuses 1 'No such file' sync --delete "$work/typo" capstan:/in/t
refuses 1 '/typo: ' sync --delete capstan:/typo "$out"
refuses 1 'ot a directory' sync capstan:/in/t "$tree/a/big"
syncs '1 0 0' capstan:/in/t/a/big "$work/single"
cmp "$tree/a/big" "$work/single/big" || fail "a single file"
refuses 1 'neither a directory nor' sync capstan:/in/t gs://bucket
refuses 2 'exactly one side' sync "$tree" "$out"
refuses 2 'only exports' sync --watch "$tree" capstan:/in/t
same "$tree" "$out"
mkdir "$work/odd"
mkfifo "$work/odd/fifo"
ln -s t "$work/odd/to-t"
refuses 0 'fifo: skipped' sync "$work/odd" capstan:/in
syncs '0 12 0' capstan:/in/to-t "$out"

# Killed in the middle of a file, by a limit on its size: the old one stays, nothing is
# deleted, and the next run removes the remains and does the rest.
echo old >"$out/a/big"
: >"$out/extra"
if env --default-signal=XFSZ prlimit --fsize=1000000 --core=0 \
    "$capstan" sync --jobs 1 --overwrite --delete capstan:/in/t "$out"; then
    fail "the limit has no effect"
fi
[ "$(cat "$out/a/big")" = old ] || fail "half a file was published"
ls "$out"/a/.capstan-sync-* "$out/extra" || fail "it was not killed in the middle"
syncs '1 11 1' --overwrite --delete capstan:/in/t "$out"
same "$tree" "$out"

# --- --hosts: the agent runs its shell here, in another directory -----------------
cat >"$work/agent" <<'END'
#!/bin/sh
[ "$1" != lost ] || exit 255
cd / && env -i PATH="$PATH" "$2" | tee -a "${0%/*}/host-$1"
END
chmod +x "$work/agent"
cd "$work"
syncs '12 0 0' --hosts one,two --agent "$work/agent" tree capstan:/spread
awk '$3 ~ /^[0-9]+$/ && NF == 4 { hosts += $3 > 0; files += $3 }
    NF == 6 && $4 == 0 && !ranges++ { files++ } # the large one
    END { exit !(hosts == 2 && files == 11) }' host-one host-two ||
    fail "the hosts have not shared the files: $(cat host-one host-two)"
refuses 0 'this host copies the rest' sync --hosts one,lost --agent "$work/agent" \
    capstan:/spread spread
same "$tree" spread

# --- --watch --------------------------------------------------------------------
refuses 1 '/typo: ' sync --watch capstan:/typo "$work/saved"
cap mkdir /run
watch capstan:/run "$work/saved"
kill -9 "$watcher"
cap put "$tree/a/b/f1" /run/first
refuses 1 'the export has not finished' down --purge --root "$root"

watch --delete capstan:/run "$work/saved"
soon test -f "$work/saved/first"
cap put "$tree/a/big" /run/last
cap rm /run/first
cap down --purge --root "$root"
watcher=
cmp "$tree/a/big" "$work/saved/last" || fail "down has not waited"
[ "$(ls "$work/saved")" = last ] || fail "the last pass has not deleted"
[ ! -e "$root" ] || fail "the root was not purged"
