# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Later epochs come from the node's cache, which gives way to the cluster and to no wrong byte.
job_hosts=2 job_user=root
. "$top_srcdir/tests/job/hosts.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
/usr/bin/python3 -c 'import mpi4py, numpy' || skip "no mpi4py or NumPy"
for host in h1 h2; do "$hosts" run $host mount -t tmpfs -o size=160m tmpfs "$nvme"; done
program="/usr/bin/python3 $top_srcdir/tests/job/node_cache.py"
$program make || fail "the dataset"
capstan index --format raw data/small || fail "the index"
cp -a data oracle
# shellcheck disable=SC2086
as_user capstan run --agent "$hosts agent" --hosts h1,h2 --scratch "$nvme" --targets 1 --import data \
    mpirun --allow-run-as-root -n 1 $program read "$hosts" || fail "the job"
for host in h1 h2; do
    soon "$hosts" run $host sh -c "! ls -d $nvme/capstan-job-*/node-cache.*"
done
