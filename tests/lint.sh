#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Run a linter over the files that tests/lib/unlinted does not list.
#
#   tests/lint.sh cppcheck | clang-format | shellcheck | flake8 | mypy | negations
#
# mypy looks at src/python alone. negations (tests/lib/negations.py) looks at all shell
# scripts, listed or not. The status is 0, 1 if something was found, or 77 if the linter
# is not installed. A planted fault is linted first: it must be found.
set -euo pipefail

cd "$(dirname "$0")/.."
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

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
        LC_ALL=C sort |
        LC_ALL=C comm -23 - <(grep -v '^#' "${2:-tests/lib/unlinted}" | LC_ALL=C sort) |
        while read -r file; do
            [ "$(language "$file")" != "$1" ] || printf '%s\n' "$file"
        done
}

# Old headers are read, but what is found there is not reported.
run_cppcheck() {
    sed -n 's/.*\.h$/*:&/p' tests/lib/unlinted >"$dir/old"
    cppcheck --quiet --std=c11 --error-exitcode=1 --inline-suppr \
        --enable=warning,performance,portability --include=tests/lib/cppcheck.h \
        --suppressions-list="$dir/old" --suppress=invalidPrintfArgType_uint \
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
        --disable-error-code annotation-unchecked --cache-dir="$dir/mypy" "$@"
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
    program=clang-format-19 suffix=c fault='int  f( void );'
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
    sed -n '3,9s/^# \{0,1\}//p' "$0" >&2
    exit 2 ;;
esac
command -v "$program" >/dev/null || { echo "$program is not installed"; exit 77; }
printf '%s\n' "$fault" >"$dir/planted.$suffix"
if "run_$1" "$dir/planted.$suffix" >"$dir/planted"; then
    echo "$1 did not find the fault in: $fault"
    exit 1
fi
[ "${#found[@]}" = 0 ] || "run_$1" "${found[@]}"
echo "ok: ${#found[@]} files"
