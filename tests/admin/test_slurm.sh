# SPDX-License-Identifier: BSD-3-Clause
# A job of Slurm on three hosts, of a user who is not root: `capstan up' alone starts a
# cluster on all of them, an MPI job uses it, and nothing is left when the job ends, by
# itself or cancelled. For tests/run --full.
. "$top_srcdir/tests/cluster/lib.sh"

[ "$(id -u)" = 0 ] || skip "network namespaces need root"
PATH=$PATH:/usr/sbin:/sbin
for program in ip munged slurmctld slurmd sbatch setpriv etcd; do
    command -v $program >/dev/null || skip "no $program"
done
chmod 711 "$work"
export HOSTS_STATE="${TMPDIR:-/tmp}/capstan-slurm-$$"
hosts=$(realpath "$top_srcdir/tests/lib/hosts")
state=$HOSTS_STATE/slurm
home=$HOSTS_STATE/home
munged=

end_all() {
    [ -z "$munged" ] || kill -KILL "$munged" 2>/dev/null
    "$hosts" down
    end
}
trap end_all EXIT
rc=0
"$hosts" up 3 || rc=$?
[ $rc -ne 77 ] || skip "no network namespaces here"
[ $rc -eq 0 ] || fail "no hosts"

show_logs() {
    tail -n 30 "$state"/*.log "$home"/*.out
}

# as_user COMMAND...: on h1
as_user() {
    timeout 120 "$hosts" run h1 setpriv --reuid user --regid user --clear-groups \
        env HOME="$home" USER=user "$@"
}
as_user test -x "$capstan" || skip "other users have no access to $top_builddir"

# until_true SECONDS COMMAND...
until_true() {
    tries=$(($1 * 10))
    shift
    until "$@" >/dev/null 2>&1; do
        tries=$((tries - 1))
        [ $tries -gt 0 ] || return 1
        sleep 0.1
    done
}

# --- Slurm --------------------------------------------------------------------
mkdir "$state" "$state/state"
(umask 077 && head -c 128 /dev/urandom >"$state/key")
munged --foreground --socket="$state/munge" --key-file="$state/key" \
    --pid-file="$state/munge.pid" --log-file="$state/munged.log" \
    --seed-file="$state/seed" >"$state/munged.out" 2>&1 &
munged=$!
until_true 60 munge --socket="$state/munge" --no-input || fail "no munged"
cat >"$state/slurm.conf" <<END
ClusterName=capstan
SlurmctldHost=h1(10.213.8.1)
SlurmUser=root
AuthInfo=socket=$state/munge
CredType=cred/munge
StateSaveLocation=$state/state
SlurmdSpoolDir=$state/spool.%n
SlurmctldPidFile=$state/slurmctld.pid
SlurmdPidFile=$state/slurmd.%n.pid
SlurmctldLogFile=$state/slurmctld.log
SlurmdLogFile=$state/slurmd.%n.log
ProctrackType=proctrack/linuxproc
TaskPlugin=task/affinity
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
MpiDefault=none
ReturnToService=2
KillWait=10
GresTypes=gpu
NodeName=h1 NodeAddr=10.213.8.1 CPUs=2 Gres=gpu:2 State=UNKNOWN
NodeName=h2 NodeAddr=10.213.8.2 CPUs=2 Gres=gpu:2 State=UNKNOWN
NodeName=h3 NodeAddr=10.213.8.3 CPUs=2 Gres=gpu:2 State=UNKNOWN
PartitionName=all Nodes=ALL Default=YES State=UP
END
# Slurm only counts GPUs here: any two devices will do.
printf 'Name=gpu File=/dev/%s\n' zero full >"$state/gres.conf"
# Not every machine has control groups, and none is needed here.
echo "CgroupPlugin=cgroup/v1" >"$state/cgroup.conf"
mkdir "$state/spool.h1" "$state/spool.h2" "$state/spool.h3"
export SLURM_CONF="$state/slurm.conf"
"$hosts" run h1 slurmctld -c >"$state/slurmctld.out" 2>&1 </dev/null
for host in h1 h2 h3; do
    "$hosts" run $host slurmd -N $host >"$state/$host.out" 2>&1 </dev/null
done
all_idle() {
    [ "$("$hosts" run h1 sinfo -h -N -t idle -o %N | sort -u | wc -l)" = 3 ]
}
until_true 60 all_idle || fail "Slurm does not start: $(cat "$state"/*.out)"
echo "ok: Slurm"

# --- jobs ---------------------------------------------------------------------
bytes=4194304
python3 - "$home/data" $bytes <<'END'
import sys
n = int(sys.argv[2])
block = bytes(((i * 131) ^ (i >> 9)) & 255 for i in range(1 << 17))
with open(sys.argv[1], "wb") as f:
    for _ in range(n >> 17):
        f.write(block)
END
cat >"$home/job" <<END
#!/bin/sh
set -ex
"$capstan" up --copies 2
eval "\$("$capstan" env)"
capstan put data /data
srun --overlap -N 3 -n 3 "$capstan" ls /
"$MPIRUN" --oversubscribe --mca btl tcp,self -n 6 \\
    "$top_builddir/tests/cluster/read_shared" capstan:/data $bytes 3
[ "\$1" = end ] || sleep 1000
END

# submit NAME ARG: sets job
submit() {
    job=$(as_user sbatch --parsable --chdir="$home" -N 3 -o "$home/$1.out" \
        "$home/job" "$2") || fail "sbatch: $job"
}

job_has_ended() {
    [ -z "$("$hosts" run h1 squeue -h -j "$job" 2>/dev/null)" ]
}

nothing_of_user() {
    ps -e -o uid=,stat= >"$work/processes" &&
        ! grep '^ *51001 [^Z]' "$work/processes" && [ ! -e "/tmp/capstan-job-$job" ] &&
        [ -z "$(ls "$home/.capstan")" ]
}

nothing_is_left() {
    until_true 60 job_has_ended || fail "job $job does not end"
    until_true 60 nothing_of_user ||
        fail "left behind: $(ps -o pid,args -u 51001) $(ls -d /tmp/capstan-job-"$job") \
$(ls "$home/.capstan")"
}

submit ends end
until_true 120 job_has_ended || fail "the job hangs"
grep -q "3 servers, 3 targets, up on 3 hosts" "$home/ends.out" || fail "no cluster"
[ "$("$hosts" run h1 scontrol show job "$job" | grep -c "JobState=COMPLETED")" = 1 ] ||
    fail "the job failed"
nothing_is_left
echo "ok: a job that ends"
submit cancelled stay
until_true 120 grep -q "sleep 1000" "$home/cancelled.out" || fail "no second job"
as_user scancel "$job"
nothing_is_left
echo "ok: a job that is cancelled"

# The job of doc/tiers.md, with a directory for the bucket
as_user mkdir -p "$home/tiers/lab/images"
cp "$home/data" "$home/tiers/lab/images"
(cd "$home/tiers" && sh "$top_srcdir/tests/transfer/tier_job.sh" "$top_srcdir" \
    "$top_builddir" data $bytes)
sed -i "s,s3://lab,$home/tiers/lab," "$home/tiers/job"
job=$(as_user env PATH="${capstan%/*}:$PATH" OMPI_MCA_btl=tcp,self sbatch --parsable \
    --chdir="$home/tiers" -N 3 --ntasks-per-node=1 -o "$home/tiers.out" \
    "$home/tiers/job") || fail "sbatch: $job"
until_true 300 job_has_ended || fail "the job of doc/tiers.md hangs"
grep -qx trained "$home/tiers/lab/run7/checkpoint" || fail "no checkpoint was exported"
nothing_is_left
echo "ok: the job of doc/tiers.md"

# Options of the job, which srun finds in the environment, are not for the servers' steps.
cat >"$home/short" <<END
#!/bin/sh
set -ex
cd "$home"
"$capstan" up
"$capstan" mkdir /made
ps -u user -o args= >processes
for pid in \$(pgrep -u user -x 'srun|capstan|capstan-server'); do
    [ "\$(readlink /proc/\$pid/cwd)" != "$home" ]
done
echo "all done"
END
for options in --gpus=6 --export=HOME,SLURM_CONF "--gpus=6 --ntasks-per-gpu=1" \
    "--ntasks=6 --gpus-per-task=1" "--gpus-per-node=2 --cpus-per-gpu=1" --gres=gpu:1; do
    # shellcheck disable=SC2086
    job=$(as_user sbatch --parsable --chdir="$home" -N 3 $options -o "$home/short.out" \
        "$home/short") || fail "sbatch $options: $job"
    nothing_is_left
    grep -qx "all done" "$home/short.out" || fail "a job with $options"
    [ "$(grep -c "capstan part --root" "$home/processes")" = 3 ] ||
        fail "$options: not one task a host: $(cat "$home/processes")"
    echo "ok: a job with $options"
done

# A task of the job has one processor, and the servers have all. Slurm 22.05 reads the
# variable that the job sets here, and 23.11 the one that sbatch sets.
cat >"$home/bound" <<END
#!/bin/sh
set -ex
export SRUN_CPUS_PER_TASK=1
srun -N 1 -n 1 nproc >"$home/task"
"$capstan" up
for pid in \$(pgrep -u user -x capstan-server); do
    sed -n 's/^Cpus_allowed_list:.//p' /proc/\$pid/status
done >"$home/servers"
END
job=$(as_user sbatch --parsable --chdir="$home" -N 3 --ntasks-per-node=2 --cpus-per-task=1 \
    -o "$home/bound.out" "$home/bound") || fail "sbatch: $job"
nothing_is_left
[ "$(cat "$home/task")" = 1 ] || fail "Slurm does not bind a task: $(cat "$home/task")"
[ "$(grep -c '[-,]' "$home/servers")" = 3 ] || fail "servers are bound: $(cat "$home/servers")"
echo "ok: a job with --cpus-per-task=1"
