# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2034
# Warnings reach the ranks of torchrun and accelerate once, and spare the launcher. The manual's job
# with Trainer runs under Slurm, and resumes after a warning.
. "$top_srcdir/tests/lib/conda.sh"
conda_env torch || { echo "skipped: $conda_lacks"; exit 77; }
job_user=root # /dev/fuse may be closed to others
. "$top_srcdir/tests/job/slurm.sh"
. "$top_srcdir/tests/lib/example.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
slurm_start "${slurm_trackers%% *}"
mkdir bin
python=$conda_prefix/bin/python
printf '#!/bin/sh\nexec %s -m %s "$@"\n' "$python" torch.distributed.run >bin/torchrun
printf '#!/bin/sh\nexec %s -m %s "$@"\n' "$python" accelerate.commands.accelerate_cli >bin/accelerate
chmod +x bin/*
export GLOO_SOCKET_IFNAME=eth0 OMP_NUM_THREADS=1 PATH="$home/bin:$PATH" HF_HUB_OFFLINE=1
soon_seconds=400

# Its first save comes well after the warning.
cat >saver.py <<'END'
import os, pathlib, signal, time
import capstan.torch, torch
got = []
for number in signal.SIGTERM, signal.SIGUSR1:
    signal.signal(number, lambda number, _: got.append(signal.Signals(number).name))
capstan.torch.init_process_group()
torch.distributed.barrier()
pathlib.Path("running").touch()
while not got:
    time.sleep(0.05)
time.sleep(2)
capstan.save_checkpoint("capstan:///run/checkpoint", {"weights": torch.ones(9)})
pathlib.Path(f"got-{torch.distributed.get_rank()}").write_text(" ".join(got) + "\n")
END
has_begun() {
    [ -e running ] || ! kill -0 "$background"
}
# warned SIGNAL -|'' STATUS WORDS LAUNCHER...: a minus signals the process group
warned() {
    signal=$1 group=$2 status=$3 words=$4
    shift 4
    rm -rf running got-* out
    # shellcheck disable=SC2016
    as_user setsid -w sh -c 'echo $$ >pid; exec "$@"' - \
        capstan run --scratch "$nvme" --out out=/run -- "$@" saver.py &
    background=$!
    soon has_begun
    kill "-$signal" "$group$(cat pid)"
    rc=0
    wait $background || rc=$?
    background=
    [ $rc = "$status" ] && [ "$(cat got-* | xargs)" = "$words" ] && [ -s out/checkpoint ] ||
        fail "$*: status $rc after $signal to ${group:+the group of }run; $(cat got-*)"
}
torchrun="torchrun --master-addr 127.0.0.1 --nproc_per_node 2"
# shellcheck disable=SC2086
{
    warned USR1 '' 0 "SIGUSR1 SIGUSR1" $torchrun
    warned TERM '' 0 "SIGTERM SIGTERM" $torchrun
    warned USR1 - 138 "SIGUSR1 SIGUSR1" $torchrun # the launcher dies, with its store
}
warned USR1 '' 0 SIGUSR1 accelerate launch --cpu --num_processes 1
echo "ok: warnings"

has_stopped() {
    state=$(as_user squeue -h -t all -j "$job" -o %T/%r)
    case $state in COMPLETED/* | FAILED/* | PENDING/BeginTime) ;; *) return 1 ;; esac
}
trains() {
    grep "'loss'" trainer.out || has_stopped
}
as_user sh -c 'mkdir texts && seq 100000 | split -l 500 - texts/'
cp "$top_srcdir/doc/examples/finetune.py" .
# shellcheck disable=SC2016
example doc/jobs.md "Training with torchrun and Trainer" |
    sed "s,/lustre/,,g; s,/nvme,$nvme,g; s,=gpu,=1,; /^#SBATCH/s/ --gpus[^ ]*//
        s,finetune.py.*,& --steps \$(cat steps)," >script
echo 1000000 >steps
job=$(as_user env PYTHONUNBUFFERED=1 sbatch --parsable -w h1,h2 -o trainer.out \
    --open-mode=append script) || fail sbatch
soon trains
as_user scancel --batch --signal=USR1 "$job"
soon has_stopped
saved=$(sed -n 's/^stopped after step //p' trainer.out)
[ "$state" = PENDING/BeginTime ] && [ -s "run7/checkpoint-$saved/trainer_state.json" ] ||
    fail "no save at the warning; the job is $state"
echo $((saved + 5)) >steps
# Each rank logs the tenth step once, unless the second attempt begins anew.
tenth=$(grep -o -m 1 "'epoch': [^}]*}" trainer.out)
sleep 2 # Slurm refuses a start in the second of the last end
"$hosts" run h1 scontrol update "JobId=$job" ReqNodeList=h2,h3 StartTime=now
soon_says RUNNING as_user squeue -j "$job" -o %T
soon has_stopped
cat trainer.out
[ "${state%/*}" = COMPLETED ] && [ -s "run7/checkpoint-$((saved + 5))/trainer_state.json" ] &&
    [ "$(grep "'loss'" trainer.out | grep -cF "$tenth")" = 2 ] || fail "Trainer has not resumed"
echo "ok: the manual's job"
