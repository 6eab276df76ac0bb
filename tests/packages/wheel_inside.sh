#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# What an ordinary user does with the wheel of /given, in a root that has only Python.
#
#     wheel_inside.sh [train] [mpi] [lacking] [hosts]       by default all
set -euo pipefail

export HOSTS_STATE=/scratch/hosts
wheel=$(echo /given/*.whl)
example=env/share/doc/capstan/examples/train.py
run='capstan run --scratch /scratch'
on=()

fail() {
    echo "FAIL: $*" >&2
    exit 1
}

# user ENVIRONMENT COMMANDS: as after login.
user() {
    timeout 900 "${on[@]}" runuser -l somebody -c ". $1/bin/activate; set -eu; $2" \
        </dev/null 2>&1 | tee /tmp/said
}

said() {
    grep -q "$1" /tmp/said || fail "it has not said: $1"
}

make_data() {
    user env 'python -c "
import os, numpy, PIL.Image
for i in range(40):
    os.makedirs(f\"photos/{i % 2}\", exist_ok=True)
    noise = numpy.random.default_rng(i).integers(0, 128, (32, 32, 3), numpy.uint8)
    PIL.Image.fromarray(noise + i % 2 * 127).save(f\"photos/{i % 2}/{i}.png\")"
        capstan pack photos packed
        mkdir data
        head -c 4194304 /dev/urandom >data/shard'
}

# train RESULTS LAUNCHER: one job trains, and the next resumes from its export.
train() {
    local job="$run --in packed=/photos --out $1=/run -- \
        $2 $example capstan:///photos capstan:///run/checkpoint"
    user env "$job --steps 7"
    said 'saved step 7,'
    user env "$job --steps 12"
    said 'resuming after step 7 of 12'
    said 'saved step 12,'
}

# read_together MPI HOSTS OPTIONS: each MPI has an environment of its own.
read_together() {
    user env "test -d $1 || { python -m venv --without-pip $1
        pip --python $1/bin/python install --quiet --no-compile '${wheel}[$1]'; }"
    user "$1" "CAPSTAN_REPORT=1 $run --in data=/data --in packed=/photos -- \
        mpirun $3 -n 4 ~/$1/bin/python /given/wheel_read.py"
    said "^$1: 4 ranks on $2 hosts have read"
    said 'shard: 4 ranks, .* 4194304 bytes from or to storage, .* last: two_phase'
}

step_train() {
    train results 'torchrun --nproc_per_node 2'
}

step_mpi() {
    read_together openmpi 1 --oversubscribe
    read_together mpich 1 ''
}

# What the wheel takes from a host is named where it is missing.
step_lacking() {
    ! user env "$run --mount mnt -- true" || fail "it mounts"
    said fusermount3
    ! user env "$run --provider 'tcp;ofi_rxm' -- true" || fail "it has a libfabric"
    said libfabric
    ! user env "capstan up --root /scratch/copies --servers 2 --copies 2" || fail "it has an etcd"
    said etcd
    ! user env "AWS_ENDPOINT_URL=http://127.0.0.1:9 AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b \
        $run --in s3://bucket/data=/data -- true" || fail "it has a libcurl"
    said libcurl
    user env "$run --in data=/data -- \
        env LD_PRELOAD=libcapstan_posix.so cmp data/shard /capstan/data/shard"
}

start_hosts() {
    local host
    DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-download --no-install-recommends \
        openssh-server iproute2 mount fuse3 >/tmp/said 2>&1 || fail "$(cat /tmp/said)"
    user env 'mkdir .ssh; ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519
        cp .ssh/id_ed25519.pub .ssh/authorized_keys'
    echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
    mkdir -p /run/sshd
    /given/hosts up 3
    for host in h1 h2 h3; do
        /given/hosts run $host /usr/sbin/sshd
    done
    on=(/given/hosts run h1)
    run="capstan run --scratch $HOSTS_STATE/disk --hosts h1,h2,h3"
}

# The hosts share the user's home, and only the first has activated the environment.
step_hosts() {
    start_hosts
    read_together openmpi 3 '-H h1:2,h2,h3 --bind-to none'
    read_together mpich 3 '-hosts h1,h2,h3'
    user env "$run --in data=/data --mount $HOSTS_STATE/disk/mnt -- \
        ssh h3 cmp data/shard $HOSTS_STATE/disk/mnt/data/shard"
    user env "pip install --quiet --no-compile '${wheel}[openmpi]'"
    # Gloo would offer the address of the host's name, which Debian makes 127.0.1.1.
    train results-of-hosts \
        'mpirun -x GLOO_SOCKET_IFNAME=eth0 -H h1,h2,h3 --bind-to none -n 3 ~/env/bin/python'
}

python3 -c 'import ctypes; assert ctypes.CDLL(None).umount2(b"/mnt", 2) == 0' # the old root
echo "127.0.1.1 $(uname -n)" >>/etc/hosts
ln -sf /proc/self/mounts /etc/mtab
ldconfig -p >/tmp/said
! grep -E 'lib(mpi|fabric|rocksdb|isal|sodium|fuse|curl|numa)' /tmp/said || fail "it is not fresh"
user env "pip install --quiet --no-compile '${wheel}[torch]'"
make_data
[ $# != 0 ] || set -- train mpi lacking hosts
for step; do
    printf '\n== Debian %s: %s\n' "$(cat /etc/debian_version)" "$step"
    "step_$step"
done
