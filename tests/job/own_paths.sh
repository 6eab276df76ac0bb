# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# For the tests of directories that keep their paths. To be sourced after hosts.sh or slurm.sh.
#
#   own_prepare                    make data/, which has first and sub/second, and ./static
#   runs STATUS WORDS ARGUMENT...  `capstan run` on h1 ends so; its output is in $work/told
#   has FILE TEXT
#   is_tidy                        no job has left a file or a mount
own_prepare() {
    open_fuse
    as_user test -x "$capstan" || skip "other users have no access to $top_builddir"
    as_user unshare -U true || skip "no user namespaces"
    as_user sh -c 'mkdir -p data/sub && echo 1 >data/first && echo 2 >data/sub/second'
    # static FILE [STOP]: prints the type of the file's file system, and waits for STOP.
    ${CC:-cc} -static -x c -o static - <<'END' || skip "no static programs"
#include <stdio.h>
#include <sys/vfs.h>
#include <unistd.h>
int main(int argc, char **argv)
{
    struct statfs fs;

    puts(statfs(argv[1], &fs) != 0 ? "none" : fs.f_type == 0x65735546 ? "view" : "real");
    fflush(stdout);
    while (argc > 2 && access(argv[2], F_OK) != 0)
        usleep(20000);
    return 0;
}
END
}

runs() {
    status=$1 words=$2 rc=0
    shift 2
    as_user timeout 300 capstan run --scratch "$nvme" --targets 1 "$@" >"$work/told" 2>&1 || rc=$?
    cat "$work/told"
    [ $rc -eq "$status" ] || fail "$*: status $rc"
    [ -z "$words" ] || grep -qF -- "$words" "$work/told" || fail "$* does not say '$words'"
}

has() {
    [ "$(cat "$1")" = "$2" ] || fail "$1 has '$(cat "$1")', not '$2'"
}

is_tidy() {
    for host in $(seq -f h%g "$job_hosts"); do
        ! "$hosts" run "$host" grep "$nvme.*fuse.capstan" /proc/mounts || return
    done
    is_clean
}
