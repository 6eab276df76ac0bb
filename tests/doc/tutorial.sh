# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# Follow a tutorial in one shell, and compare what its steps print. To be sourced by sh, with
# $work and fail() defined.
#
#   tutorial PAGE [COMMAND...]   the shell runs below that command, in the current directory
#   $tutorial_edit               a script of sed that fits the page to the test, such as its hosts
#   $tutorial_varies             a script of sed -E that blanks what varies, on both sides
#
# Each indented block is a step. A block ```text has all that the step before it prints, and a
# step without one prints nothing. Other fenced blocks, such as installations, are not run.
# The order of lines and the number of spaces do not count, since processes print side by side.

tutorial_split() {
    sed "${tutorial_edit-}" "$top_srcdir/$1" | awk -v dir="$steps" '
        BEGIN { script = dir "/script" }
        /^```/ { fence = fence == "" ? $0 : ""; is_step = 0; next }
        fence == "```text" { print >(dir "/" n ".expected") }
        fence != "" { next }
        /^$/ { print >script; next }
        /^    / && !is_step {
            n++
            printf "" >(dir "/" n ".expected")
            print "exec >" dir "/" n ".out 2>" dir "/" n ".err" >script
        }
        { is_step = /^    / }
        is_step { print substr($0, 5) >script }
        END { print n }'
}

tutorial_lines() {
    sed -E "s/[[:space:]]+/ /g; s/^ //; s/ \$//; ${tutorial_varies-}" "$@" | grep . | LC_ALL=C sort
}

tutorial() {
    page=$1 steps=$work/steps-${1##*/}
    shift
    mkdir -m 777 "$steps"
    last=$(tutorial_split "$page")
    [ -n "$last" ] || fail "$page has no steps"
    "$@" timeout 500 sh -e "$steps/script" </dev/null
    status=$? wrong=
    for n in $(seq "$last"); do
        [ -e "$steps/$n.out" ] || break
        echo "--- $page, step $n"
        cat "$steps/$n.out" "$steps/$n.err"
        tutorial_lines "$steps/$n.expected" >"$steps/wanted"
        tutorial_lines "$steps/$n.out" "$steps/$n.err" | diff "$steps/wanted" - || wrong="$wrong $n"
    done
    [ $status = 0 ] || fail "$page: the last step above has ended with status $status"
    [ -z "$wrong" ] || fail "$page promises other output for step$wrong"
    echo "ok: $page, $last steps"
}
