# SPDX-License-Identifier: BSD-3-Clause
# A site's settings: `capstan env' keeps the order of PATH and adds Capstan to a choice of
# engines, `capstan check' tells of both, and srun does not get the job's options.
# shellcheck disable=SC2154 # the library sets work, root and capstan
. "$top_srcdir/tests/cluster/lib.sh"
cluster_up
own=$(dirname "$capstan")

# after_env NAME: its value once the output is evaluated
after_env() (
    eval "$("$capstan" env 2>"$work/said")"
    printenv "$1"
)

mkdir "$work/module" "$work/other"
cp /bin/true "$work/other/capstan"
system=$work/module:/usr/bin:/bin
[ "$(PATH=$system:$own after_env PATH)" = "$system:$own" ] || fail "PATH has changed"
[ -e /usr/bin/capstan ] || [ "$(PATH=$system after_env PATH)" = "$system:$own" ] ||
    fail "the program is not added at the end"
[ "$(PATH=$work/module:$work/other:/usr/bin after_env PATH)" = \
    "$work/module:$own:$work/other:/usr/bin" ] || fail "another capstan comes first"
"$capstan" env >"$work/said"
! grep FI_ "$work/said" || fail "libfabric's variables change the job's MPI"

opens() {
    mpi 1 "$top_builddir/tests/mpi/test_open" capstan:/file >"$work/out" 2>&1
}

if [ -f "$top_builddir/src/mpiio/.libs/mca_io_capstan.so" ]; then
    mkdir "$work/.openmpi" "$work/etc"
    printf '# Lustre\r\niomode = x\r\nio=ompio\r\n  io = romio321 # for all\r\n' \
        >"$work/etc/openmpi-mca-params.conf"
    [ "$(OPAL_SYSCONFDIR=$work/etc after_env OMPI_MCA_io)" = romio321,capstan ] ||
        fail "the site's file"
    [ "$(OMPI_MCA_io=ompio,capstan after_env OMPI_MCA_io)" = ompio,capstan ] || fail "twice"
    [ "$(OMPI_MCA_io=^ompio after_env OMPI_MCA_io)" = ^ompio ] || fail "an exclusion"
    OMPI_MCA_io=^capstan after_env OMPI_MCA_io
    grep "shuts Capstan out" "$work/said" || fail "^capstan is not told"
    echo "io = ompio" >"$work/etc/openmpi-mca-params-override.conf"
    OPAL_SYSCONFDIR=$work/etc after_env OMPI_MCA_io
    grep "override.conf: 'ompio' shuts Capstan out" "$work/said" || fail "an override"

    echo "io = romio321" >"$work/.openmpi/mca-params.conf"
    ! opens || fail "the user's file has no effect"
    gives 1 "mca-params.conf: Open MPI's engines are 'romio321'" check
    eval "$("$capstan" env)"
    gives 0 "all is well" check
    opens || fail "no open beside ROMIO: $(cat "$work/out")"
fi

# As the packages have it: Capstan and an MPI in /usr/bin, before a module's MPI.
program=$own/.libs/capstan
cp /bin/true "$work/module/mpirun"
if [ -x "$program" ] && unshare -m true 2>/dev/null; then
    # shellcheck disable=SC2016
    unshare -m sh -ec 'mount -t tmpfs none /usr/local/bin
        cp "$0" /usr/local/bin && cp /bin/true /usr/local/bin/mpirun
        PATH=$1/module:/usr/local/bin:/usr/bin capstan check
        PATH=$1/other:/usr/bin /usr/local/bin/capstan env
        PATH=/usr/local/bin:$1/module:/usr/bin capstan check' "$program" "$work" \
        >"$work/said" 2>&1
    for words in "all is well" "PATH stays" "its mpirun hides that of $work/module"; do
        grep -q "$words" "$work/said" || fail "not '$words': $(cat "$work/said")"
    done
fi

# What sbatch of Slurm 23.11 and later exports, and its srun reads.
printf '#!/bin/sh\nenv >%s/srun.env\necho "$*" >%s/srun.args\nexec sh\n' "$work" "$work" \
    >"$work/module/srun"
chmod +x "$work/module/srun"
variables="SLURM_CPUS_PER_TASK SRUN_CPUS_PER_TASK SLURM_TRES_PER_TASK SLURM_MEM_PER_CPU
    SLURM_MEM_PER_NODE SLURM_EXACT SLURM_HINT SLURM_NTASKS_PER_NODE SLURM_MEM_BIND SRUN_OUTPUT"
rm "$work/module/mpirun"
(
    for name in $variables; do export "$name=1"; done
    export PATH="$work/module:$PATH" SLURM_JOB_ID=7 SLURM_NETWORK=job_vni
    gives 0 "all is well" check --root "$root" --hosts node1
) || exit 1
for name in $variables; do
    ! grep "^$name=" "$work/srun.env" || fail "srun gets $name"
done
grep -x SLURM_NETWORK=job_vni "$work/srun.env" || fail "srun lacks the job's network"
grep -e --mem=0 "$work/srun.args" || fail "the step lacks the job's memory"
