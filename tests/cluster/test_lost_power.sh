# SPDX-License-Identifier: BSD-3-Clause
# Real processes that sync after a server was killed, and after its machine, as
# the server of the tests is made to believe, has lost power: ranks of which one
# writes and another syncs, and programs below the preload library's prefix and
# on a mount. (What is really lost: tests/sim/test_lost_power.)
. "$top_srcdir/tests/posix/lib.sh"

CAPSTAN_SERVER=$top_builddir/tests/cluster/fault_server
TEST_BOOT_ID=$work/boot_id
export CAPSTAN_SERVER TEST_BOOT_ID
nstarts=0

# The machine starts: its servers, killed before, come back.
machine_up() {
    nstarts=$((nstarts + 1))
    echo "start $nstarts" >"$TEST_BOOT_ID"
    servers_up
}

servers_up() {
    cluster_up --servers 2 --targets 1 --stripe-size 65536
}

wait_for() {
    tries=0
    until [ -e "$1" ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "no $1 in 60 s: $(cat "$work/out")"
        sleep 0.1
    done
}

# Fail a sync that is none of the waiting program's, as the cleaner's can be.
fail_a_sync() {
    for target in "$root"/s?/t?; do echo "sync EIO" >"$target/faults"; done
    head -c 300000 /dev/zero >"$work/zeros"
    gives 1 "Input/output error" put "$work/zeros" /failed
    rm "$root"/s?/t?/faults
}

# between ok|lost COMMAND...: kill a server when the command has written, start
# it again, on the same machine or a new one, and let the command go on.
between() {
    what=$1
    shift
    rm -f "$work/written" "$work/go"
    "$@" >"$work/out" 2>&1 &
    background=$!
    wait_for "$work/written"
    [ -z "${has_bad_disk-}" ] || fail_a_sync
    kill -9 "$(server_pid s1)" "$(server_pid s2)"
    if [ "$what" = lost ] && [ -z "${has_bad_disk-}" ]; then machine_up; else servers_up; fi
    touch "$work/go"
    wait "$background" || fail "$what: $*: $(cat "$work/out")"
    background=
    cat "$work/out"
}

# Threads write, so that several sessions of a mount do; one syncs.
cat >"$work/posix.py" <<'END'
import errno, os, sys, threading, time
path, work, what = sys.argv[1:]

def write(fd):
    def part(n):
        for i in range(n, 64, 8):
            os.pwrite(fd, bytes([n]) * 4096, i * 4096)
    threads = [threading.Thread(target=part, args=(n,)) for n in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

def expect(call):
    try:
        call()
        code = 0
    except OSError as e:
        code = e.errno
    assert code == (errno.EIO if what == "lost" else 0), (path, call, code)

fd = os.open(path, os.O_CREAT | os.O_RDWR)
write(fd)
open(work + "/written", "w").close()
while not os.path.exists(work + "/go"):
    time.sleep(0.05)
if what == "lost" and path == "/capstan/preload":
    expect(lambda: os.execv("/bin/false", ["false"]))
for i in range(4):
    expect(lambda: os.fsync(fd))
child = os.fork()
if child == 0:
    try:
        expect(lambda: os.fsync(fd))
    except BaseException as e:
        print(e, flush=True)
        os._exit(1)
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0, "the child's fsync"
os.ftruncate(fd, 0)
write(fd)
os.fsync(fd)
os.close(fd)
fd = os.open(path, os.O_RDWR)
write(fd)
os.fsync(fd)
os.close(fd)
fd = os.open(path, os.O_RDWR)
write(fd)
os.execv("/bin/echo", ["echo", path, what])
END

# Machines that stop in order lose nothing: copies need not be filled again.
whole() {
    tries=0
    until "$capstan" status >/dev/null 2>&1; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "$("$capstan" status)"
        sleep 0.1
    done
}

stop_in_order() {
    command -v etcd >/dev/null || { echo "left out: copies, without etcd"; return 0; }
    cluster_up --copies 2
    whole
    "$capstan" down --root "$root"
    machine_up
    whole
    [ "$(counter copied_bytes)" = 0 ] || fail "copies were filled again"
}

machine_up
for what in ok lost; do
    for n in 1 3; do
        between $what mpi $n "$top_builddir/tests/cluster/lost_power" \
            capstan:/ranks "$work" $what
    done
    between $what preloaded python3 "$work/posix.py" /capstan/preload "$work" \
        $what
done
# After a failed sync, one restart of the server counts as the machine's. The second
# time, the disk does not take the mark.
for has_bad_disk in yes "" yes ""; do
    what=${has_bad_disk:+lost}
    between "${what:-ok}" preloaded python3 "$work/posix.py" /capstan/preload "$work" "$what"
    [ -n "$has_bad_disk" ] || for mark in "$root"/s?/t?/failure; do
        rm -r "$mark" && mkdir "$mark"
    done
done
between lost mpi 3 "$top_builddir/tests/cluster/lost_power" capstan:/closed \
    "$work" closed
[ "$(grep -c 'close: capstan:/closed: .*: write the file anew' "$work/out")" = 1 ] ||
    fail "the close does not tell once which file lost data"
[ -r /dev/fuse ] && [ -w /dev/fuse ] || {
    echo "left out: a mount, without /dev/fuse"
    stop_in_order
    exit 0
}
mount_up "$work/mnt"
for what in ok lost; do
    between $what python3 "$work/posix.py" "$work/mnt/file" "$work" $what
done
"$capstan" umount "$work/mnt"
stop_in_order
