# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# The examples of the manual, for tests that run them. To be sourced, with $top_srcdir set.
#
#   example PAGE [HEADING [N]]
#
# prints the Nth block of indented lines under that heading, without the indentation.
# PAGE is a path in the tree. Without HEADING, or with "", the blocks are those before
# the first section. N is 1 by default, or "all". Fails if there is no such block.

example() {
    awk -v heading="${2-}" -v n="${3:-1}" '
        BEGIN { is_ours = heading == "" }
        /^##+ / { title = $0; sub(/^#+ /, "", title); is_ours = title == heading }
        /^---+$/ { is_ours = previous == heading }
        { previous = $0 }
        /^$/ { blanks = blanks "\n"; next }
        is_ours && /^    / {
            if (!is_code) { blocks++; blanks = "" }
            if (n == "all" || blocks == n) { print blanks substr($0, 5); is_found = 1 }
        }
        { is_code = /^    /; blanks = "" }
        END { exit !is_found }' "$top_srcdir/$1" && return
    echo "FAIL: $1 has no example ${3:-1} under '${2-}'" >&2
    return 1
}
