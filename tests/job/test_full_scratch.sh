# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# A job on two hosts writes far more than its scratch holds. The next jobs find a warm cache.
job_hosts=2
. "$top_srcdir/tests/job/hosts.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
HOME=$home
for host in h1 h2; do "$hosts" run $host mount -t tmpfs -o size=36m tmpfs "$nvme"; done
cp "$top_srcdir/tests/job/evicted_outputs.py" .

on_h1() {
    "$hosts" run h1 "$@"
}
# runs STATUS WORDS ARGUMENT...
runs() {
    status=$1 words=$2 rc=0
    shift 2
    on_h1 timeout 280 capstan run --agent "$hosts agent" --hosts h1,h2 --scratch "$nvme" --targets 1 \
        --mount mnt "$@" >"$work/told" 2>&1 || rc=$?
    cat "$work/told"
    [ $rc -eq "$status" ] || fail "$*: status $rc"
    grep -qF -- "$words" "$work/told" || fail "$* does not say '$words'"
}
roots() {
    for host in h1 h2; do "$hosts" run $host ls "$nvme"; done
}

files=180
[ -z "${CAPSTAN_TEST_SHORT:-}" ] || files=36
runs 0 "" --out out=/run env FILES=$files /usr/bin/python3 evicted_outputs.py flood mnt/run
[ "$(find out -maxdepth 1 -size 4096k | wc -l)" = $((files - 1)) ] || fail "files are missing"
on_h1 capstan commits --verify out || fail "the last commit"
echo "ok: $((files * 4)) MiB through 72 MiB of scratch"

runs 1 "full of files that are open" --out large=/run sh -c 'head -c 80M /dev/urandom >mnt/run/file'
echo "ok: one file that cannot fit"

# The program closes the file, and may write a header before that.
cat >overwrite.py <<'END'
import os, sys
path, how = sys.argv[1:]
with open(path, "wb", buffering=0) as file:
    try:
        for _ in range(80):
            file.write(os.urandom(1 << 20))
    except OSError:
        if how == "retries":
            file.truncate(file.seek(0))
        file.seek(0)
        file.write(b"header")
END
mkdir cut
echo good >cut/last.pt
runs 75 "a write has failed" --out cut=/run /usr/bin/python3 overwrite.py mnt/run/last.pt ends
[ "$(cat cut/last.pt)" = good ] || fail "a truncated checkpoint has replaced the good one"
runs 75 "a write has failed" --out cut=/run env LD_PRELOAD="$top_builddir/src/posix/.libs/libcapstan_posix.so" \
    /usr/bin/python3 overwrite.py /capstan/run/last.pt ends
[ "$(cat cut/last.pt)" = good ] || fail "the same, by libcapstan"
runs 0 "" --out cut=/run /usr/bin/python3 overwrite.py mnt/run/last.pt retries
[ "$(cat cut/last.pt)" = header ] || fail "a second try does not count"
echo "ok: a checkpoint that the full scratch has cut short"

# The write fails for another process than the one that has emptied the file, and closes it last.
cat >shared.py <<'END'
import os, sys
path, how = sys.argv[1:]
def flood(write, refusal):
    try:
        for at in range(80):
            write(os.urandom(1 << 20), at << 20)
    except refusal as error:
        return print("refused:", error, flush=True)
    sys.exit("all has fitted")
if how == "mpi":
    from mpi4py import MPI
    file = MPI.File.Open(MPI.COMM_WORLD, path, MPI.MODE_WRONLY)
    file.Set_size(0)
    if MPI.COMM_WORLD.rank == 1:
        flood(lambda data, at: file.Write_at(at, data), MPI.Exception)
    file.Close()
else:
    fd = os.open(path, os.O_WRONLY | os.O_TRUNC)
    if os.fork() == 0:
        own = fd if how == "inherited" else os.open(path, os.O_WRONLY)
        flood(lambda data, at: os.pwrite(own, data, at), OSError)
        os._exit(1)
    os.wait()
    os.pwrite(fd, b"parent", 0)
    os.close(fd)
