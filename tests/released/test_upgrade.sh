# SPDX-License-Identifier: BSD-3-Clause
# An upgrade without a stop, on three hosts with two copies. A fourth runs a job of the previous
# release, the model test on a mount of that release, and a job of this one, which compare every
# byte. The servers are upgraded one at a time, one goes back and forward again, the upgrade is
# finished, the mount gets this release while in use, and a host is lost.
#
# Without CAPSTAN_TEST_SHORT old and new servers are also killed while they mix.
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/hosts.sh"
need_fuse
need etcd
/usr/bin/python3 -c 'import mpi4py' 2>/dev/null || skip "no mpi4py"

root=$HOSTS_STATE/disk/root
old=$(tool old)
old_server=$previous/build/src/server/capstan-server
release=$("$capstan" --version | cut -d ' ' -f 2)
loads=

# start_job old|new
start_job() {
    # Two mpiruns that start together can fail to make the session directory that they share.
    mkdir "$work/tmp-$1"
    # shellcheck disable=SC2016
    "$hosts" run h4 sh -c '. "$top_srcdir/tests/released/mixed.sh"; root=$1; shift; as "$@"' \
        sh "$root" "$1" env TMPDIR="$work/tmp-$1" \
        "$MPIRUN" --oversubscribe --bind-to none -n 2 /usr/bin/python3 \
        "$top_srcdir/tests/released/upgrade_load.py" "job-$1" "$work" \
        >"$work/job-$1.log" 2>&1 </dev/null &
    loads="$loads $!"
}

# The keeper hands its environment to the next daemon. As in an installation, the new library
# takes the old one's place; a build tree's wrapper would name the old one for ever.
install_library() { ln -sfn "$1/src/client/.libs" "$work/lib"; }

start_mount() {
    mkdir "$work/mnt" "$work/oracle"
    install_library "$previous/build"
    on h4 0 "" env LD_LIBRARY_PATH="$work/lib" "$previous/build/src/posix/.libs/capstan-fuse" \
        --cluster "$root/cluster.yaml" --log "$work/mount.log" "$work/mnt"
    on h4 0 "" mkdir "$work/mnt/model"
    # shellcheck disable=SC2016
    "$hosts" run h4 sh -ec 'seed=0
        until [ -e "$2/stop" ]; do
            seed=$((seed + 1))
            "$1" "$2/mnt/model" "$2/oracle" $seed 1 100
            echo $seed >"$2/model.next" && mv "$2/model.next" "$2/model"
            sleep 0.2
        done' sh "$top_builddir/tests/posix/model" "$work" >"$work/model.log" 2>&1 </dev/null &
    loads="$loads $!"
}

rounds_of() {
    cat "$work/$1" 2>/dev/null || echo 0
}

# goes_on WHEN: each load does a whole round from now on
goes_on() {
    set -- "$1" job-old $(($(rounds_of job-old) + 2)) job-new $(($(rounds_of job-new) + 2)) \
        model $(($(rounds_of model) + 2))
    when=$1
    shift
    for _ in $(seq 2400); do
        for pid in $loads; do
            kill -0 "$pid" 2>/dev/null || fail "a load has ended $when: $(tail -n 30 "$work"/*.log)"
        done
        while [ $# -gt 0 ] && [ "$(rounds_of "$1")" -ge "$2" ]; do
            shift 2
        done
        [ $# -gt 0 ] || { echo "the loads go on $when"; return; }
        sleep 0.1
    done
    fail "$1 stands still $when"
}

# upgrade STATUS WORDS ARG...
upgrade() {
    wanted=$1 words=$2
    shift 2
    on h4 "$wanted" "$words" "$capstan" upgrade --root "$root" "$@"
}

# leaves old|new SERVERS ARG...: after `capstan upgrade ARG...`, these servers run that release.
leaves() {
    side=$1 servers=$2 version=$release
    shift 2
    [ "$side" = new ] || version=$PREVIOUS_RELEASE
    if versions_differ; then
        upgrade 0 "Servers of release $version: $servers" "$@"
    else
        # The command would skip servers that have its own version.
        [ "$*" != servers ] || set -- servers s2 s3
        upgrade 0 "Servers of release $version: s1, s2, s3" "$@"
    fi
    for number in $(echo "$servers" | tr -d s,); do
        cmp "/proc/$(pid_of "$number")/exe" "$(build_of "$side")/src/server/capstan-server" ||
            fail "s$number does not run the $side release"
    done
}

pid_of() {
    cat "$HOSTS_STATE/h$1.disk/root/s$1.pid"
}

says() {
    grep -qE -- "$1" "$work/said" || fail "'$1' is not said: $(cat "$work/said")"
}

kill_server() {
    kill -KILL "$(pid_of "$1")" || fail "s$1 does not run"
}

hosts_up 4
on h4 0 "" "$old" up --hosts h1,h2,h3 --agent "$hosts agent" --root "$root" --copies 2 \
    --targets 3 --wait 100
start_job old
start_job new
start_mount
goes_on "on the old servers"
leaves old "s1, s2, s3"

leaves new "s1" servers s1
goes_on "with one new server"
on h4 0 "" "$capstan" status --root "$root"
if versions_differ; then
    says "^Servers of release $PREVIOUS_RELEASE: s2, s3$"
    says "^Clients of release $PREVIOUS_RELEASE on: (.*, )?h4"
    says "^Clients of release $release on: (.*, )?h4"
fi

if [ "${CAPSTAN_TEST_SHORT:-0}" != 1 ]; then
    kill_server 2
    goes_on "without an old server"
    leaves old "s2, s3" servers --program "$old_server" s2
    kill_server 1
    goes_on "without the new server"
    leaves new "s1" servers s1
else
    echo "left out of a short run: servers that are killed while releases mix"
fi

leaves new "s1, s2, s3" servers
goes_on "on the new servers"

leaves old "s2" servers --program "$old_server" s2
for target in 1 2 3 4 5 6 7 8 9; do
    # The copy that has handed the target back to s2 needs a moment to join again.
    soon "$hosts" run h4 "$capstan" target show --root "$root" $target </dev/null
    if grep -qw s2 "$work/said"; then
        on h4 0 "" "$capstan" target handover --root "$root" $target s2
    fi
done
goes_on "after a server has gone back, and serves all that it has"
leaves new "s1, s2, s3" servers

upgrade 0 "The upgrade is finished" finish
upgrade 0 '"is_upgrading": false' --json
says '"level": 4'
on h4 0 "" "$capstan" mkdir --root "$root" --names 100000 /wide
goes_on "after the finish"

upgrade 1 "is no capstan-server" servers --program /bin/true
leaves old "s2" servers --program "$old_server" s2
goes_on "after a server has gone back within the level"
upgrade 1 "server s2 still runs release $PREVIOUS_RELEASE" finish

install_library "$top_builddir"
on h4 0 "" "$capstan" mount --upgrade "$work/mnt"
goes_on "on the new mount"

"$hosts" crash h3
goes_on "without a host"
upgrade 1 "server s3 does not answer" finish --timeout 3

touch "$work/stop"
for pid in $loads; do
    wait "$pid" || fail "a load has failed: $(tail -n 30 "$work"/*.log)"
done
cat "$work"/job-*.log
on h4 0 "" "$capstan" umount "$work/mnt"
on h4 4 "skipped: the copy on server s3" "$capstan" fsck --root "$root"
sed "/skipped: the copy on server s3/d" "$work/said" >"$work/rest"
! grep "^target" "$work/rest" || fail "fsck"
