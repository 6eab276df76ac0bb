# SPDX-License-Identifier: BSD-3-Clause
# `capstan top --by`: the bytes that programs have moved appear under their jobs, users and host,
# by each way into the cluster; ordinary users see only their own.
. "$top_srcdir/tests/auth/users.sh"
need_fuse
need_isolation

munge_up --servers 2 --stripe-size 65536
{ "$capstan" mkdir /d && "$capstan" chmod 777 /d; } || fail "directory"
head -c 1048576 /dev/urandom >"$work/data"
chmod 644 "$work/data"
mnt=$work/mnt
as_one="setpriv --reuid $one --regid $one --clear-groups env"
as_two="setpriv --reuid $two --regid $two --clear-groups env"
unset SLURM_JOB_ID
export CAPSTAN_READAHEAD=0 # so that bytes are exact

# shows BY CHECK LOAD [RUN...]: as tests/admin/top.py, with `top' run by RUN
shows() {
    by=$1 check=$2 load=$3
    shift 3
    timeout 300 python3 "$top_srcdir/tests/admin/top.py" "$check" "$load" \
        "$@" "$capstan" top --by "$by" || fail "by $by: $load"
}

refused "user, job or host" "$capstan" top --by group
refused "give --by" "$capstan" top --json

echo "--- commands, the preload library, Python and MPI-IO"
"$capstan" put "$work/data" /d/shared || fail "put"
shows job "
    rows[$one, 11].written == 8 * M and rows[$two, 4294967295].written == M and
    rows[$one, 11].ops > 4 * rows[$two, 4294967295].ops and rows[$two, 0].read == 2 * M and
    rows[0, 13].read == M and rows[0, 14].read == M and rows[0, 0].ops == 0 and
    rows[0, 15].read > 0 and rows[0, 15].written > 0" "
    for n in 1 2 3 4 5 6 7 8; do $as_one SLURM_JOB_ID=11 $capstan put $work/data /d/busy\$n; done
    $as_two SLURM_JOB_ID=4294967295 $capstan put $work/data /d/quiet
    $as_two SLURM_JOB_ID=4294967297 $capstan get /d/shared - >/dev/null
    $as_two SLURM_JOB_ID=12x $capstan get /d/shared - >/dev/null
    SLURM_JOB_ID=13 LD_PRELOAD=$preload cat /capstan/d/shared >/dev/null
    SLURM_JOB_ID=14 /usr/bin/python3 -c 'from capstan import _client; _client.File(\"/d/shared\").read()'
    SLURM_JOB_ID=15 $MPIRUN --oversubscribe -n 2 $top_builddir/tests/cluster/shared_file capstan:/d/mpi"

echo "--- users and hosts"
both="$as_one SLURM_JOB_ID=21 $capstan get /d/shared - >/dev/null
      $as_one SLURM_JOB_ID=22 $capstan get /d/shared - >/dev/null
      $as_two SLURM_JOB_ID=21 $capstan get /d/shared - >/dev/null"
shows user "rows[$one].read == 2 * M and rows[$two].read == M" "$both"
shows host "rows['$(uname -n)'].read == 3 * M" "$both"
# shellcheck disable=SC2086  # words
{
    shows job "list(rows) == [($two, 21)] and rows[$two, 21].read == M" "$both" $as_two
    shows user "list(rows) == [$two]" "$both" $as_two
    shows host "rows['$(uname -n)'].read == M" "$both" $as_two
}
as_user $two "$capstan" top --by user --rounds 1 | grep -q "only your own" || fail "no word of others"

echo "--- totals, locks and the level of the logs"
as_user $two "$capstan" top --by job --totals | grep -Eq "^ +[0-9]+ +[1-9][0-9.]+ .* 21 " ||
    fail "no totals of a finished job"
