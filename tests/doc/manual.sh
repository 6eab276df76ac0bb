# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# A user's shell in $work, for the manual's examples. To be sourced after tests/cluster/lib.sh
# and tests/loader/lib.sh.
#
#   follow PAGE [HEADING [N]]     run that example by sh -e; its output is in ./said
#   follow_head FILE              the same for the commands at the head of an example
#   stand_in NAME PROGRAM ARG...  make NAME a command that runs the program so

cd "$work" && mkdir bin && cp "$top_srcdir"/doc/examples/*.* . || exit 1
unset SLURM_JOB_ID
export CAPSTAN_ROOT="$root"
own_path=$PATH
PATH=$work/bin:${capstan%/*}:$PATH

stand_in() {
    {
        printf '#!/bin/sh\nexec "%s"' "$(PATH=$own_path command -v "$2")"
        (shift 2; for word; do printf ' "%s"' "$word"; done)
        echo ' "$@"'
    } >"bin/$1"
    chmod +x "bin/$1"
}

follow() {
    example "$@" >steps || exit 1
    timeout 300 sh -e steps >said </dev/null || { cat said; fail "the example of $1"; }
    cat said
    echo "ok: $1"
}

follow_head() {
    sed -n 's/^ \*     //p' "$1" >steps
    [ -s steps ] && timeout 300 sh -e steps >said </dev/null || fail "the commands of $1"
    echo "ok: $1"
}

stand_in mpicc "${MPICC:-mpicc}"
stand_in mpirun "${MPIRUN:-mpirun}" --oversubscribe
