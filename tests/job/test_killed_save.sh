# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# A program is killed while it overwrites a checkpoint on the mount of `capstan run`. The
# repository keeps the commit before, and the newer files aside. Other deaths hold nothing back.
. "$top_srcdir/tests/posix/lib.sh"

need_fuse
need python3
cd "$work" || exit 99
unset SLURM_JOB_ID
end_all() {
    for left in "$work"/scratch/*; do "$capstan" down --root "$left" || :; done
    end
}
trap end_all EXIT
mkdir mnt out

# runs STATUS WORDS PYTHON
runs() {
    for name in a.pt b.pt loss.csv latest; do printf old >out/$name; done
    gives "$1" "$2" run --scratch scratch --mount mnt --out out=/run -- python3 -Sc "
import os, signal, subprocess, threading, time
os.chdir('mnt/run')
threading.Thread(target=signal.pause, daemon=True).start()
def save(name):
    fd = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.write(fd, b'new')
    return fd
$3"
}
# has TEXT: of a.pt, b.pt, latest and loss.csv
has() {
    [ "$(paste -d ' ' out/*)" = "$1" ] || fail "the repository has $(grep -r '' out)"
}

runs 143 "has not closed it" "
os.close(save('b.pt')); save('a.pt'); subprocess.run('true', close_fds=False)
os.kill(os.getpid(), signal.SIGTERM); signal.pause()"
has "old old old old"
[ "$(cat out/.capstan-commits/aside/*/?.pt)" = newnew ] || fail "the newer files are lost"
runs 0 "" "os.close(save('latest'))"
runs 75 "has not closed it" "
if os.fork() == 0:
    save('a.pt'); os.kill(os.getpid(), signal.SIGKILL)
os.wait(); os.close(save('status'))"
has "old old old old"
echo "ok: half a checkpoint"

runs 3 "" "save('a.pt'); os._exit(3)"
has "new old old old"
runs 137 "" "
fd = save('a.pt'); worker = subprocess.Popen(['sleep', '600'], stdout=fd); os.close(fd)
worker.kill(); worker.wait(); os.kill(os.getpid(), signal.SIGKILL)"
has "new old old old"
echo "ok: exits and killed workers"

# A log is never unfinished, and withholds nothing.
runs 137 "/out, clean, " "
os.write(save('loss.csv'), b'\n'); time.sleep(0.1); os.close(save('a.pt'))
os.kill(os.getpid(), signal.SIGKILL)"
has "new old old new"
"$capstan" commits out | tail -n 2 | grep -q ' clean$' || fail "a log has made a commit doubtful"
runs 137 "/out, clean, " "
log = os.open('../run/new.bin', os.O_WRONLY | os.O_CREAT | os.O_APPEND); os.write(log, bytes(9))
os.kill(os.getpid(), signal.SIGKILL)"
"$capstan" commits out | tail -n 2 | grep -q doubtful && fail "an appended file is unfinished"
rm out/new.bin
echo "ok: logs"

# A save by rename goes out beside an unfinished file, which is named until it is written anew.
runs 137 "may be cut short: b.pt" "
save('b.pt'); time.sleep(0.1); os.close(save('next')); os.rename('next', 'a.pt')
os.kill(os.getpid(), signal.SIGKILL)"
has "new new old old"
for _ in 1 2 3; do
    echo status | gives 0 "may be cut short: b.pt" run --scratch scratch --out out=/run \
        "$capstan" put - /run/latest
done
clean=$("$capstan" commits out | awk '/ clean$/ { last = $1 } END { print last }')
grep "last commit: .* which is doubtful, and $clean is clean, .* s old" said || fail "the report"
gives 0 "" run --scratch scratch --out older=/run "$capstan" sync --commit "$clean" out capstan:/run
[ "$(cat older/b.pt)" = old ] || fail "attempts without progress have destroyed the checkpoint"
echo "ok: a doubtful commit"
