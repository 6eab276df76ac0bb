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
cp few/file oracle/few

# job WORDS OPTION...
job() {
    words=$1
    shift
    # shellcheck disable=SC2086
    as_user capstan run --agent "$hosts agent" --hosts h1,h2 --scratch "$nvme" --targets 1 "$@" \
        mpirun --allow-run-as-root -n 1 $program $words
}

job "read $hosts" --import data || fail "the job that reads"
for host in h1 h2; do
    soon "$hosts" run $host sh -c "! ls -d $nvme/capstan-job-*/node-cache.*"
done

job count --import few --json >said 2>&1 && grep -q "\"read_bytes\": $(cat expected)," said ||
    fail "the report lacks $(cat expected) bytes read: $(cat said)"
echo "ok: the report counts the cache's reads, and not its filling"

[ -z "${CAPSTAN_TEST_SHORT:-}" ] || exit 0
for host in h1 h2; do "$hosts" run $host mount -o remount,size=64m "$nvme"; done
mib=1280
mkdir out
cp few/file out/earlier
job "write $mib" --import few --out out || fail "the job that writes"
cmp few/file out/earlier || fail "a result that was reversed twice"
[ "$(find out -maxdepth 1 -name 'step-*' -size 4096k | wc -l)" = $((mib / 4)) ] || fail "results are missing"
