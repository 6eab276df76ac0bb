# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Jobs of an ordinary user under real Slurm, which model.py disturbs.
. "$top_srcdir/tests/job/slurm.sh"

/usr/bin/python3 -c 'import fsspec, numpy' || skip "no python3-fsspec or python3-numpy"
# The repository can fill up. Hosts see this mount from their next start on.
mkdir lustre && mount -t tmpfs -o size=256m tmpfs lustre || fail "no tmpfs"
trap 'umount -l "$home/lustre"; slurm_end' EXIT
[ "${CAPSTAN_TEST_SHORT:-0}" != 1 ] ||
    slurm_trackers=$(echo "$slurm_trackers" | awk "{ print \$(1 + $CAPSTAN_SEED % NF) }")
for tracker in $slurm_trackers; do
    slurm_start "$tracker"
    /usr/bin/python3 "$top_srcdir/tests/job/model.py" "$tracker" || fail "with the tracker $tracker"
    soon is_clean
done
