# SPDX-License-Identifier: BSD-3-Clause
# The previous release keeps no ledger of objects. A scan records what it has stored. When
# it serves the store again, the objects that it cuts and removes do not count as lost.
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"

# serve old|new
serve() {
    [ ! -d "$root" ] || gives 0 "" down --root "$root"
    capstan=$(tool "$1")
    cluster_up --servers 1 --targets 2
}

# has PATH FILE
has() {
    gives 0 "" get "$1" "$work/back"
    cmp "$2" "$work/back" || fail "$1 has other bytes"
}

head -c 3000000 /dev/urandom >"$work/large"
head -c 100 "$work/large" >"$work/small"
serve old
for name in kept cut removed; do gives 0 "" put "$work/large" /$name; done
serve new
gives 0 "0 damaged" scrub

serve old
as old env LD_PRELOAD="$(build_of old)/src/posix/.libs/libcapstan_posix.so" \
    truncate --size 100 /capstan/cut || fail "truncate"
gives 0 "" rm /removed
gives 0 "" put "$work/small" /added
soon "$capstan" fsck
serve new
has /cut "$work/small"
has /kept "$work/large"
gives 0 "0 damaged" scrub
gives 0 "0 problems" fsck
gives 0 "" status

gives 0 "" down --root "$root"
find "$root"/s1 -path '*/objects/??/*' -type f -delete
cluster_up
for name in kept cut added; do gives 1 "a part of the file is lost" get /$name "$work/back"; done
