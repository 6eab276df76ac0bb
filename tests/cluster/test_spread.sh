# SPDX-License-Identifier: BSD-3-Clause
# The requests for one directory go to all of eight servers with four targets each.
# One target takes all names until the first split, at 4,096, so the count begins after that.
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"

command -v python3 >/dev/null || skip "no python3"
TEST_UP_SECONDS=200 cluster_up --servers 8 --targets 4
gives 0 '' mkdir /one
seq -f /one/early%g 4500 | xargs "$capstan" mkdir || fail mkdir
"$capstan" status --json >"$work/before" || fail status
seq -f /one/%g 8000 | xargs "$capstan" mkdir || fail mkdir
"$capstan" status --json >"$work/after" || fail status
python3 - "$work/before" "$work/after" <<'END' || fail "a server has over a fifth of the requests"
import collections, json, sys

taken = collections.Counter()
for sign, path in zip((-1, 1), sys.argv[1:]):
    for target in json.load(open(path))["targets"]:
        taken[target["server"]] += sign * target["requests"]
print(taken)
assert sum(taken.values()) >= max(8000, 5 * max(taken.values()))
END
