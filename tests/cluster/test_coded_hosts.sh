# SPDX-License-Identifier: BSD-3-Clause
# Ten hosts with three copies of the names: coded files take at most 1.3 times their size,
# and every pair of hosts fails under one run of the loader, which compares every sample.
# In turn both lose their cable, or crash. `capstan up` has etcd on h1 to h3 only, so of two
# of those only the servers are killed.
#
# CODED_PAIRS: so many pairs are drawn (45; 2 with CAPSTAN_TEST_SHORT). CODED_SEED: of that.
# shellcheck disable=SC2154 # the libraries set work, capstan and hosts
. "$top_srcdir/tests/cluster/hosts.sh"
need etcd python3

seed=${CODED_SEED:-${CAPSTAN_SEED:-$$}}
pairs=${CODED_PAIRS:-$((${CAPSTAN_TEST_SHORT:-0} ? 2 : 45))}
root=$HOSTS_STATE/disk/root
shards=10 record=20000 records=400 batch=100
echo "seed $seed"

show_logs() {
    tail -n 20 "$HOSTS_STATE"/h*.disk/root/s*.log
}

cap() {
    on h11 0 "" "$capstan" "$@" --root "$root"
}

await() {
    deadline=$(($(date +%s) + 300))
    until "$@"; do
        kill -0 "$background" 2>/dev/null || fail "the loader has ended: $(cat "$work/loader")"
        [ "$(date +%s)" -lt "$deadline" ] || fail "in vain: $*; the last status: $(cat "$work/status")"
        sleep 0.2
    done
}

has_steps() {
    steps=$(wc -l <"$work/steps")
    echo "$(date +%s.%N) $steps" >>"$work/seen"
    [ "$steps" -ge "$1" ]
}

# Print the longest time without a step since $work/seen was emptied.
longest_pause() {
    awk '$1 - since > most && NR > 1 { most = $1 - since } $2 != steps { since = $1; steps = $2 }
        END { printf "%.1f", most }' "$work/seen"
}

# These are several times as many steps as the loader reads ahead.
await_steps() {
    await has_steps $(($(wc -l <"$work/steps") + 60))
}

is_in_sync() {
    "$hosts" run h11 "$capstan" status --root "$root" --json >"$work/status" 2>&1
    [ "$(grep -c '"copies_in_sync": 3' "$work/status")" = 10 ]
}

take_away() {
    case $how in
    kill) kill -9 "$(cat "$HOSTS_STATE/h$1.disk/root/s$1.pid")" ;;
    cable) "$hosts" link "h$1" down ;;
    crash) "$hosts" link "h$1" down && "$hosts" crash "h$1" ;;
    esac || fail "$how h$1"
}

bring_back() {
    "$hosts" link "h$1" up
    [ "$how" != crash ] || "$hosts" start "h$1"
}

mkdir "$work/set"
for shard in $(seq 10 $((9 + shards))); do
    head -c $((record * records)) /dev/urandom | tee "$work/set/$shard"
done >"$work/flat"
"$capstan" index --record-size $record "$work/set" >/dev/null || fail "index"
hosts_up 11
cap up --agent "$hosts agent" --hosts "$(seq -s , -f h%g 10)" --servers-each 1 --targets 1 \
    --copies 3 --wait 100
cap put -r "$work/set" /set
cap ec enable
cap ec encode -r /set

taken=$(find "$HOSTS_STATE"/h*.disk/root/s* -path '*/objects/*' -type f -printf '%b\n' |
    awk '{ sum += $1 * 512 } END { print sum }')
echo "$((shards * record * records)) bytes take $taken"
[ $((taken * 10)) -le $((shards * record * records * 13)) ] || fail "more than 1.3 times"

: >"$work/steps"
export CAPSTAN_CLUSTER="$root/cluster.yaml"
OMPI_MCA_io_capstan_cluster=$CAPSTAN_CLUSTER "$hosts" run h11 "$MPIRUN" --oversubscribe -n 2 \
    "$top_builddir/tests/loader/check_load" capstan:/set flat="$work/flat" log="$work/steps" \
    batch=$batch epochs=1000000 compute=50 >"$work/loader" 2>&1 </dev/null &
background=$!
await_steps

python3 -c '
import itertools, random, sys
pairs = list(itertools.combinations(range(1, 11), 2))
for i, pair in enumerate(random.Random(sys.argv[1]).sample(pairs, int(sys.argv[2]))):
    print("kill" if pair[1] <= 3 else ("cable", "crash")[i % 2], *pair)' "$seed" "$pairs" >"$work/pairs"
while read -r how a b <&3; do
    await is_in_sync
    : >"$work/seen"
    has_steps 0
    take_away "$a"
    take_away "$b"
    await_steps
    began=$(date +%s)
    "$hosts" run h11 "$capstan" get "/set/1$((a - 1))" - | cmp - "$work/set/1$((a - 1))" ||
        fail "a new reader"
    echo "$how h$a h$b: the loader paused for $(longest_pause) s at most," \
        "and a new reader took $(($(date +%s) - began)) s"
    bring_back "$a"
    bring_back "$b"
    [ "$how" = cable ] || cap up --wait 100
done 3<"$work/pairs"
await_steps
