# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Jobs on two hosts whose scratch is far too small, beside a local directory: cache_model.py.
#
#   MODEL_SEEDS     how many seeds, from CAPSTAN_SEED on (8; 50 in a full run)
#   MODEL_WITHOUT   what to leave out, with commas: servers, movers, exports, jobs, changes,
#                   large, checkpoints
job_hosts=2
. "$top_srcdir/tests/job/hosts.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
/usr/bin/python3 -c 'import fsspec, mpi4py, numpy' || skip "no python3-fsspec, -mpi4py or -numpy"
[ "${CAPSTAN_TEST_SHORT:-0}" = 1 ] && seeds=8 || seeds=50
for host in h1 h2; do "$hosts" run $host mount -t tmpfs -o size=48m tmpfs "$nvme"; done
HOME=$home /usr/bin/python3 "$top_srcdir/tests/job/cache_model.py" "$CAPSTAN_SEED" \
    "${MODEL_SEEDS:-$seeds}" || fail "the model"
