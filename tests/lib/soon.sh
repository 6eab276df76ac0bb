# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# Waiting for a condition. To be sourced by sh, with $work and fail() defined.
#
#   soon COMMAND...             repeat it until it succeeds; its output is in $work/said
#   soon_says WORDS COMMAND...  repeat it until it prints the words, whatever its status
#
# The test fails after $soon_seconds.

soon() {
    soon_end=$(($(date +%s) + ${soon_seconds:-200})) soon_tries=0
    until "$@" >"$work/said" 2>&1; do
        [ "$(date +%s)" -lt $soon_end ] || fail "waited in vain for $*: $(cat "$work/said")"
        if [ $((soon_tries += 1)) -lt 10 ]; then sleep 0.05; else sleep 0.2; fi
    done
}

soon_prints() {
    soon_words=$1
    shift
    soon_text=$("$@" 2>&1) || :
    printf '%s\n' "$soon_text"
    case $soon_text in *"$soon_words"*) ;; *) return 1 ;; esac
}

soon_says() {
    soon soon_prints "$@"
}
