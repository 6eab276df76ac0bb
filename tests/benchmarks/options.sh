#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Benchmarks are called as benchmarks/README says, and the calls of 0.6 mean what they meant.
# shellcheck disable=SC2154
set -eu
. "$top_srcdir/tests/lib/common.sh"
export PYTHONDONTWRITEBYTECODE=1
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT

for name in backup bypass calls cards convert copies crowd datatypes demo device_rate \
    digits ec everyday failover first_epoch job_start \
    growth hdf5_jobs ingest io500 later_epochs links many_servers many_shards \
    overlap peers quota random_reads repair sample_rate scale stalled store targets tiers \
    kernels loaders mlperf neighbours training_jobs trash weights costs; do
    "$top_srcdir/benchmarks/$name" --help >"$work/said" || fail "$name --help"
    grep -q -- --build "$work/said" || fail "$name has no --build"
    rc=0
    "$top_srcdir/benchmarks/$name" --unheard-of >"$work/said" 2>&1 || rc=$?
    [ $rc = 2 ] || fail "$name --unheard-of: status $rc"
done

# means RESULT ARG...
means() {
    wanted=$1
    shift
    found=$(bash -euc '. "${0%/*}/lib/options.sh"; options_parse turns=TURNS "$@"; options_take_tree
        echo "$build ${TURNS-3} ${operands[*]}"' "$top_srcdir/benchmarks/probe" "$@" 2>&1) || :
    [ "$found" = "$wanted" ] || fail "$*: $found"
}

unset TURNS
mkdir -p "$work/tests/lib"
touch "$work/tests/lib/hosts"
means "$top_srcdir/build 3 "
means "$top_srcdir/build 5 capstan $work" capstan --turns 5 "$work"
means "/ 5 $work" --build / --turns=5 "$work"
means "probe: --turns: 'many' is no positive number; try --help" --turns many
means "probe: --turns needs a value; try --help" --turns
export TURNS=7
means "$work/build 7 gluster" "$work" gluster
