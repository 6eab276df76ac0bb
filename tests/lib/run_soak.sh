# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154,SC2046,SC2086
# tests/run --soak, which searches for faults with new seeds, and the seeds that it has found.
# To be sourced by tests/run.

failed_seeds=$top/tests/lib/failed_seeds.txt

# failed_seeds_check TEST...: run each of these with the seeds at which it has once failed,
# or shows a known fault.
failed_seeds_check() {
    local seed
    printf '%s\n' "$@" >"$TMPDIR/chosen"
    awk 'NR == FNR { chosen[$0] = 1; next } $1 in chosen && $2 != "-"' "$TMPDIR/chosen" \
        "$failed_seeds" "$top/tests/lib/known_faults.txt" >"$TMPDIR/seeds"
    for seed in $(awk '{ print $2 }' "$TMPDIR/seeds" | sort -un); do
        CAPSTAN_SEED=$seed CAPSTAN_TEST_SHORT=1 run_tests "seed $seed" \
            $(awk -v seed="$seed" '$2 == seed { print $1 }' "$TMPDIR/seeds" | sort -u)
    done
}

# Print the tests that follow CAPSTAN_SEED.
random_tests() {
    local test
    for test in $(listed list-tests); do
        ! grep -qsE 'CAPSTAN_SEED|unit_seed|take_seed' "$top/$test" "$top/$test.c" &&
            [[ $test != *_model.sh ]] || echo "$test"
    done
}

# soak_batch SEED TEST...: each failure joins failed_seeds.txt, and keeps its log.
soak_batch() {
    local seed=$1 test
    shift
    CAPSTAN_SEED=$seed run_tests "soak $seed" "$@"
    while read -r test; do
        cp "$build/${test%.sh}.log" "$logs/soak-$seed-${test##*/}.log" || true
        echo "$test $seed" >>"$failed_seeds"
        echo "FAIL: repeat it by: CAPSTAN_SEED=$seed tests/run $test" | tee -a "$TMPDIR/failures"
    done < <(sed -nE 's,^(FAIL|ERROR): (tests/[^ ]*).*,\2,p' "$logs/soak-$seed.log" | sort -u)
}

# A batch that has begun is finished. Each round takes all tests in a new order.
soak_check() {
    local tests queue=() end batch=$(($(build_cores) * 4))
    one "configure" build_configure_strict "$build" || return 0
    [ "${#named[@]}" = 0 ] || refuse_unknown "${named[@]}"
    tests=${named[*]:-$(random_tests)}
    [ "${#named[@]}" -gt 0 ] || beside download
    one "build" make_for $tests || tests=
    [ "${#named[@]}" -gt 0 ] || join
    end=$((SECONDS + minutes * 60))
    while [ -n "$tests" ] && [ "$SECONDS" -lt "$end" ]; do
        [ "${#queue[@]}" -gt 0 ] || mapfile -t queue < <(shuf -e $tests)
        soak_batch "$(shuf -n 1 -i 2-999999999)" "${queue[@]:0:batch}"
        queue=("${queue[@]:batch}")
    done
    strays "soak"
}
