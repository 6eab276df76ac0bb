# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# Slurm on the hosts of hosts.sh. To be sourced by sh. The partition `high` preempts.
#
#   slurm_start TRACKER   (re)start it. `linuxproc` signals all processes of a step, and
#                         `cgroup`, which sites use, only its tasks
#   $slurm_trackers       those that this machine allows
#   $slurm_more           further lines for its configuration
#   $slurm/boot HOST      start a host's daemon
. "$top_srcdir/tests/job/hosts.sh"

for program in munged slurmctld slurmd sbatch setpriv; do
    command -v $program >/dev/null || skip "no $program"
done
as_user test -x "$capstan" || skip "other users have no access to $top_builddir"
slurm=$HOSTS_STATE/slurm
freezer=/sys/fs/cgroup/freezer/capstan-test-${TMPDIR##*/}
export SLURM_CONF="$slurm/slurm.conf"

slurm_end() {
    "$hosts" down
    [ ! -d "$freezer" ] || find "$freezer" -depth -type d -exec rmdir {} +
    end
}
trap slurm_end EXIT
slurm_trackers=linuxproc
slurm_nodes=$(seq -f h%g "$job_hosts")
if [ -e "${freezer%/*}/tasks" ] && mkdir "$freezer"; then
    for host in $slurm_nodes; do mkdir "$freezer/$host"; done
    slurm_trackers="cgroup $slurm_trackers"
else
    echo "left out: Slurm's tracker cgroup, without a freezer of version 1"
fi

show_logs() {
    tail -n 15 "$slurm"/*.log
    tail -n 60 "$home"/*.out
}

slurm_is_idle() {
    [ "$(as_user sinfo -h -p low -t idle -o %D)" = "$job_hosts" ]
}

slurm_start() {
    for host in $slurm_nodes; do "$hosts" crash $host && "$hosts" start $host; done
    rm -rf --one-file-system "$slurm"
    mkdir -p "$slurm/cgroup/freezer" "$slurm/all"
    for host in $slurm_nodes; do mkdir "$slurm/$host"; done
    cat >"$SLURM_CONF" <<END
ClusterName=capstan
SlurmctldHost=h1($("$hosts" list | awk 'NR == 1 { print $1 }'))
SlurmUser=root
AuthInfo=socket=$slurm/munge
StateSaveLocation=$slurm
SlurmdSpoolDir=$slurm/%n
SlurmctldPidFile=$slurm/pid
SlurmdPidFile=$slurm/%n.pid
SlurmctldLogFile=$slurm/slurmctld.log
SlurmdLogFile=$slurm/%n.log
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=1
ProctrackType=proctrack/$1
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
ReturnToService=2
MessageTimeout=30
KillWait=300
$("$hosts" list | awk '{ print "NodeName=" $2, "NodeAddr=" $1, "CPUs=4" }')
PartitionName=low Nodes=ALL Default=YES GraceTime=300
PartitionName=high Nodes=ALL PriorityTier=2
${slurm_more-}
END
    for host in $slurm_nodes; do
        echo "NodeName=$host AutoBasePath=true BasePath=$slurm/$host.private"
    done >"$slurm/job_container.conf"
    printf 'CgroupPlugin=cgroup/v1\nCgroupMountpoint=%s\n' "$slurm/cgroup" >"$slurm/cgroup.conf"
    install /dev/stdin "$slurm/boot" <<END
#!/bin/sh -e
[ $1 != cgroup ] || "$hosts" run \$1 sh -ec "mount -t cgroup -o freezer cgroup $slurm/all
    mount --bind $slurm/all/${freezer##*/}/\$1 $slurm/cgroup/freezer; umount $slurm/all"
"$hosts" run \$1 slurmd -c -N \$1 </dev/null >/dev/null
END
    (umask 077 && head -c 128 /dev/urandom >"$slurm/key")
    "$hosts" run h1 munged --socket="$slurm/munge" --key-file="$slurm/key" \
        --pid-file="$slurm/munge.pid" --log-file="$slurm/munged" --seed-file="$slurm/seed" &&
        "$hosts" run h1 slurmctld -c </dev/null || fail "Slurm does not start"
    for host in $slurm_nodes; do "$slurm/boot" $host || fail "no slurmd on $host"; done
    soon slurm_is_idle
}
