# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Real frameworks under `capstan run` and Slurm end with the weights of an undisturbed job:
# Lightning, which requeues by itself, and the manual's example under torchrun, preempted.
. "$top_srcdir/tests/lib/conda.sh"
conda_env torch || { echo "skipped: $conda_lacks"; exit 77; }
. "$top_srcdir/tests/job/slurm.sh"

slurm_start "${slurm_trackers%% *}"
# The environment may lie in root's home.
mkdir env
for host in h1 h2 h3; do "$hosts" run $host mount --bind "$conda_prefix" env; done
python=$home/env/bin/python
export GLOO_SOCKET_IFNAME=eth0
soon_seconds=400

# submit NAME COMMAND
submit() {
    job=$(as_user sbatch --parsable -N 2 -w h1,h2 --ntasks-per-node=1 -o "$1.out" \
        --open-mode=append --wrap "$2") || fail "sbatch"
}
has_stopped() {
    state=$(as_user squeue -h -t all -j "$job" -o %T/%r)
    case $state in COMPLETED/* | FAILED/* | PENDING/BeginTime) ;; *) return 1 ;; esac
}
# stops_as STATE
stops_as() {
    soon has_stopped
    [ "${state%/*}" = "$1" ] || fail "the job is $state, not $1"
}
goes_on_elsewhere() {
    stops_as PENDING
    rm -f pause
    sleep 2
    "$hosts" run h1 scontrol update "JobId=$job" ReqNodeList=h2,h3 StartTime=now
    soon_says RUNNING as_user squeue -j "$job" -o %T
    stops_as COMPLETED
    soon is_clean
}

program="srun $python $top_srcdir/tests/job/lightning_trainer.py"
submit plain "capstan run --scratch $nvme $program plain"
stops_as COMPLETED
touch pause
submit lightning "capstan run --scratch $nvme --out lightning=/run $program capstan:///run"
soon ls paused-0 paused-1
as_user scancel --signal=USR1 "$job"
goes_on_elsewhere
[ "$(grep -E '^(step|weights) ' lightning.out)" = "$(grep -E '^(step|weights) ' plain.out)" ] &&
    grep '^weights ' lightning.out || fail "Lightning's steps or weights differ"
echo "ok: Lightning"

/usr/bin/python3 - <<'END'
import os, random, PIL.Image
for n in range(40):
    os.makedirs(f"photos/{n % 2}", exist_ok=True)
    PIL.Image.frombytes("RGB", (8, 8), random.Random(n).randbytes(192)).save(f"photos/{n % 2}/{n}.png")
END
as_user capstan run --scratch "$nvme" --out packed=/photos capstan pack photos capstan:///photos ||
    fail "pack"
program="$python -m torch.distributed.run --nproc_per_node 2 $top_srcdir/doc/examples/train.py \
    capstan:///photos capstan:///run/checkpoint --steps \$(cat steps) --save-every 20"
run="exec capstan run --scratch $nvme --requeue --in packed=/photos"
echo 1000000 >steps
submit torchrun "$run --out torchrun=/run $program"
soon grep "saved step" torchrun.out
as_user sbatch -p high -N 3 --exclusive -o /dev/null --wrap true
stops_as PENDING
saved=$(sed -n 's/^saved step \([0-9]*\).*/\1/p' torchrun.out | tail -n 1)
echo $((saved + 10)) >steps
goes_on_elsewhere
grep "resuming after step $saved " torchrun.out || fail "the example has not resumed at $saved"
submit whole "$run --out whole=/run $program"
stops_as COMPLETED
as_user capstan run --scratch "$nvme" "$python" -c 'import capstan.torch
a, b = (capstan.torch.load_checkpoint(f"{run}/checkpoint") for run in ("whole", "torchrun"))
assert a[1] == b[1] and a[0]["model"]["weight"].equal(b[0]["model"]["weight"])' ||
    fail "the example's weights differ"
echo "ok: torchrun"
