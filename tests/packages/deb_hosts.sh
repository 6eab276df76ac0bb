#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# What tests/packages/deb_inside.sh runs where the packages are installed, on four hosts that
# share that root and its user `somebody': servers on h1 and h2, ranks and mounts on h3
# and h4. First an administrator's cluster, by one edited file; cables are cut, servers
# killed and hosts started anew while ranks work. Then the user's own, by one command.
set -eu

hosts=/packages/hosts
export HOSTS_STATE=/tmp/hosts
home=/home/somebody

say() {
    printf '\n== hosts: %s\n' "$*"
}

fail() {
    echo "FAIL: $*"
    tail -n 20 $home/*.log
    exit 1
}

# on HOST COMMAND...: as root
on() {
    "$hosts" run "$@" </dev/null
}

# user HOST COMMANDS: of an ordinary user, as after login
user() {
    on "$1" runuser -l somebody -c "set -eu; $2"
}

# until_true COMMAND...
until_true() {
    local tries=0
    until "$@" >/dev/null 2>&1; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || return 1
        sleep 0.1
    done
}

# start HOST: its server, as the installed unit does
start() {
    local command log=$home/$1.log
    command=$(sed -n "s/^ExecStart=\(.*\)%H$/\1$1/p" /lib/systemd/system/capstan.service)
    : >"$log"
    # shellcheck disable=SC2086
    on "$1" setpriv --reuid capstan --regid capstan --init-groups $command >"$log" 2>&1 &
    until_true grep -q ready "$log" || fail "no server on $1"
}

# boot HOST: what runs there before anyone comes
boot() {
    on "$1" /usr/sbin/sshd
}

say "up"
touch /etc/hosts # each host has its own there
"$hosts" up 4
trap '"$hosts" down' EXIT
ssh-keygen -q -t ed25519 -N "" -f /root/key
install -d -o somebody -g somebody -m 700 $home/.ssh
install -o somebody -g somebody -m 600 /root/key $home/.ssh/id_ed25519
install -o somebody -g somebody /root/key.pub $home/.ssh/authorized_keys
echo "h1,h2,h3,h4 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
mkdir -p /run/sshd
for host in h1 h2 h3 h4; do
    boot $host
done
# The hosts share this machine's processors.
echo "mpi_yield_when_idle = 1" >>/etc/openmpi/openmpi-mca-params.conf

say "one edited file"
sed '/nvme02/,$s:/srv/capstan/:&h2-:; s/nvme01/h1/; s/nvme02/h2/; s/^auth: munge/auth: none/' \
    /usr/share/doc/capstan/examples/cluster.yaml >/etc/capstan/cluster.yaml
install -d -o capstan /srv/capstan/{,h2-}{1..6}
on h1 capstan check
start h1
start h2
on h4 capstan check
on h4 capstan status
on h4 capstan mkdir /data
on h4 capstan chown somebody /data

say "an MPI job"
cp /packages/shared_file.c $home
user h3 'mpicc -O2 shared_file.c -o shared_file
    mpirun -H h3:2,h4:2 ./shared_file capstan:/data/shared'

say "a training loop"
user h4 'mkdir images
    python3 /packages/deb_train.py make images
    capstan pack images capstan:/data/images
    mpirun -H h3,h4 python3 /packages/deb_train.py capstan:/data/images'

say "mounts on two hosts"
echo "/etc/capstan/cluster.yaml /mnt fuse.capstan defaults,_netdev 0 0" >>/etc/fstab
on h3 mount /mnt
on h4 mount /mnt
user h3 'echo "from h3" >/mnt/data/note'
user h4 'grep -x "from h3" /mnt/data/note; mv /mnt/data/note /mnt/data/moved'
user h3 'grep -x "from h3" /mnt/data/moved; ! test -e /mnt/data/note'

cable() {
    "$hosts" link h1 down
    sleep 5
    "$hosts" link h1 up
}

server() {
    # shellcheck disable=SC2046
    kill -KILL $(pgrep -f "capstan-server --name h2")
    sleep 2
    start h2
}

host() {
    "$hosts" crash h2
    "$hosts" start h2
    boot h2
    start h2
}

rounds() {
    [ "$(grep -c good $home/job.log)" -ge "$1" ]
}

# MPI_File_close ends the job if a host was lost with writes that it had not synced.
is_aborted() {
    grep -q "close: .* started anew after changes that had not been synced" $home/job.log &&
        grep -q "the job ends, because" $home/job.log
}

rounds_or_abort() {
    rounds "$1" || is_aborted
}

# disturbed WHAT: lose it while ranks write and read; they go on when it is back
disturbed() {
    local job
    say "ranks lose a $1"
    rm -f $home/stop
    user h3 'mpirun -H h3:2,h4:2 ./shared_file capstan:/data/shared stop' >$home/job.log 2>&1 &
    job=$!
    until_true rounds 1 || fail "ranks do nothing"
    "$1"
    until_true rounds_or_abort $(($(grep -c good $home/job.log) + 2)) ||
        fail "ranks do not go on"
    touch $home/stop
    if ! wait "$job"; then
        [ "$1" = host ] && is_aborted || fail "the job failed"
        ! grep ^shared_file: $home/job.log || fail "more than the close has failed"
        echo "the job is told of unsynced writes, and writes its files anew"
        user h3 'mpirun -H h3:2,h4:2 ./shared_file capstan:/data/shared' >$home/job.log 2>&1 ||
            fail "the files cannot be written anew"
    fi
    tail -n 1 $home/job.log
}
disturbed cable
disturbed server

# The ranks may be between two files when the host goes. This job is not.
cat >$home/unsynced.py <<'END'
import os, time
from mpi4py import MPI
file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/data/unsynced", MPI.MODE_CREATE | MPI.MODE_RDWR)
file.Sync()
file.Write_at(0, bytes(32 << 20))
open("written", "w").close()
while os.path.exists("written"):
    time.sleep(0.1)
try:
    file.Sync()
except MPI.Exception as error:
    print(error)
file.Set_size(0)
file.Close()
END
user h4 'mpirun -n 1 python3 unsynced.py' >$home/unsynced.log 2>&1 &
writer=$!
until_true test -e $home/written || fail "nothing is written"
disturbed host
rm $home/written
wait "$writer" || fail "the job whose sync has failed cannot go on"
grep -q "h2): .* started anew after changes that had not been synced" $home/unsynced.log ||
    fail "the job is not told what a host's loss of power may cost"
user h3 'grep -x "from h3" /mnt/data/moved'
on h3 umount /mnt
on h4 umount /mnt
until_true on h4 capstan status || fail "the copies on h2 do not get in sync"
on h4 capstan fsck
on h4 capstan scrub --quiet

say "one command"
user h3 'capstan up --hosts h1,h2,h3,h4
    mpirun -H h3:2,h4:2 ./shared_file capstan:/shared
    capstan down --purge
    capstan ls /data | grep -x shared'
