# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# Directories keep their paths in an ordinary user's job on one host.
job_hosts=1
. "$top_srcdir/tests/job/hosts.sh"
. "$top_srcdir/tests/job/own_paths.sh"
own_prepare

as_user sh -c 'mkdir -p run/sub && echo old >run/old && ln -s run link'
cat >program <<END
[ "\$($home/static .) \$($home/static $home/data) \$($home/static $home)" = "view view real" ]
cat ../../data/first $home/data/sub/second ../old >$home/link/sum
[ "\$(id -u) \$(grep -c '^CapEff:.0*\$' /proc/self/status)" = "\$(stat -c %u $home) 1" ]
ln -s $home/run/sum absolute
cmp absolute ../sum
rm ../old
! touch $home/data/new
touch $home/ready
until [ -e $home/go ]; do sleep 0.1; done
END
(cd run/sub && runs 0 "" \
    --import ../../data/ --out "$home/link" sh -e "$home/program") &
background=$!
soon test -e ready
[ "$(as_user ./static run)" = real ] || fail "another process sees the view"
touch go
wait $background || fail "the first job"
background=
! grep "point outside" "$work/told" || fail "a link within the output"
grep -q "new.*Read-only file system" "$work/told" || fail "a write below the import"
runs 1 "Read-only file system" --import data touch data/new
runs 1 "" --import data false
! grep "in place of --import" "$work/told" || fail "a program that has written nothing gets advice"
[ "$(xargs <run/sub/absolute)" = "1 2 old" ] || fail "the result"
[ "$(echo run/* data/*)" = "run/sub run/sum data/first data/sub" ] || fail "$(ls run data)"
echo "ok: relative paths, links, and a removal"

as_user sh -c 'ln -s ../run data/results && ln -s none data/dangling'
runs 0 "" --out 'data/a[1]/out' --import data --out run sh -ec '
    echo 3 >"data/a[1]/out/third"; cp data/first data/results/copy; cmp run/copy data/first
    ! touch "data/a[1]/new"'
rm data/results data/dangling
as_user sh -c 'mkdir farm && ln -s ../data/first farm'
runs 0 "--copy-links imports that" --import farm sh -c '[ $(./static farm/first) = real ]'
runs 0 "" --import farm --copy-links sh -c '[ $(./static farm/first) = view ]'
rm farm/first
runs 0 "" --out data --import data/sub sh -ec '
    cat data/sub/second data/a?1?/out/third >data/both; ! rm data/sub/second'
[ "$(cat data/both data/sub/second run/copy | xargs)" = "2 3 2 1" ] || fail "nested directories"
echo "ok: one directory within another"

if /usr/bin/python3 -c 'import mpi4py'; then
    for step in 1 2; do
        runs 0 "" --import data --out steps mpirun --oversubscribe -n 2 \
            /usr/bin/python3 "$top_srcdir/tests/job/own_paths_mpi.py" data steps
        has steps/step-$step 11
    done
    echo "ok: MPI-IO takes the driver, and glob finds its files"
else
    echo "left out: MPI-IO, without mpi4py"
fi

if /usr/bin/python3 -c 'import numpy'; then
    as_user sh -ec 'mkdir -p set/few/a set/many/a linked farm/a; echo 4 >set/few/a/x; echo 5 >set/few/a/y
        seq 400 | split -l 1 - set/many/a/; for set in few many; do capstan index --format raw set/$set; done
        cp -a set/few outside; ln -s ../set/few/a linked; ln -s $PWD/outside/a/? farm/a
        cp outside/index linked; cp outside/index farm' || fail "the index"
    package="/usr/bin/python3 $top_srcdir/tests/job/own_paths_package.py"
    for launcher in env "mpirun --oversubscribe -n 1"; do
        [ "$launcher" = env ] || /usr/bin/python3 -c 'import mpi4py' || continue
        # shellcheck disable=SC2086
        runs 0 "" --import set --import farm --out linked $launcher $package
    done
    [ -s linked/.saves/state ] || fail "the checkpoint"
    echo "ok: the Python package goes past the mount"
else
    echo "left out: the Python package, without NumPy"
fi

# Others change the directories during a job, and between two jobs on a shared cluster.
as_user capstan up --root "$nvme/shared" --targets 1 || fail "no shared cluster"
guest() {
    as_user capstan run --root "$nvme/shared" --scratch "$nvme" --import farm --out guest sh -ec "$1" ||
        fail "the guest's $1"
}
as_user touch farm/gone
guest 'touch guest/a guest/b; echo >ready; until [ ! -e ready ]; do sleep 0.1; done; rm guest/b' &
background=$!
soon test -s ready
as_user sh -c 'echo 6 >guest/added && rm ready farm/gone'
wait $background || exit 1
background=
[ "$(echo guest/*)" = "guest/a guest/added" ] || fail "after the guest: $(ls guest)"
rm guest/a
guest '[ "$(echo guest/*)" = guest/added ]; [ ! -e farm/gone ]'
rm -r guest
guest '[ -z "$(ls -A guest)" ]'
as_user capstan chmod --root "$nvme/shared" 555 "$home" || fail "chmod"
for option in --import --out; do
    as_user capstan run --root "$nvme/shared" --scratch "$nvme" $option data true 2>&1 |
        grep DIR=/PATH || fail "$option names no remedy for a closed directory"
done
as_user capstan down --purge --root "$nvme/shared" || fail "down"
echo "ok: a shared cluster shows the directories as they are"

runs 2 "--import keeps the path" --in data true
runs 2 "takes a directory, or REPOSITORY=/PATH" --out s3://bucket/run true
runs 2 "--out takes a directory" --out static true
runs 2 "lies within the --out" --out run --out link/sub true
runs 2 "lies within the --out" --out run --import link true
runs 127 "./none: No such file" --out run ./none
echo "ok: wrong input"

${CC:-cc} -x c -o forbid - <<'END' || fail "the compiler"
/* Runs a command as on a host that allows no user namespaces. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
                                  BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_unshare, 0, 1),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};

    if (argc > 1 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){4, rules}) == 0)
        execvp(argv[1], argv + 1);
    return 99;
}
END
as_user() {
    "$hosts" run h1 ./forbid setpriv --reuid user --regid user --clear-groups env HOME="$home" "$@"
}
# is_refused WORDS: for that cause, before anything starts. The command that is printed works.
is_refused() {
    rm -rf moved
    runs 125 "$1" --import=data --out "$home/moved" -- cp data/first "$home/moved/it's"
    [ ! -e moved ] || fail "the refused job has begun"
    as_user sh -c "$(tail -n 1 "$work/told")" || fail "the remedy"
    has "moved/it's" 1
}
is_refused "allows no user namespaces"
as_user rmdir "$nvme/capstan-$(stat -c %u .)-moved"
"$hosts" run h1 chmod 600 /dev/shm/fuse
is_refused "mount nothing by FUSE"
soon is_tidy
echo "ok: hosts that can have no view"
