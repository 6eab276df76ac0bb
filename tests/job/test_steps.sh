# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016,SC2034
# `capstan run` under real Slurm: its steps, a shared cluster, requeues and a private /tmp.
# With STEP_NODES, such as "2 8 32", it only prints the steps, calls and times of such jobs.
sizes=${STEP_NODES:-2 3}
export TMPDIR=/var/tmp # the last job has a /tmp of its own
job_hosts=${sizes##* } job_user=root # /dev/fuse may be closed to others
. "$top_srcdir/tests/job/slurm.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
slurm_start "${slurm_trackers%% *}"
as_user sh -c 'mkdir data && head -c 3000000 /dev/urandom | split -b 30000 - data/'

# submit NAME OPTION... <SCRIPT
submit() {
    name=$1
    shift
    job=$({ echo '#!/bin/sh' && cat; } |
        as_user sbatch --parsable -o "$name.out" --open-mode=append "$@") || fail "sbatch"
}
has_stopped() {
    state=$(as_user squeue -h -t all -j "$job" -o %T)
    case $state in COMPLETED | FAILED) ;; *) return 1 ;; esac
}
# ends_as STATE
ends_as() {
    soon has_stopped
    cat "$name.out"
    [ "$state" = "$1" ] || fail "the job $name is $state, not $1"
}
calls() {
    "$hosts" run h1 sdiag | awk '$1 == "root" { sub(/.*count:/, ""); n = $1 } END { print n + 0 }'
}
milliseconds() {
    echo $((($(cat "$2") - $(cat "$1")) / 1000000))
}

# The steps are Capstan's. The calls are all that the controller gets during the job.
first=
for nodes in $sizes; do
    rm -f t[0-3] step
    before=$(calls)
    submit "steps$nodes" -N "$nodes" <<END
date +%s%N >t0
capstan run --scratch $nvme --targets 1 --mount mnt --import data=/data --out out$nodes=/run -- \\
    sh -ec 'date +%s%N >t1; srun diff -r data mnt/data; cp data/aa mnt/run; date +%s%N >t2'
status=\$?
date +%s%N >t3
srun -N 1 -n 1 printenv SLURM_STEP_ID >step
exit \$status
END
    soon test -s step
    asked=$(($(calls) - before))
    ends_as COMPLETED
    steps=$(($(cat step) - 1))
    echo "$nodes nodes: $steps steps, $asked calls, $(milliseconds t0 t1) ms to start," \
        "$(milliseconds t2 t3) ms to end"
    [ "$steps" -le "${first:=$steps}" ] || fail "the steps grow with the nodes"
    cmp data/aa "out$nodes/aa" || fail "no result"
    soon is_clean
done
[ -z "${STEP_NODES-}" ] || exit 0

# srun refuses the step of all three hosts.
submit outside -w h1,h2 <<END
capstan up --root $nvme/root --hosts h1,h2,h3 2>said
[ \$? = 1 ] && grep 'h3: not reached' said && ! grep 'h[12]: not reached' said
END
ends_as COMPLETED
echo "ok: a node outside the job is named"

# The script inherits the variables of the step that has submitted it.
submit tasks -w h1 -n 2 --export=ALL,SLURM_STEP_NUM_TASKS=8 <<END
set -ex
run="capstan run --scratch $nvme --targets 1"
srun \$run --out tasks=/run true 2>&1 | grep 'each of 2 tasks'
\$run --out tasks=/run -- srun true
srun sh -c "exec \$run --hosts h1 --out task\\\$SLURM_PROCID=/run capstan put data/aa /run/aa"
END
ends_as COMPLETED
cmp data/aa task0/aa && cmp data/aa task1/aa || fail "the results of independent tasks"
echo "ok: srun before capstan run"

as_user capstan up --root "$home/shared" --hosts h1 --agent "sh -c 'exec sh'" --targets 1 ||
    fail "no shared cluster"
submit guest -w h2,h3 <<END
exec capstan run --root shared --scratch $nvme --mount mnt --import data=/data --out guest=/run -- \\
    srun sh -ec 'diff -r data mnt/data; cp data/aa mnt/run/\$SLURMD_NODENAME'
END
ends_as COMPLETED
cmp data/aa guest/h2 && cmp data/aa guest/h3 || fail "the guest's results"
as_user capstan get --root shared /data/ab - | cmp - data/ab || fail "the data have not stayed"
! "$hosts" run h3 grep "$home/mnt" /proc/mounts || fail "the guest leaves its mount"
as_user capstan down --purge --root shared || fail "down"
soon is_clean
echo "ok: a shared cluster"

# Slurm lets a requeued job wait for two minutes.
hurry() {
    [ "$(as_user squeue -h -j "$job" -o %r)" != BeginTime ] || {
        sleep 2
        "$hosts" run h1 scontrol update "JobId=$job" StartTime=now
    }
    "$@"
}
# Only the second attempt saves, so the fourth is the second in a row without a commit.
submit stalls -N 1 --requeue <<END
exec capstan run --scratch $nvme --requeue --attempts 2 --out stalls=/run -- sh -c '
    echo >>attempts; [ "\$SLURM_RESTART_COUNT" != 1 ] || capstan put attempts /run/saved
    kill -USR1 \$PPID; exec sleep 100'
END
soon hurry has_stopped
grep "2 attempts in a row have brought no new commit" stalls.out && [ "$(wc -l <attempts)" = 4 ] ||
    fail "$(wc -l <attempts) attempts"
soon is_clean
echo "ok: --requeue needs progress"

submit rescued -w h2,h3 --requeue <<END
exec capstan run --scratch $nvme --out rescued=/run -- sh -ec '
    [ -z "\$SLURM_RESTART_COUNT" ] || exec capstan get /run/saved resumed
    rm -r rescued; : >rescued; capstan put data/aa /run/saved'
END
ends_as FAILED
as_user sh -c "rm rescued && mkdir rescued && scontrol requeue $job"
soon hurry test -e resumed
ends_as COMPLETED
cmp data/aa resumed && cmp data/aa rescued/saved || fail "the second attempt lacks the results"
soon is_clean
echo "ok: a requeued job rescues its results"

case $capstan in /tmp/*) echo "left out: a private /tmp, which would hide the build" && exit ;; esac
slurm_more="JobContainerType=job_container/tmpfs
PrologFlags=contain"
slurm_start "${slurm_trackers%% *}"
submit private -N 1 <<END
unset TMPDIR
capstan run --out private=/run true 2>said && grep job_container/tmpfs said &&
    capstan run --scratch $nvme --out private=/run true 2>said && ! grep job_container said
END
ends_as COMPLETED
echo "ok: a private /tmp"
