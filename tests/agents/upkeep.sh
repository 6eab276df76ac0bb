# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# For the scripts about upkeep. To be sourced by sh, after lib.sh.
#
#   at_last COMMAND...       it succeeds within three minutes
#   says WORDS COMMAND...    it says them, in $work/said, whatever its status
#   holds EXPRESSION COMMAND...   Python's, of `it': the JSON that the command prints
#   stop_server NAME         end it, and wait for that
#   keepers                  the processes `capstan upkeep run' of the cluster in $root

at_last() {
    last_end=$(($(date +%s) + 180))
    until "$@"; do
        [ "$(date +%s)" -lt $last_end ] || fail "never: $*: $(cat "$work/said")"
        sleep 0.2
    done
}

says() {
    says_words=$1
    shift
    "$@" >"$work/said" 2>&1 </dev/null || :
    grep -qF -- "$says_words" "$work/said"
}

holds() {
    holds_what=$1
    shift
    "$@" --json >"$work/said" 2>/dev/null </dev/null || :
    python3 -c "import json, sys; it = json.load(sys.stdin); sys.exit(not ($holds_what))" \
        <"$work/said" 2>/dev/null
}

keepers() {
    ps -eww -o pid=,args= | words="upkeep --cluster $root/" awk '
        index($0, ENVIRON["words"]) { print $1 }'
}

# one_keeper SERVER_PID: there is one, and that server has started it
one_keeper() {
    [ "$(keepers | wc -l)" = 1 ] && [ "$(ps -o ppid= -p "$(keepers)" | tr -d ' ')" = "$1" ]
}

no_keeper() {
    [ -z "$(keepers)" ]
}

has_ended() {
    case $(ps -o stat= -p "$1") in '' | Z*) ;; *) false ;; esac
}

stop_server() {
    pid=$(server_pid "$1")
    kill "$pid"
    at_last has_ended "$pid"
}