refused "only an administrator" as_user $two "$capstan" log debug
mount_up "$work/locks"
# Until a server has told the mount that it may speak for others, a lock is listed as the mount's own.
flock "$work/locks/d/shared" true
# shellcheck disable=SC2086  # words
for asker in "$one $as_one" "$two $as_two" "0 env"; do
    set -- $asker
    who=$1
    shift
    $as_one flock "$work/locks/d/shared" sh -c "touch $work/locks/d/held.$who
        until [ -e $work/locks/d/seen.$who ]; do sleep 0.05; done" &
    soon test -e "$work/locks/d/held.$who"
    "$@" "$capstan" requests >"$work/listed" || :
    held=$(grep -c "^held .* flock" "$work/listed") || :
    touch "$work/locks/d/seen.$who"
    wait $!
    [ "$held" = $((who == two ? 0 : 2)) ] || fail "user $who sees $held locks of user $one: $(cat "$work/listed")"
done
! as_user $two "$capstan" log --mount "$work/locks" debug || fail "a user has set the mount's level"

# Threads of two jobs read at once, so that the mount queues and joins their reads.
cat >"$work/job.py" <<'END'
import os, random, sys, threading, time
random.seed(os.getenv("CAPSTAN_SEED"))

path, count = sys.argv[1], int(sys.argv[2])
fd = os.open(path, os.O_RDWR | os.O_CREAT)
source = os.open(os.path.dirname(path) + "/shared", os.O_RDONLY | os.O_DIRECT)

def settle():
    """A loaded mount may learn a thread's job only after its first requests."""
    for _ in range(5):
        os.statvfs(path)
        time.sleep(0.1)

def read():
    settle()
    for _ in range(count):
        assert len(os.pread(source, 4096, 4096 * random.randrange(256))) == 4096

threads = [threading.Thread(target=read) for _ in range(4)]
for thread in threads:
    thread.start()
settle()
for _ in range(count):
    os.write(fd, bytes(4096))
time.sleep(0.3)
for thread in threads:
    thread.join()
END
for way in "" --close-to-open; do
    echo "--- a mount $way"
    # shellcheck disable=SC2086  # none, or one word
    SLURM_JOB_ID=99 mount_up "$mnt" $way
    shows job "
        (rows[$one, 31].read, rows[$one, 31].written) == (16 * M, 4 * M) and
        (rows[$two, 32].read, rows[$two, 32].written) == (4 * M, M) and rows[$two, 0].written == M" "
        $as_one SLURM_JOB_ID=31 /usr/bin/python3 $work/job.py $mnt/d/one$way 1024 & busy=\$!
        $as_two SLURM_JOB_ID=32 /usr/bin/python3 $work/job.py $mnt/d/two$way 256
        wait \$busy
        $as_two NOT_SLURM_JOB_ID=33 cp $work/data $mnt/d/none$way"
    # The environment of a process cannot be read while execve(2) closes its files.
    cp /bin/sh "$mnt/d/sh$way" || fail "cp"
    timeout 100 python3 - "$mnt/d/sh$way" <<'END' || fail "programs that start from the mount"
import os, sys
held = os.open(sys.argv[1], os.O_RDONLY)
for _ in range(20):
    if os.fork() == 0:
        os.execv(sys.argv[1], ["sh", "-c", ":"])
    assert os.wait()[1] == 0
END
    "$capstan" umount "$mnt" || fail "umount"
done

echo "--- the manual's command, and servers that are away"
(while [ ! -e "$work/stop" ] && SLURM_JOB_ID=41 "$capstan" get /d/shared - >/dev/null; do :; done) &
background=$!
first_is_busy() {
    "$capstan" top --by job --rounds 1 --rows 1 | tee "$work/table" | sed -n 2p | grep -q ' 41  *root$'
}
soon first_is_busy
: >"$work/stop"
wait $background
background=
cat "$work/table"
[ "$(wc -l <"$work/table")" = 2 ] || fail "--rows"
kill -9 "$(server_pid s2)"
gives 1 "server s2" top --by job --rounds 1 --json
grep -q '"is_complete": false' "$work/said" || fail "no table without a server"
kill -9 "$(server_pid s1)"
gives 1 "server s1" top --by job
