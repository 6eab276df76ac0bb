# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# `capstan run --hosts` with a mount on each host.
. "$top_srcdir/tests/job/hosts.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
HOME=$home
mkdir in
head -c 5000000 /dev/urandom >in/data
cat >program <<END
for host in h1 h2 h3; do "$hosts" run \$host cp mnt/in/data mnt/run/\$host; done
for host in h1 h2 h3; do "$hosts" run \$host sh -c 'stat -c %a $nvme/capstan-job-*'; done >modes
END
run() {
    "$hosts" run h1 capstan run --agent "$hosts agent" --scratch "$nvme" --targets 1 \
        --mount mnt --in in=/in --out out=/run "$@"
}
is_idle() {
    [ -z "$("$hosts" pids "$1")" ] && ! "$hosts" run "$1" grep "$home/mnt" /proc/mounts
}

run --hosts h1,h2,h3 sh -e program || fail "the job"
[ "$(xargs <modes)" = "700 700 700" ] || fail "the job's roots have the modes $(xargs <modes)"
for host in h1 h2 h3; do
    cmp in/data out/$host || fail "the result of $host"
    soon is_idle $host
done
is_clean || fail "the job leaves files"

"$hosts" crash h3
rc=0
run --hosts h1,h2,h3 touch started || rc=$?
[ $rc = 125 ] && [ ! -e started ] && is_clean || fail "without a host, the status is $rc"
# shellcheck disable=SC2016
run sh -c 'cd mnt; sleep 600 & echo $! >"$HOME/user"' || fail "a job that leaves its mount busy"
soon "$hosts" run h1 sh -c "! grep $home/mnt /proc/mounts"
kill "$(cat user)"
run cmp mnt/run/h3 in/data || fail "one machine does not get the results back"
soon is_idle h1
