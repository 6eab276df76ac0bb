#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# A job of Slurm on Slingshot: steps have the job's network, and the batch script has none.
# A stand-in takes the place of the provider cxi, and `step` that of srun.
# shellcheck disable=SC2154
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
set -eu
. "$top_srcdir/tests/lib/common.sh"
as_namespace_root
ip address add 192.0.2.1/32 dev lo # a host needs an address besides loopback's
capstan=$(realpath "$top_builddir/src/tools/capstan")
config=$(realpath "$top_builddir/src/build/config.h")
stand_in=$(realpath "$top_srcdir/tests/net/ofi/cxi_stand_in.c")
work=$(mktemp -d)
export HOME=$work CAPSTAN_ROOT=$work/root CAPSTAN_CLUSTER=$work/root/cluster.yaml
trap '"$capstan" umount "$work/mnt" 2>/dev/null || :; "$capstan" down >/dev/null 2>&1
    rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM
unset SLURM_JOB_ID
cd "$work"

show_logs() {
    cat said root/*.log
}

# says TEXT COMMAND...
says() {
    "${@:2}" >said 2>&1 || :
    grep -qF -- "$1" said || fail "${*:2} did not say: $1"
}

copies() {
    rm -f back
    "$@" "$capstan" get /data back
    cmp data back
    head -c 3000000 /dev/urandom >data
    "$@" "$capstan" put data /
}

sed -n 's/^#define FI_\(FABRIC\|GETINFO\)_ABI "\(.*\)"/\2 fi_\L\1;/p' "$config" |
    awk '{ all[$1] = all[$1] $2 } END { for (v in all) print v " { " all[v] " };" }' >versions
# shellcheck disable=SC2046
${CC:-cc} -shared -fPIC "$stand_in" -o cxi.so -Wl,--version-script=versions,--no-as-needed \
    $(pkg-config --cflags --libs libfabric) -ldl
export CAPSTAN_FABRIC=$work/cxi.so CXI_JOB_VNI=2000

install /dev/stdin step <<'END'
#!/bin/sh
exec env SLURM_STEP_ID=$$ SLINGSHOT_DEVICES=shm SLINGSHOT_SVC_IDS=5 SLINGSHOT_VNIS=1000,2000 "$@"
END
printf '#!/bin/sh\nshift\nexec %s/step "$@"\n' "$work" | install /dev/stdin agent

says "has no Slingshot network" "$capstan" up --provider cxi --root alone --wait 120
up=("$capstan" up --hosts 127.0.0.1 --servers-each 2 --agent "$work/agent" --wait 120)
says "network: Slingshot" "${up[@]}" --provider cxi --stripe-size 64k --targets 1
says "already running" "${up[@]}" --provider cxi

head -c 3000000 /dev/urandom >data
"$capstan" put data /
copies ./step
copies env CAPSTAN_NO_SHORTCUT=1
copies env CAPSTAN_SLINGSHOT=5:2000
copies env CXI_OTHER_STEP=1
copies ./step env SLINGSHOT_VNIS=1000
says "This host uses TCP: provider cxi: this process has no Slingshot" "$capstan" status
says "This host uses TCP: provider cxi: this step has only" \
    ./step env SLINGSHOT_VNIS=1000 "$capstan" status
says "This host uses RDMA" ./step "$capstan" status
if (: <>/dev/fuse) 2>/dev/null; then
    mkdir mnt
    "$capstan" mount mnt
    cmp data mnt/data
    "$capstan" umount mnt
else
    echo "left out: a mount, without /dev/fuse"
fi

"$capstan" down
says "network: Slingshot" "$capstan" up --wait 120
copies ./step
says "the network changes" "$capstan" up --rdma off --wait 120
! grep -q rdma "$CAPSTAN_CLUSTER" || fail "Slingshot is still in the cluster file"
copies ./step
