# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# Verdicts of stages, by the hash of the files that they have judged. To be sourced by bash
# with $top set to the repository's top.
#
#   tree_hash [PATHSPEC...]       print git's hash of the files as they are now, committed or
#                                 not, and without these; nothing outside a checkout
#   stage_of TEST                 print the stage of a script
#   stage_hash STAGE              print the hash of that stage's inputs
#   verdict_put HASH STAGE PASSED FAILED SKIPPED
#   verdict_get HASH STAGE        print the last three counts; fail if there are none
#   verdicts_status STAGE...      print each verdict of this tree, and last what it lacks.
#                                 Fails unless all have passed
#
# The record lies outside the checkout, so a new clone of the same files finds it.

verdicts_file=${XDG_CACHE_HOME:-$HOME/.cache}/capstan/verdicts

# With an index of its own, so that the user's stays as it is.
tree_hash() (
    [ -e "$top/.git" ] && cd "$top" && index=$(git rev-parse --git-path index) || exit 0
    own=$(mktemp -d) && trap 'rm -rf "$own"' EXIT
    [ ! -f "$index" ] || cp -p "$index" "$own/index"
    export GIT_INDEX_FILE=$own/index
    git add -A || exit
    [ $# = 0 ] || git rm -qrf --cached --ignore-unmatch -- "$@" || exit
    git write-tree
)

stage_of() {
    case ${1#tests/} in
    adio/* | costs/* | mpi/* | mpiio/*) echo mpi ;;
    dataset/* | doc/* | loader/* | python/*) echo python ;;
    mount/* | posix/* | preload/*) echo mounts ;;
    job/* | tools/* | transfer/*) echo commands ;;
    admin/* | agents/*) echo admin ;;
    released/*) echo released ;;
    rdma/*) echo rdma ;;
    benchmarks/*) echo benchmarks ;;
    *) echo cluster ;;
    esac
}

# unread_pages STAGE: print the files of the manual that no script of the stage names.
unread_pages() (
    cd "$top" || exit
    for directory in tests/*/; do
        [ "$directory" = tests/packages/ ] || [ "$(stage_of "$directory")" != "$1" ] ||
            find "$directory" -name '*.sh'
    done | python3 tests/lib/affected.py --unread
)

# All files are inputs, but for the manual and its figures, which only some stages read.
stage_hash() {
    local unread
    case $1 in
    lint | python | benchmarks | dist | deb | readme) tree_hash ;;
    *)
        unread=$(unread_pages "$1") || return
        # shellcheck disable=SC2086
        tree_hash benchmarks/results $unread ;;
    esac
}

verdict_put() {
    [ -z "$1" ] || { mkdir -p "${verdicts_file%/*}" && echo "$*" >>"$verdicts_file"; }
}

verdict_get() {
    [ -n "$1" ] && [ -f "$verdicts_file" ] &&
        awk -v key="$1 $2" '$1 " " $2 == key && NF == 5 { last = $3 " " $4 " " $5 }
            END { if (last == "") exit 1; print last }' "$verdicts_file"
}

verdicts_status() {
    local tree stage counts lacking=() failing=()
    tree=$(tree_hash)
    [ -n "$tree" ] || { echo "$top is no checkout of git, so no verdict is recorded"; return 1; }
    for stage; do
        if read -ra counts < <(verdict_get "$(stage_hash "$stage")" "$stage"); then
            printf '%-11s %s passed, %s failed, %s skipped\n' "$stage" "${counts[@]}"
            [ "${counts[1]}" = 0 ] || failing+=("$stage")
        else
            lacking+=("$stage")
        fi
    done
    echo "tree ${tree:0:12} lacks: ${lacking[*]:-no stage}${failing[*]:+; has failed: ${failing[*]}}"
    [ $((${#lacking[@]} + ${#failing[@]})) = 0 ]
}
