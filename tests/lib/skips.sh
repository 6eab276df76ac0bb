# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh
# What a test did not do, from its log. To be sourced by sh.
#
#   skip_reason LOG                  print why it was skipped: its last line that begins with
#                                    "skipped: ", or else the last line that it printed
#   skip_is_listed LIST TEST REASON  true if the list (skips.txt) accepts this skip
#   parts_left_out LOG               print the parts that it names by "left out: ", each once

skip_reason() {
    tr -d '\0' <"$1" | awk '
        tolower($0) ~ /^skipped: / { said = substr($0, 10) }
        NF > 0 && !/^SKIP .*exit status: 77/ { last = $0 }
        END { print (said != "" ? said : last) }'
}

skip_is_listed() {
    while read -r skip_test skip_text; do
        case $skip_test in '' | '#'*) continue ;; esac
        # shellcheck disable=SC2254 # both are patterns
        case $2 in $skip_test) case $3 in $skip_text) return 0 ;; esac ;; esac
    done <"$1"
    return 1
}

# CUnit has printed the name of its test in front of the words.
parts_left_out() {
    tr -d '\0' <"$1" | sed -nE 's/^( *Test: .*\.\.\.)?left out: (.*)/\2/p' |
        sed 's/ \.\.\. .*//' | awk '!seen[$0]++'
}
