# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154,SC2016
# A file that a shell opens for another program is finished when that ends, unless it is killed.
. "$top_srcdir/tests/cluster/lib.sh"

cd "$work" || exit 99
unset SLURM_JOB_ID
end_all() {
    for left in "$work"/scratch/*; do "$capstan" down --root "$left" || :; done
    end
}
trap end_all EXIT

cat >writes <<'END'
cd=capstan:/run
echo $1 | cat >$cd/pipe
bash -c "seq $1 $1 >$cd/exec; true"
bash -c "seq $1 $1 >$cd/both 2>&1; true"
bash -c "timeout 99 seq $1 $1 >$cd/child; true"
bash -c "seq $1 $1 >>$cd/appended$1; true"
bash -c "sleep 0 >$cd/empty; true"
sh -c "exec >$cd/shell; echo $1"
sh -c "yes $1 | head -n 1" >$cd/head
END
for n in 1 2; do
    gives 0 "/out, clean, " run --scratch scratch --out out=/run sh -e writes $n
    [ "$(cd out && cat pipe exec both child appended$n empty shell head | xargs)" = "$n $n $n $n $n $n $n" ] ||
        fail "the repository has $(grep '' out/*)"
done
echo "ok: closed files"

echo 'printf half; kill -KILL $$' >dies
for shell in sh bash; do
    for writer in 'sh dies' 'timeout 99 sh dies'; do
        gives 75 "has not closed it" run --scratch scratch --out out=/run \
            $shell -c "$writer >capstan:/run/exec; true"
        [ "$(cat out/exec)" = 2 ] || fail "$shell: '$writer' has replaced a whole file"
    done
done
echo "ok: killed writers"
