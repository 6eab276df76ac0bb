# SPDX-License-Identifier: BSD-3-Clause
# Clients of the previous release are counted without a job. Its servers serve clients that
# have one, and `capstan top --by` says that they are too old.
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"

head -c 1048576 /dev/urandom >"$work/data"
SLURM_JOB_ID='' "$(tool old)" up --root "$root" --servers 2 --wait 100 || fail "old servers"
SLURM_JOB_ID=7 gives 0 "" put --root "$root" "$work/data" /new
gives 1 "runs an older release" top --root "$root" --by job --rounds 1
gives 0 "" down --root "$root"

cluster_up
timeout 300 python3 "$top_srcdir/tests/admin/top.py" \
    "rows[$(id -u), 0].read == M and rows[$(id -u), 8].read == M and ($(id -u), 7) not in rows" "
    (unset LD_LIBRARY_PATH; SLURM_JOB_ID=7 $(tool old) get /new - | cmp - $work/data)
    SLURM_JOB_ID=8 $capstan get /new - | cmp - $work/data" "$capstan" top --by job || fail "an old client"
