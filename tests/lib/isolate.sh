# SPDX-License-Identifier: BSD-3-Clause
# The first process in a test's namespaces, which driver.sh has made.
#
#     sh isolate.sh DIRECTORY COMMAND...
#
# The command gets empty /tmp, /var/tmp and /dev/shm, in which only this tree and the
# directories of its environment show. DIRECTORY holds them. Its network is loopback alone, and
# tests/lib/outside runs downloads. All its processes and mounts end with this process.
#
# A test that leaves a process behind has failed.
set -eu

private=$1
shift
linger_seconds=${TEST_LINGER_SECONDS:-30} # daemons may still be ending

# cover DIR: replace it by one below $private.
cover() {
    mkdir -p "$private$1"
    chmod 1777 "$private$1"
    env -u JOBS_OWNER -u OLDPWD "tree=${0%/tests/lib/*}" | tr '=:' '\n' | grep "^$1/." |
        LC_ALL=C sort -u | while read -r named; do
        [ ! -d "$named" ] || [ -e "$private$named" ] ||
            mount --mkdir=755 --rbind "$named" "$private$named"
    done
}

# Mounts that the machine has would keep their daemons alive, and answer `capstan requests`.
umount --all --lazy --no-canonicalize --types fuse.capstan 2>/dev/null || [ "$(id -u)" != 0 ]
mkdir -m 755 "$private"
mount --mkdir -t tmpfs tmpfs "$private/dev/shm"
for shared in /dev/shm /var/tmp /tmp; do
    cover $shared
done
cd -P .
here=$PWD
cd "$private"
for shared in dev/shm var/tmp tmp; do
    mount --no-canonicalize --rbind $shared /$shared
done
cd "$here"
if [ "$(id -u)" = 0 ]; then
    mount --mkdir -t tmpfs -o mode=755 tmpfs /run/netns
    mount --mkdir -t tmpfs -o mode=755 tmpfs /etc/netns
else
    # fusermount3 gains no rights in a user namespace, so FUSE needs the one to mount.
    kept=-all
    [ ! -w /dev/fuse ] || kept=-all,+sys_admin
    set -- setpriv --inh-caps $kept --ambient-caps $kept "$@"
fi

export CAPSTAN_TEST_OUTSIDE=/tmp/.outside
mkfifo -m 600 $CAPSTAN_TEST_OUTSIDE
"${0%/*}/outside" --serve &
server=$!

# shellcheck disable=SC2016
unshare --net sh -c 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"' - "$@" &
test=$!
# The test gets the time to release what no namespace holds, such as loop devices.
trap 'kill -TERM $test; wait $test; exit 99' HUP INT TERM
status=0
wait $test || status=$?
trap 'exit 99' HUP INT TERM
[ $status = 0 ] || [ $status = 77 ] || exit $status

kill $server
wait $server 2>/dev/null || :
for _ in $(seq $((linger_seconds * 10))); do
    set -- /proc/[0-9]*
    [ $# -gt 1 ] || exit $status
    sleep 0.1
done
echo "FAIL: processes were left behind:"
ps -N -p 1 -C ps -o pid,user,stat,args
exit 1
