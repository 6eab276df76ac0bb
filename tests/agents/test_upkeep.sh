# SPDX-License-Identifier: BSD-3-Clause
# Scrub runs by itself, in one keeper that ends with its server; it goes on after a restart,
# pauses, and `capstan status` tells what it has found.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"

upkeep() {
    "$capstan" upkeep "$@" >"$work/said" 2>&1 || fail "upkeep $*: $(cat "$work/said")"
}
status_holds() {
    holds "$(echo "$1" | sed "s/@\([a-z_]*\)/it['upkeep']['\1']/g")" "$capstan" status
}

cluster_up --servers 2 --targets 1 --stripe-size 65536
says "not a number" "$capstan" upkeep --scrub-every 5w || fail "5w is taken"
says "out of range" "$capstan" upkeep --scrub-rate 1k || fail "a rate of 1k is taken"
says "neither pause nor resume" "$capstan" upkeep halt || fail "halt"
says "only a server" "$capstan" upkeep run s1 2147483647 || fail "run"
says "repair after 30m; scrub every 30d, 10.0 MiB a second; quota scan every 5m" \
    "$capstan" upkeep || fail "defaults: $(cat "$work/said")"
says "scrub: none has ended yet" "$capstan" status || fail "status: $(cat "$work/said")"
no_keeper || fail "a keeper runs in a new cluster"

# One block is damaged near the beginning; at this rate the rest takes minutes.
head -c 134217728 /dev/zero | "$capstan" put - /data || fail "put"
"$capstan" down --root "$root" >/dev/null || fail "down"
object=$(find "$root/s1" -type f -size +60M -size -70M ! -path '*/names/*')
flip "$object" 5000
cluster_up
upkeep --scrub-every 1s --scrub-rate 256k
at_last grep -q "target 1: inode .* is damaged" "$root/s1.log"
one_keeper "$(server_pid s1)" || fail "keepers: $(keepers)"

# A keeper that is killed comes back.
kill -9 "$(keepers)"
at_last grep -q "upkeep run.*it has ended" "$root/s1.log"
at_last one_keeper "$(server_pid s1)"

# The block is put right behind the scrub: one that began anew would find nothing.
before=$(counter names_commits)
has_stored_steps() {
    [ "$(counter names_commits)" -ge $((before + 2)) ]
}
at_last has_stored_steps
upkeep pause --scrub-every 30d
says "upkeep: PAUSED" "$capstan" status || fail "status: $(cat "$work/said")"
"$capstan" down --root "$root" >/dev/null || fail "down"
no_keeper || fail "the keeper outlives its server"
flip "$object" 5000
cluster_up
upkeep --scrub-rate 64M
at_last one_keeper "$(server_pid s1)"
status_holds "@paused_since and @is_scrubbing and @scrub_ended is None" ||
    fail "paused: $(cat "$work/said")"
upkeep resume
at_last status_holds "@scrub_ended"
status_holds "(@scrub_bytes, @scrub_objects, @scrub_damaged) == (1 << 27, 2, 1)" ||
    fail "found: $(cat "$work/said")"
says "1 damaged (capstan scrub names them)" "$capstan" status || fail "$(cat "$work/said")"

# The remedy names the block, and its result is the last one.
flip "$object" 5000
says "block at 4096 of its object is damaged" "$capstan" scrub || fail "$(cat "$work/said")"
"$capstan" rm /data || fail "rm"
wait_freed
says "0 objects" "$capstan" scrub || fail "$(cat "$work/said")"
upkeep --scrub-every 0
status_holds "@scrub_every_seconds is None and @scrub_damaged == 0 and not @is_scrubbing" || fail "$(cat "$work/said")"
