# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# Directories keep their paths on hosts that an agent such as ssh reaches. The job is root's,
# as the agent of the test hosts needs.
job_user=root
. "$top_srcdir/tests/job/hosts.sh"
. "$top_srcdir/tests/job/own_paths.sh"
own_prepare

HOME=$home
mkdir bin
install /dev/stdin bin/ssh <<END
#!/bin/sh
while [ "\${1#-}" != "\$1" ]; do shift; done
HOSTS_STATE=$HOSTS_STATE exec "$hosts" agent "\$@"
END
install /dev/stdin bin/other <bin/ssh
PATH=$home/bin:$PATH
# The OpenBLAS of many programs starts threads before main().
echo '#include <pthread.h>
#include <unistd.h>
static void *rest(void *arg) { pause(); return arg; }
__attribute__((constructor)) static void start(void) { pthread_t t; pthread_create(&t, 0, rest, 0); }' |
    ${CC:-cc} -shared -fPIC -pthread -x c -o libthreads.so - || fail "the compiler"
echo '#include <unistd.h>
int main(int argc, char **argv) { return argc < 2 || execv(argv[1], argv + 1); }' |
    ${CC:-cc} -x c -o threaded - -x none -Wl,--no-as-needed "$home/libthreads.so" || fail "the compiler"

# The job starts on h1, which has no server.
cat >program <<END
echo new >run/new
[ "\$(ssh -x h2 ./static run/new)" = view ]
[ "\$(ssh h3 "cat 'run/new' |" $home/bin/ssh h2 cat - run/new | xargs)" = "new new" ]
[ "\$(echo ./static run/new | ssh h2)" = view ]
[ "\$(other h2 "\$CAPSTAN_VIEW/enter" ./static run/new)" = view ]
[ "\$("$hosts" run h3 ./threaded ./static run/new)" = view ]
END
on() {
    status=$1 words=$2
    shift 2
    runs "$status" "$words" --agent "$hosts agent" --hosts h2,h3 --import data --out run "$@"
}
on 0 "" sh -ex program
has run/new new
echo "ok: ssh, and launchers that hand the environment on"

if /usr/bin/python3 -c 'import mpi4py'; then
    on 0 "" mpirun --mca plm_rsh_agent "$home/bin/other" --mca btl tcp,self -H h2,h3 \
        /usr/bin/python3 "$top_srcdir/tests/job/own_paths_mpi.py" data run
    has run/step-1 11
    echo "ok: mpirun"
else
    echo "left out: mpirun, without mpi4py"
fi

# The program waits until the process has been found.
cat >missing <<END
env -u LD_PRELOAD "$home/bin/other" h3 env CAPSTAN_VIEW="\$CAPSTAN_VIEW" ./static run stop &
until python3 -c 'import os, sys; os.getxattr(*sys.argv[1:])' "\$CAPSTAN_VIEW"/h1.[0-9]* \\
    "user.capstan.missed.\${CAPSTAN_VIEW##*/}" 2>/dev/null; do
    sleep 0.2
done
touch stop
wait
END
on 125 "static (process" sh -e missing
grep -q ' on h3).*"$CAPSTAN_VIEW/enter" COMMAND' "$work/told" || fail "the missed process"
runs 125 "this host is not one of its own" --out run "$hosts" run h2 touch run/foreign
[ ! -e run/foreign ] || fail "a host outside the job has written"
soon is_tidy
echo "ok: a process that has missed the view"

mkdir -p forged/inside && touch forged/inside/hosts && chown -R 51001 forged
runs 125 "the job has ended" --out run env -u CAPSTAN_VIEW_HOST CAPSTAN_VIEW="$home/forged" true
echo "ok: another user's directory is no view"

# After SIGKILL to all of a job, the next one clears its mount.
as_user capstan run --scratch "$nvme" --import data sh -c 'touch ready; exec sleep 600' &
soon test -e ready
# shellcheck disable=SC2046
kill -9 $("$hosts" pids h1)
wait
runs 0 "" --import data true
soon is_tidy
echo "ok: a killed job's view"
