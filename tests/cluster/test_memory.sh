# SPDX-License-Identifier: BSD-3-Clause
# A server's memory levels off: over many short sessions that create, write, read and remove,
# it grows by less than 5 % in the second half. SESSIONS=20000.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/cluster/lib.sh"

[ -z "${CAPSTAN_TEST_SHORT:-}" ] || SESSIONS=${SESSIONS:-8000}
each=$((${SESSIONS:-20000} / 20))
export CAPSTAN_SERVER_MEMORY=64M
cluster_up --servers 1 --targets 1
if grep -qE 'lib[at]san|__[at]san_init' "/proc/$(server_pid s1)/exe"; then
    echo "left out: the measurement, since sanitizers keep freed memory"
    exit 0
fi

# The median of a half's last five, since the name store's buffer fills and empties.
for step in $(seq 20); do
    "$top_builddir/tests/cluster/short_sessions" $((step * each)) $each || fail "a session"
    awk '/^Rss(Anon|Shmem)/ { kib += $2 } /^VmRSS/ { all = $2 } END { print all, kib }' \
        "/proc/$(server_pid s1)/status"
done >"$work/kib"
cat "$work/kib"
first=$(sed -n 6,10p "$work/kib" | sort -n | awk 'NR == 3 { print $1 }')
second=$(sed -n 16,20p "$work/kib" | sort -n | awk 'NR == 3 { print $1 }')
echo "$first KiB in the first half, $second KiB in the second"
[ $((second * 100)) -lt $((first * 105)) ] || fail "the server's memory grows"
