# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# `capstan run` as the guest of a cluster that runs already.
. "$top_srcdir/tests/cluster/lib.sh"

cd "$work" || exit 99
unset SLURM_JOB_ID
PATH=${capstan%/*}:$PATH
cluster_up --servers 2

runs() {
    status=$1 words=$2
    shift 2
    gives "$status" "$words" run --scratch scratch --root "$root" "$@"
}
is_clean() {
    [ -z "$(ls -A scratch)" ] && [ "$(ls -A .capstan)" = cluster.yaml ] &&
        ! pgrep -f "part --serve --cluster $root"
}

mkdir -p data/a data/b in
head -c 400000 /dev/urandom | split -b 2000 - data/a/
head -c 6000000 /dev/urandom | split -b 2000000 - data/b/
cp data/a/aa in
echo 'capstan get -r /data copy$1 && diff -r data copy$1 && capstan put data/a/aa /run/$1/result' >task
tasks=
for n in 1 2 3; do
    capstan run --scratch scratch --cluster "$root/cluster.yaml" --import data=/data \
        --in in=/in --out "out$n=/run/$n" sh task $n &
    tasks="$tasks $!"
done
for pid in $tasks; do wait "$pid" || fail "a task of the array"; done
for n in 1 2 3; do cmp data/a/aa out$n/result || fail "the result of task $n"; done
[ "$(counter bytes_fetched)" = 6400000 ] || fail "$(counter bytes_fetched) bytes are fetched"
runs 0 "on a shared cluster; the repositories sent 0 B" --import data=/data --out out1=/run/1 sh -c "rm -r copy1 && sh task 1"
[ "$(counter bytes_fetched)" = 6400000 ] || fail "a second attempt fetches"
is_clean || fail "something is left: $(ls scratch .capstan)"
echo "ok: tasks fetch once"

mkdir -p set/old set/void
echo kept >set/kept && echo gone >set/old/gone && echo edited >set/edited
runs 0 "" --import set=/set true
capstan mkdir /set/mine && capstan put task /set/edited && capstan put task /set/own || fail "a user's files"
rm -r set/old set/void set/edited
runs 0 "" --import set=/set true
[ "$(capstan ls /set | xargs)" = "edited kept mine own" ] || fail "the import has $(capstan ls /set)"
echo "ok: files that have left a repository"

runs 125 "has used it for $work/out1" --out out2=/run/1 touch started
runs 125 "has used it for $work/data" --import in=/data touch started
runs 2 "the job's own" --targets 2 touch started
runs 2 "not together" --cluster "$root/cluster.yaml" touch started
gives 125 "$work/none" run --cluster "$work/none" touch started
[ ! -e started ] && is_clean || fail "a refusal leaves $(ls scratch .capstan)"
capstan rm -r /run/1 || fail "the remedy"
runs 0 "" --out out2=/run/1 true
echo "ok: wrong input"

runs 75 "stay in the cluster" --out lost=/lost sh -c 'rm -r lost; : >lost; capstan put task /lost/result'
rescue=$(tail -n 1 said)
rm lost && mkdir lost
sh -c "$rescue" && cmp task lost/result || fail "the rescue"
capstan stat /lost/result && is_clean || fail "the rescue does not leave the cluster as it was"
echo "ok: a failed export"

(: <>/dev/fuse) 2>/dev/null || { echo "left out: mounts, without /dev/fuse"; exit 0; }
runs 0 "" --mount mnt --import data=/data --out out4=/run/4 cp mnt/data/b/aa mnt/run/4/result
cmp data/b/aa out4/result && is_clean && ! grep "$work/mnt" /proc/mounts || fail "a mount"
# The program keeps its mount if `capstan run` is killed, and its results go out.
runs 137 "" --mount mnt --out out5=/run/5 sh -c 'kill -KILL $PPID; sleep 2; cp task mnt/run/5/result'
soon cmp task out5/result
soon is_clean
! grep "$work/mnt" /proc/mounts || fail "a killed run leaves its mount"
echo "ok: mounts"
