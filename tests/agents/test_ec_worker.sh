# SPDX-License-Identifier: BSD-3-Clause
# The workers of erasure coding, with real servers on this machine: their memory, sparse
# files, and workers that are killed in the middle of a file.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/agents/upkeep.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

large_mib=1024
[ -z "${CAPSTAN_TEST_SHORT:-}" ] || large_mib=96

coders() {
    ps -eww -o pid=,args= | words="upkeep --cluster $root/" awk '
        index($0, ENVIRON["words"]) && / -- code / { print $1 }'
}
no_coder() {
    [ -z "$(coders)" ]
}
# The most memory that a coder has had.
peak_kib() {
    for pid in $(coders); do
        awk '/^VmHWM:/ { print $2 }' "/proc/$pid/status"
    done | sort -n | tail -n 1
}
objects_kib() {
    find "$root" -path '*/objects/*' -type f -printf '%k\n' | awk '{ n += $1 } END { print n }'
}
code_and_decode() {
    gives 0 "coded" ec encode "$1"
    gives 0 "decoded" ec decode "$1"
}
has_new_slices() {
    [ -n "$(find "$root" -path '*/slices*/objects/*' -type f -size +1M -newer "$work/now")" ]
}

cluster_up --servers 4 --targets 1
no_coder || fail "a coder runs without slice targets"
gives 0 "2+2" ec enable
head -c 8M /dev/urandom >"$work/small"
for _ in $(seq $((large_mib / 8))); do cat "$work/small"; done >"$work/large"
gives 0 "" put "$work/small" "$work/large" /

code_and_decode /small
small=$(peak_kib)
code_and_decode /large
large=$(peak_kib)
echo "a coder's memory: $small KiB after a file of 8 MiB, $large KiB after $large_mib MiB"
[ "$large" -lt $((small + 8192)) ] || fail "a worker's memory grows with the file"

wait_freed
before=$(objects_kib)
truncate -s 64M "$work/sparse"
printf end >>"$work/sparse"
gives 0 "" put "$work/sparse" /
gives 0 "coded" ec encode /sparse
[ "$(objects_kib)" -lt $((before + 8192)) ] || fail "a sparse file has grown"
"$capstan" get /sparse - | cmp - "$work/sparse" || fail "the sparse file"

# The servers start new coders, which get the file when its lease has ended.
if [ -z "${CAPSTAN_TEST_SHORT:-}" ]; then
    touch "$work/now"
    gives 0 "" ec encode --no-wait /large
    at_last has_new_slices
    # shellcheck disable=SC2046
    kill -9 $(coders)
    gives 0 "coded" ec encode /large
    "$capstan" get /large - | cmp - "$work/large" || fail "the large file"
    wait_freed
    gives 0 "0 problems" fsck
else
    echo "left out of a short run: coders that are killed"
fi

gives 0 "" down --root "$root"
at_last no_coder
