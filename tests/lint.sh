#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Run a linter over the files that tests/lib/unlinted does not list.
#
#   tests/lint.sh cppcheck | clang-format | shellcheck | flake8 | mypy | negations  [FILE...]
#
# mypy looks at src/python alone. negations (tests/lib/negations.py) looks at all shell
# scripts, listed or not. The status is 0, 1 if something was found, or 77 if the linter
# cannot be had. tests/lib/conda.sh and tests/pip/lint.txt name their releases.
# A planted fault is linted first: it must be found.
# FILEs restrict the run. Results are kept by content in ${XDG_CACHE_HOME:-~/.cache}/capstan/lint.
set -euo pipefail

cd "$(dirname "$0")/.."
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM
wanted=("${@:2}")

# language FILE: c, sh, py or nothing, by suffix or first line
language() {
    case $1 in
    *.[ch]) echo c ;;
    *.sh) echo sh ;;
    *.py) echo py ;;
    *.*) ;;
    *) sed -n '1{s/^#!.*python.*/py/p;s/^#!.*sh$/sh/p;}' "$1" | tr -d '\0' ;;
    esac
}

# files LANGUAGE [LIST]: those that are to be linted, which LIST does not have
files() {
    local file
    find adio benchmarks doc include src tests -type f ! -path '*/build/*' |
        { [ "${#wanted[@]}" = 0 ] && cat || grep -xF -f <(printf '%s\n' "${wanted[@]}") || :; } |
        LC_ALL=C sort |
        LC_ALL=C comm -23 - <(grep -v '^#' "${2:-tests/lib/unlinted}" | LC_ALL=C sort) |
        while read -r file; do
            [ "$(language "$file")" != "$1" ] || printf '%s\n' "$file"
        done
}

# sourced: print the scripts that others source, which shellcheck reads too.
sourced() {
    grep -rIhE '(^|[;&|{] +|^ +)(\.|source) |shellcheck source=' benchmarks doc src tests |
        grep -oE '[A-Za-z0-9_]+\.sh' | sort -u | sed 's,^,/,' >"$dir/sourced"
    find benchmarks doc src tests -name '*.sh' | grep -F -f "$dir/sourced" | LC_ALL=C sort |
        xargs cat
}

# unless_clean LINTER FILE...: lint those files that have not passed with their present text.
unless_clean() {
    local linter=$1 clean=$cache/clean new
    shift
    sha256sum "$@" >"$dir/sums"
    touch "$clean"
    grep -vxF -f "$clean" "$dir/sums" >"$dir/new" || return 0
    mapfile -t new < <(cut -c 67- "$dir/new")
    "run_$linter" "${new[@]}"
    cat "$dir/new" >>"$clean"
}

# Old headers are read, but what is found there is not reported.
run_cppcheck() {
    sed -n 's/.*\.h$/*:&/p' tests/lib/unlinted >"$dir/old"
    cppcheck --quiet --std=c23 --error-exitcode=1 --inline-suppr \
        --enable=warning,performance,portability --include=tests/lib/cppcheck.h \
        --cppcheck-build-dir="$cache" \
        --suppressions-list="$dir/old" --suppressions-list=tests/lib/cppcheck.supp \
        --suppress=invalidPrintfArgType_uint \
        -I. -Isrc -Iinclude -Itests -Itests/mpi "$@" 2>&1
}

# Scripts without a first line are run by sh. Tests get two variables from make.
run_shellcheck() {
    local file
    for file; do
        if head -n 5 "$file" | grep -qE '^#!|shellcheck shell='; then
            shellcheck -x -S warning -f gcc "$file"
        else
            shellcheck -x -S warning -f gcc -s sh "$file"
        fi
    done >"$dir/found" || :
    ! grep -vE ' top_(src|build)dir is referenced but not assigned' "$dir/found"
}

run_clang-format() {
    "$program" --style=file:.clang-format --dry-run --Werror "$@" 2>&1
}

run_flake8() {
    flake8 --max-line-length=100 --extend-ignore=E127,E128 "$@"
}

run_mypy() {
    mypy --follow-imports=silent --ignore-missing-imports \
        --disable-error-code annotation-unchecked --cache-dir="$cache" "$@"
}

run_negations() {
    python3 tests/lib/negations.py "$@"
}

program=${1-}
case $program in
cppcheck)
    suffix=c fault='int f(void); int f(void) { int a[2]; a[2] = 0; return a[1]; }'
    mapfile -t found < <(files c) ;;
clang-format) # its releases differ; Debian 12 and 13 both have this one
    program=clang-format-22 suffix=c fault='int  f( void );'
    mapfile -t found < <(files c) ;;
shellcheck)
    suffix=sh fault='echo $unheard_of'
    mapfile -t found < <(files sh) ;;
flake8)
    suffix=py fault='import os'
    mapfile -t found < <(files py) ;;
mypy)
    suffix=py fault='length: int = "one"'
    mapfile -t found < <(files py | grep '^src/python/') ;;
negations)
    program=python3 suffix=sh fault='! false'
    mapfile -t found < <(files sh /dev/null) ;;
*)
    sed -n '3,11s/^# \{0,1\}//p' "$0" >&2
    exit 2 ;;
esac
top_srcdir=$PWD
case $program in
cppcheck | shellcheck)
    . tests/lib/conda.sh
    conda_env lint || { echo "$conda_lacks"; exit 77; }
    PATH=$conda_prefix/bin:$PATH ;;
flake8 | mypy)
    . tests/lib/pip.sh
    pip_env lint || { echo "$pip_lacks"; exit 77; }
    PATH=$pip_prefix/bin:$PATH ;;
esac
command -v "$program" >/dev/null || { echo "$program is not installed"; exit 77; }
printf '%s\n' "$fault" >"$dir/planted.$suffix"
cache=$dir/cache
mkdir "$cache"
if "run_$1" "$dir/planted.$suffix" >"$dir/planted"; then
    echo "$1 did not find the fault in: $fault"
    exit 1
fi

# A cache belongs to all that decides a verdict, besides the file. cppcheck and mypy follow
# includes and imports themselves.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/capstan/lint/$1-$({
    "$program" --version
    cat tests/lint.sh .clang-format tests/lib/negations.py
    [ "$1" != cppcheck ] || { cat tests/lib/unlinted; echo "${wanted[*]:+some}"; }
    [ "$1" != shellcheck ] || sourced
} | sha256sum | cut -c 1-16)
mkdir -p "$cache" && exec 9>"$cache/lock" && flock 9
case ${#found[@]},$1 in
0,*) ;;
*,cppcheck | *,mypy) "run_$1" "${found[@]}" ;;
*) unless_clean "$1" "${found[@]}" ;;
esac
echo "ok: ${#found[@]} files"
