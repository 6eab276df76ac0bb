# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# `capstan run --import` on one machine, patterns, and what the report says.
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"

cd "$work" || exit 99
unset SLURM_JOB_ID
PATH=${capstan%/*}:$PATH
export top_srcdir

runs() {
    status=$1 words=$2
    shift 2
    gives "$status" "$words" run --scratch scratch "$@"
}
# job STATUS WORDS OPTION... <SCRIPT: the script has `soon` and `fail`
job() {
    { echo 'set -e; . "$top_srcdir/tests/lib/common.sh"; . "$top_srcdir/tests/lib/soon.sh"
        work=$PWD/job; mkdir -p job' && cat; } >script
    runs "$@" sh script
}

mkdir -p data/small data/logs
head -c 600000 /dev/urandom | split -b 2000 - data/small/
head -c 9000000 /dev/urandom >data/big
echo log >data/logs/a.log
ln -s "$work/data/logs/a.log" data/link

job 0 "the repositories sent 9.2 MiB" --import data=/data <<'END'
soon_says " 0 B absent" capstan tier status /data
capstan get -r /data copy
diff -r data copy
END
! grep discarded said || fail "imported files count as discarded"
echo "ok: files come without a read"

echo small/aa >list
mkdir got
job 0 "" --import data=/a --exclude 'small/' --exclude '*.log' --in data=/b --include '*.log' \
    --import data=/c --files-from list --out out=/run --exclude '*.tmp' <<'END'
capstan get -r /a /b /c got
(cd got && find . -type f) | sed s/^.// | sort >found
echo 1 | capstan put - /run/a.tmp
echo 1 | capstan put - /run/a
END
[ "$(xargs <found)" = "/a/big /a/link /b/logs/a.log /c/small/aa" ] || fail "found: $(cat found)"
[ "$(ls out)" = a ] || fail "the output has $(ls out)"
runs 2 "must follow" --exclude '*.log' --import data=/a true
runs 2 "wrong [" --import data=/a --exclude '[' true
runs 2 "regular file" --import data=/a --files-from - true
runs 2 "lies within" --import data=/run/a --out out=/run true
runs 125 "$work/none: No such" --import none=/a true
runs 125 '--include /big' --import data/big=/a true
job 0 "read: 8.6 MiB; the repositories sent 8.6 MiB" --import data=/a --include /big <<'END'
capstan get /a/big - | cmp - data/big
END
echo "ok: patterns"

job 0 "finds it at /big/big" --in data/big=/big --in data/logs=/logs --out out=/run <<'END'
capstan stat /big/big
capstan mkdir /tmp
echo 12 | capstan put - /tmp/scratch
echo 1 | capstan put - /logs/new
echo 1 | capstan put - /run/kept
END
grep "no --out holds them: 2 files, 5 B: /tmp/scratch /logs/new$" said || fail "the discarded files"
runs 0 '"/stray"' --json capstan put list /stray
echo "ok: the report"

# An evicted file is fetched again, so the program can be sure that a fetch follows its change.
for change in 'head -c 9000000 /dev/urandom >data/big' 'rm data/big'; do
    job 0 "--import: $work/data/big" --import data=/data <<END
soon_says " 0 B absent" capstan tier status /data
capstan tier release --force /data/big
$change
if capstan get /data/big - >bytes 2>error; then fail "a changed file is read"; fi
grep data/big error
[ ! -s bytes ]
END
done
echo "ok: a source that changes"

job 0 "" --import data=/data <<'END'
soon_says " 0 B absent" capstan tier status /data
capstan tier release --force /data
kill -KILL "$(pgrep -P "$(pgrep -o -f "part --serve --root $CAPSTAN_ROOT")")"
capstan get /data/small/aa - | cmp - data/small/aa
END
echo "ok: a mover that dies"

s3_up
runs 0 "" --in data=/data capstan sync capstan:/data s3://bucket/data
rm -r copy
job 0 "the repositories sent 585.9 KiB" --import s3://bucket/data=/data <<'END'
soon_says " 0 B absent" capstan tier status /data
capstan get -r /data copy
diff -r data copy
END
runs 125 "s3://bucket/none" --import s3://bucket/none=/data true
echo "ok: S3"

# Readers queue behind a prefetch, so it takes little until it knows the link, and then more.
head -c 9000000 /dev/urandom >large
runs 0 "" --in large=/in capstan sync capstan:/in s3://bucket/one
job 0 "the repositories sent 8.6 MiB" --import s3://bucket/one=/data <<'END'
soon_says " 0 B absent" capstan tier status /data
END
grep '^GET:/bucket/one/large' "$s3/log" >requests
head -n 1 requests | grep 'bytes=0-16383$' || fail "a prefetch begins with $(head -n 1 requests)"
[ "$(wc -l <requests)" -lt 500 ] || fail "the requests of a prefetch do not grow"
echo "ok: a prefetch measures its link"
[ -z "$(find scratch .capstan -mindepth 1 | tee -a /dev/stderr)" ] || fail "files are left"
