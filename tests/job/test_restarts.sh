# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# A job restarts its servers and etcd: on one host, over --hosts, and under Slurm.
job_hosts=2 job_user=root # /dev/fuse may be closed to others
. "$top_srcdir/tests/job/slurm.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
slurm_start "${slurm_trackers%% *}"
HOME=$home
head -c 3000000 /dev/urandom >bytes

# victim HOST NAME [again]: kills that process while a file is open, with bytes that are not synced.
cat >victim <<END
set -ex
file=$HOSTS_STATE/\$1.disk/\${CAPSTAN_ROOT##*/}/\$2.pid
exec 3>run/open
cat bytes >&3
cp bytes run/closed
pid=\$(cat \$file)
kill -KILL \$pid
cat bytes >&3
cat bytes bytes | cmp - run/open
dd if=run/closed iflag=direct bs=1M status=none | cmp - bytes
until [ "\$(cat \$file)" -gt 0 ] && [ "\$(cat \$file)" != \$pid ]; do sleep 0.1; done
exec 3>&-
set +x
while [ -n "\${3-}" ]; do kill -SEGV "\$(cat \$file)" 2>/dev/null || :; sleep 0.05; done
END
# job NAME OPTION...
job() {
    name=$1 rc=0
    shift
    rm -rf run
    as_user capstan run --scratch "$nvme" --targets 1 --out run "$@" >"$name.out" 2>&1 || rc=$?
}
# ends STATUS WORDS
ends() {
    cat "$name.out"
    [ "$rc" = "$1" ] || fail "$name: status $rc"
    grep -q "$2" "$name.out" || fail "$name does not say '$2'"
    cat bytes bytes | cmp - run/open && cmp bytes run/closed || fail "$name: the results"
    ! grep doubtful "$name.out" || fail "$name: the commit"
    soon is_clean
    soon sh -c "! pgrep -f 'capstan-job-[0-9]'"
    echo "ok: $name"
}

job one sh victim h1 s1
ends 0 "s1: this server had died, and runs again"
job hosts --hosts h1,h2 --agent "$hosts agent" sh victim h2 s2
ends 0 "s2: this server had died"
if command -v etcd >/dev/null; then
    job etcd --hosts h1,h2 --agent "$hosts agent" --copies 2 sh victim h1 etcd1
    ends 0 "/run, clean"
else
    echo "left out: etcd"
fi

# Once the program is gone, the server starts again, and the results are exported.
job again --hosts h1,h2 --agent "$hosts agent" sh victim h2 s2 again
ends 125 "h2: server s2 dies again and again, so the job ends. The last time, it got signal 11"

# step VICTIM...: the job under Slurm, and then the number of the next step.
step() {
    name=slurm rc=0
    rm -rf run
    as_user sbatch --wait -N 2 -o slurm.out --wrap "capstan run --scratch $nvme --targets 1 \
        --out run sh $* && srun -N 1 -n 1 printenv SLURM_STEP_ID >step" || rc=$?
}
step -c : && steps=$(cat step)
step victim h2 s2
ends 0 "s2: this server had died"
[ "$(cat step)" = "$steps" ] || fail "the restart has taken a step"
