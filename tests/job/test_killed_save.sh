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
echo "ok: half a checkpoint"

runs 3 "" "save('a.pt'); os._exit(3)"
has "new old old old"
runs 137 "" "
fd = save('a.pt'); worker = subprocess.Popen(['sleep', '600'], stdout=fd); os.close(fd)
worker.kill(); worker.wait(); os.kill(os.getpid(), signal.SIGKILL)"
has "new old old old"
runs 137 "a file that the program was writing may be incomplete" "
save('loss.csv'); time.sleep(0.1); os.close(save('a.pt')); os.kill(os.getpid(), signal.SIGKILL)"
has "new old old new"
gives 0 "the program died with files open" run --scratch scratch --out out=/run true
echo "ok: exits, killed workers and metrics"
