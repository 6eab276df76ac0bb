# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# Directories keep their paths in an ordinary user's Slurm job, after `sbatch --export=NONE`.
job_hosts=2
. "$top_srcdir/tests/job/slurm.sh"
. "$top_srcdir/tests/job/own_paths.sh"
slurm_more=TmpFS=$nvme # for PMIx
slurm_start "${slurm_trackers%% *}"
own_prepare

# submit NAME ARGUMENTS: a job of `capstan run`
submit() {
    job=$(as_user sbatch --parsable -N 2 --export=NONE -o "$1.out" --open-mode=append <<END
#!/bin/sh
export PATH=$PATH SLURM_CONF=$SLURM_CONF HOME=$home
exec capstan run --scratch $nvme --targets 1 $2
END
    ) || fail "sbatch"
}
has_stopped() {
    state=$(as_user squeue -h -t all -j "$job" -o %T)
    [ "$state" = COMPLETED ] || [ "$state" = FAILED ]
}
completes() {
    soon has_stopped
    [ "$state" = COMPLETED ] || fail "the job has failed"
}

cat >program <<END
sees() { [ "\$(srun "\$@" | xargs)" = "view view" ]; }
export UNLISTED=1
srun sh -c '[ -z "\$UNLISTED" ]'
preloads() { srun -N1 -n1 "\$@" printenv LD_PRELOAD; }
[ "\$(preloads)" = "\$LD_PRELOAD" ]
[ "\$(preloads --export=LD_PRELOAD,PATH)" = "\$LD_PRELOAD" ]
[ "\$(preloads --export=PATH)" = "\${LD_PRELOAD%%:*}" ]
[ "\$(preloads --export=PATH,LD_PRELOAD=libm.so.6)" = "\${LD_PRELOAD%%:*}:libm.so.6" ]
mkdir run/case && cd run/case && cp $home/static .
sees ./static .
sees -n2 --export=NONE --cpu-bind none --overlap -J sh -- static $home/data
sees -D .. case/static case
sees --comment true -D / /usr/bin/env $home/static $home/data
mkdir $nvme/local && cd $nvme/local && sees $home/static $home/data 2>$home/complaint
cd $home && rmdir $nvme/local
srun sh -c 'echo \$SLURM_PROCID >run/task-\$SLURM_PROCID'
sbatch -o next.out --export=ALL --wrap './static run'
END
if /usr/bin/python3 -c 'import mpi4py' && as_user srun --mpi=list 2>&1 | grep -q pmix; then
    echo "srun --mpi=pmix /usr/bin/python3 $top_srcdir/tests/job/own_paths_mpi.py data run
        grep -x 11 run/step-1" >>program
else
    echo "left out: MPI-IO, without mpi4py or PMIx"
fi
submit first "--import data --out run -- sh -ex program"
completes
[ "$(cat run/task-? | xargs)" = "0 1" ] || fail "the tasks' results"
! grep -i error first.out || fail "the job has complained"
soon grep -qx real next.out
soon is_tidy
echo "ok: srun"

runs 2 "under sbatch or salloc" --out run srun -w h2 touch run/foreign
[ ! -e run/foreign ] || fail "a node outside the job has written"
echo "ok: srun outside a Slurm job"
