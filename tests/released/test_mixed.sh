# SPDX-License-Identifier: BSD-3-Clause
# Clients of the previous release on this release's servers, the other way round, and the way
# back from an upgrade with a stop.
. "$top_srcdir/tests/released/clients.sh"

asks_for_trash() {
    if [ "$old_level" -ge 2 ]; then
        gives 0 "trash: keeps 3d" upkeep --root "$root" --trash 3d
    else
        gives 1 "capstan upgrade finish" upkeep --root "$root" --trash 3d
    fi
}

echo "--- new clients, old servers"
servers old
clients new
gives 0 "" check --root "$root"
gives 0 "" mkdir --root "$root" --names 100000 /wide

echo "--- the way back, with a stop"
asks_for_trash
gives 0 "capstan upgrade finish" upgrade --root "$root" servers
asks_for_trash
gives 0 "" put --root "$root" "$work"/tree/* /wide
gives 0 "" down --root "$root"
gives 0 "" target add --root "$root" --total 11 --wait 100
gives 0 "\"level\": $old_level" upgrade --root "$root" --json
gives 0 "" down --root "$root"
"$(tool old)" up --root "$root" --wait 100 || fail "the old release does not come back"
as old "$(tool old)" get /wide/5.bin - | cmp - "$work/tree/5.bin" ||
    fail "what the new servers stored"
as old "$(tool old)" fsck || fail "what the new servers stored"
gives 0 "" upgrade --root "$root" servers
gives 0 "" upgrade --root "$root" finish
gives 0 "" down --root "$root"
if "$(tool old)" up --root "$root" >"$work/said" 2>&1; then
    fail "the old release starts after the finish"
fi
grep -q "format version $((new_level + 3))" "$work/said" ||
    fail "it does not say why: $(cat "$work/said")"
gives 0 "" target add --root "$root" --total 12 --wait 100
gives 0 "\"level\": $new_level" upgrade --root "$root" --json
gives 0 "" down --root "$root"

echo "--- old clients, new servers"
servers new
gives 0 "\"level\": $new_level" upgrade --root "$root" --json
gives 0 "" mkdir --root "$root" --names 100000 /wide
gives 0 "width        10" stat --root "$root" /wide
gives 1 "is narrow" mkdir --root "$root" -p --names 100000 /
gives 0 "" put --root "$root" "$work"/tree/* /wide
clients old
renames_are_followed
as old "$(tool old)" get /wide/5.bin - | cmp - "$work/tree/5.bin" || fail "a wide directory"
mixed_job_is_refused
