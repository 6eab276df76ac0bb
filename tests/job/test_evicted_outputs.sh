# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# A job's earlier results are absent files, which it can use as any others. In a directory and in S3.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

(: <>/dev/fuse) 2>/dev/null || skip "no /dev/fuse"
cd "$work" || exit 99
unset SLURM_JOB_ID
PATH=${capstan%/*}:$PATH
python=/usr/bin/python3 program=$top_srcdir/tests/job/evicted_outputs.py
s3_up

# job STATUS WORDS REPOSITORY [OPTION...] COMMAND...
job() {
    status=$1 words=$2 repository=$3
    shift 3
    gives "$status" "$words" run --scratch scratch --targets 2 --mount mnt --out "$repository=/run" "$@"
}
has_no_held_files() {
    [ -z "$(find "$1" -name 'held-*')" ] || fail "held files stay: $(find "$1" -path '*held-*')"
}

job 0 "" out $python "$program" make mnt/run
cp -a out preloaded
inode=$(stat -c %i out/renamed)
job 0 "" out --delete $python "$program" change mnt/run
[ "$(stat -c %i "out/new name")" = "$inode" ] || fail "a renamed file was exported anew"
$python "$program" check out
has_no_held_files out
cap commits --verify out
echo "ok: through a mount"

job 0 "" preloaded env LD_PRELOAD="$top_builddir/src/posix/.libs/libcapstan_posix.so" \
    $python "$program" change mnt/run capstan:/run
$python "$program" check preloaded
has_no_held_files preloaded
echo "ok: through the preload library"

if $python -c 'import mpi4py'; then
    job 0 "" preloaded "$MPIRUN" --oversubscribe -n 2 $python "$program" mpi mnt/run capstan:/run
    [ "$(cat preloaded/open)" = rankrank ] || fail "MPI-IO's change is not exported"
    echo "ok: through MPI-IO"
fi

job 0 "" s3://bucket/run $python "$program" make mnt/run
: >"$s3/log"
job 0 "" s3://bucket/run true
! grep -v 'capstan-commits\|list-type' "$s3/log" || fail "a job that reads nothing fetches files"
job 0 "" s3://bucket/run --delete $python "$program" change mnt/run
! grep '^GET .*/emptied' "$s3/log" || fail "an emptied file was fetched"
job 0 "" s3://bucket/run $python "$program" check mnt/run
cap commits --verify s3://bucket/run
echo "ok: in S3"

# A person removes a file during the job. Only a file that has moved meanwhile is missed.
job 0 "" out rm out/cut
job 75 "new: is left out" out sh -c 'rm out/patched && mv mnt/run/patched mnt/run/new && echo 1 >mnt/run/result'
[ -s out/result ] && [ ! -e out/cut ] || fail "a lost file holds others back"
for left in scratch/*; do cap down --purge --root "$left"; done
echo "ok: files that vanish"

for name in held-0 held-1; do mkdir out/.capstan-commits/$name && ln out/result out/.capstan-commits/$name/1; done
touch -d '8 days ago' out/.capstan-commits/held-0
job 0 "" out true
[ "$(cd out/.capstan-commits && echo held-*)" = held-1 ] || fail "held: $(find out -path '*held-*')"
echo "ok: the held files of a killed job"

# A rescue fetches a file that was moved out of the --out.
job 75 "kept, although" out mv mnt/run/touched mnt/stray
gives 0 "all is exported" run --rescue scratch/*
[ "$(stat -c %s saved-*/stray)" = 1200000 ] || fail "the stray is not saved"
echo "ok: an absent stray"

# Earlier results go away and come back, and the watcher dies before it has seen them.
mkdir -p back/d && echo 1 >back/d/absent && : >back/d/empty
job 0 "" back --delete sh -ec 'mv mnt/run/d mnt/run/e; capstan commit --wait /run
    echo 2 >mnt/run/new; capstan commit --wait /run
    watcher=$(sed -n "s/.*process \([0-9]*\) exports.*/\1/p" said)
    kill -STOP $watcher; mv mnt/run/e mnt/run/d; kill -KILL $watcher
    while [ -d /proc/$watcher ]; do sleep 0.05; done'
[ "$(cat back/d/absent back/d/empty)" = 1 ] || fail "files that have come back are not exported"
echo "ok: names that come back"

gives 2 "is a file, but --out" run --scratch scratch --out out/result=/run true
gives 2 "is a file, but --out" run --scratch scratch --out out/result true
echo "ok: an --out that is a file"
