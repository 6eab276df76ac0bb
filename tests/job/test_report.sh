# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# The figures in the report of `capstan run`.
. "$top_srcdir/tests/cluster/lib.sh"

cd "$work" || exit 99
unset SLURM_JOB_ID
PATH=${capstan%/*}:$PATH
mkdir data
head -c 4M /dev/urandom >data/large
head -c 1M /dev/urandom | split -b 4096 - data/

# job STATUS SCRIPT OPTION...
job() {
    status=$1 script=$2
    shift 2
    gives "$status" "" run --scratch scratch --import data=/data --out out=/run "$@" sh -ec "$script"
}
# holds EXPRESSION: of the JSON report `r`, and its --out `out`
holds() {
    sed -n '/^{/,/^}/p' said | python3 -c "import json, sys
r, MIB = json.load(sys.stdin), 1 << 20
out = r['paths'][1]
sys.exit(not ($1))" || fail "$1"
}
epochs='for epoch in 1 2 3; do rm -rf copy; capstan get -r /data copy; done'

job 3 "$epochs; capstan put data/large /run/saved; sleep 1; exit 3"
tail -n 5 said | sed -E 's/[0-9]+\.[0-9] s\>/T/g' >lines
diff - lines <<END || fail "the five lines"
capstan: program: status 3 after T
capstan: read: 15.0 MiB; the repositories sent 5.0 MiB, and were spared 10.0 MiB
capstan: waited: T for staging, T in reads, T for the last export
capstan: saved: 1 file, 4.0 MiB, to $work/out
capstan: last commit: 1 in $work/out, clean, T old
END
echo "ok: five lines"

# An evicted file counts each time that it is sent. The commit is that of the last job.
sleep 1
job 0 "$epochs; capstan tier release --force /data/large; capstan get /data/large copy; sleep 1" --json
holds 'r["status"] == 0 and r["read_bytes"] == 19 * MIB and r["saved_bytes"] == 0'
holds 'r["paths"][0]["in"]["bytes"] == 9 * MIB == r["sent_bytes"] - out["in"]["bytes"]'
holds 'r["spared_bytes"] == r["read_bytes"] - r["sent_bytes"]'
holds 'r["paths"][0]["in"]["files"] == 257 and 0 < r["waited_ms"]["reads"] <= r["program_ms"]'
holds 'out["clean_commit"] == 1 and out["clean_commit_age_ms"] > 1000 + r["program_ms"]'
echo "ok: JSON"

# A server's restart neither loses the counts, nor doubles them.
job 0 "$epochs; sleep 2.5; kill -KILL \$(cat \$CAPSTAN_ROOT/s1.pid)
    capstan tier release --force /data/large; capstan get /data/large copy; sleep 2" --json
holds 'r["server_restarts"] == 1 and r["read_bytes"] == 19 * MIB'
holds 'r["paths"][0]["in"]["bytes"] == 9 * MIB'
echo "ok: a restart"