END
for writers in "/usr/bin/python3 shared.py mnt/run/last.pt opened" \
    "/usr/bin/python3 shared.py capstan:/run/last.pt inherited" \
    "$MPIRUN --oversubscribe -n 2 /usr/bin/python3 shared.py capstan:/run/last.pt mpi"; do
    # shellcheck disable=SC2086
    runs 75 "a write has failed" --out cut=/run -- $writers
    grep -qi "refused: .*space" "$work/told" || fail "$writers has not met the full scratch"
    [ "$(cat cut/last.pt)" = header ] || fail "$writers has replaced the good checkpoint"
done
echo "ok: the same for a file of several writers"

# A target that is half full gives nameless files no period of grace.
for host in h1 h2; do "$hosts" run $host sh -c "mount -o remount,size=120m $nvme; head -c 60M /dev/zero >$nvme/ballast"; done
runs 0 "" --out rewritten=/run sh -ec 'for turn in 1 2 3; do
    head -c 100k /dev/urandom | tee wanted | dd of=mnt/run/file conv=notrunc status=none
    capstan commit --wait mnt/run
    cmp wanted rewritten/file
done'
! grep "overwritten faster" "$work/told" || fail "snapshots are lost"
for host in h1 h2; do "$hosts" run $host sh -c "rm $nvme/ballast; mount -o remount,size=36m $nvme"; done
echo "ok: snapshots on a scratch that is half full"

on_h1 sh -ec 'mkdir data; for name in same new hidden gone; do echo "$name" >data/$name; done'
cat >look <<'END'
ls -i mnt/data/* mnt/run/*/* >inodes
diff -r data mnt/data
diff -r -x .capstan-commits kept mnt/run
[ ! -e mnt/tmp ]
[ "$(stat -c %y kept/step)" = "$(stat -c %y mnt/run/step)" ]
END
warm() {
    words=$1
    shift
    runs 0 "$words" --keep-cache --import data=/data --out kept=/run "$@"
}
has_one_root() {
    [ "$(roots | wc -l)$(roots | sort -u | wc -l)" = 21 ] || fail "roots: $(roots)"
}
warm "stays as a cache" sh -ec 'mkdir mnt/run/step mnt/tmp; echo 1 | tee mnt/run/step/a mnt/run/step/b mnt/tmp/c
    cat mnt/data/*; ls -i mnt/data/* mnt/run/*/* >first
    until capstan tier status /data | grep -q " 0 B absent"; do sleep 0.1; done'
first=$(roots | head -n 1)
[ "$("$hosts" run h2 stat -c %a "$nvme/$first")" = 700 ] || fail "others may enter the cache"
echo newer >data/new
rm data/gone
echo 2 >kept/step/b
touch -r data/hidden stamp
echo HIDDEN >data/hidden
touch -r stamp data/hidden
warm "$first: stays as a cache" sh -e look
[ "$(sort first inodes | uniq -d | awk '{ print $2 }' | sort | xargs)" = "mnt/data/same mnt/run/step/a" ] ||
    fail "other files were kept: $(cat first inodes)"
has_one_root
echo "ok: a warm cache"

"$hosts" run h2 sh -c "rm -r $nvme/*"
warm "cannot be used" sh -e look
first=$(roots | head -n 1)
warm "stays as a cache" --stripe-size 64k sh -e look
! grep -F "$first" "$work/told" || fail "the cache of another cluster is used"
has_one_root
echo "ok: a cache that is incomplete, or of another cluster"

on_h1 sh -c "$(sed -n 's/.*run `\(.*\)`$/\1/p' "$work/told")" || fail "the remedy"
[ -z "$(roots)" ] || fail "the remedy leaves $(roots)"
warm "stays as a cache" true
runs 0 "" --import data=/data true
[ -z "$(roots)" ] || fail "another job leaves $(roots)"
echo "ok: the cache is freed"
