# SPDX-License-Identifier: BSD-3-Clause
# Lightning trains on two ranks for two epochs, is killed, and resumes on three: each
# sample comes once an epoch.
. "$top_srcdir/tests/python/torch2.sh"

test=$top_srcdir/tests/python/test_lightning.py
# timeout makes a process group, which the program kills: ranks, workers and all.
timeout -k 10 500 "$python" "$test" capstan:/images "$work/saved" 2 >out 2>&1 </dev/null
status=$?
[ $status = 137 ] && grep -q "ok: epochs" out && [ -e saved/step=20.ckpt ] ||
    { cat out; fail "two ranks: status $status"; }
quiet "three ranks go on" "$python" "$test" capstan:/images "$work/saved" 3
