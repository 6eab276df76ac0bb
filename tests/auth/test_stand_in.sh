# SPDX-License-Identifier: BSD-3-Clause
# A stand-in on the port of a stopped server gets no session from clients or servers: neither
# directly, nor by relaying to the other copy, nor under a caller's name. With the secret and with
# munge. A node that two cluster files spell differently is still reached.
# shellcheck disable=SC2154 # the libraries set work, root, capstan, preload and one
. "$top_srcdir/tests/auth/users.sh"
need bash etcd python3

export CAPSTAN_NO_SHORTCUT=1 # or the other server would answer past the stand-in
stand_in=
failures=0

end_all() {
    [ -z "$stand_in" ] || kill "$stand_in"
    end_users
}
trap end_all EXIT

# port_of DIRECTORY: of the copy that lies there
port_of() {
    grep -B 1 "directory: '$root/$1'" "$root/cluster.yaml" | sed -n 's/.*service: .\([0-9]*\).*/\1/p'
}

note_failure() {
    echo "FAIL: $auth, $mode: $1"
    failures=$((failures + 1))
}

has_ended() {
    ! kill -0 "$1" 2>/dev/null
}

# stand_in_start MODE OTHER-DIRECTORY
stand_in_start() {
    mode=$1
    : >"$work/seen"
    python3 "$top_srcdir/tests/auth/stand_in.py" "$1" "$(port_of s1/t1)" "$(port_of "$2")" \
        >"$work/seen" 2>&1 &
    stand_in=$!
    soon grep -q ready "$work/seen"
}

# stand_in_stop LINE...: it has seen each, and has got nothing
stand_in_stop() {
    for line; do
        soon grep -qE "$line|SESSION" "$work/seen"
    done
    kill "$stand_in"
    wait "$stand_in" || :
    stand_in=
    if grep -qE 'SESSION|UNBOUND|Traceback' "$work/seen"; then
        note_failure "$(sort -u "$work/seen")"
    else
        echo "ok: $auth, $mode"
    fi
}

# as_caller COMMAND...: with the secret, or as a user who has only munge
as_caller() {
    if [ "$auth" = munge ]; then as_user $one "$@"; else timeout 200 "$@"; fi
}

# A shell with one session, which lists the root each time it is told to.
start_shell() {
    rm -f "$work/words"
    mkfifo "$work/words"
    # shellcheck disable=SC2016
    CAPSTAN_TEST_TIMEOUT=300 as_caller env LD_PRELOAD="$preload" bash -c \
        'while read -r word; do echo "$word" /capstan/*; done' <"$work/words" >"$work/answers" 2>&1 &
    background=$!
    exec 3>"$work/words"
    echo first >&3
    soon grep -q "first /capstan/file" "$work/answers"
}

try_all() {
    start_shell
    pid=$(server_pid s1)
    kill -KILL "$pid"
    soon has_ended "$pid"
    soon "$capstan" ls /

    # The shell had a session at this port, and sends its next request there.
    stand_in_start answer s2/c1 3>&-
    echo second >&3
    soon grep -qE "^second|SESSION" "$work/answers" "$work/seen"
    as_caller "$capstan" ls / >"$work/listed" 2>&1 || :
    stand_in_stop "join client" "join server"
    exec 3>&-
    wait "$background" || :
    background=
    grep -q "second /capstan/file" "$work/answers" && grep -q file "$work/listed" ||
        note_failure "the other copy is not used: $(cat "$work/answers" "$work/listed")"

    for way in relay:"it was relayed" readdress:"another (secret|connection)" \
        strip:"another (secret|connection)"; do
        stand_in_start "${way%%:*}" s2/c1
        as_caller "$capstan" ls / >"$work/listed" 2>&1 || :
        stand_in_stop "join client" "refused: .*${way#*:}"
    done

    stand_in_start borrow s2/t1
    as_caller "$capstan" status --timeout 3 >/dev/null 2>&1 || :
    stand_in_stop "join borrower"
}

munged_start munge
export CAPSTAN_MUNGE_SOCKET="$work/munge"
for auth in secret munge; do
    cluster_up --servers 2 --targets 1 --copies 2 --auth $auth
    echo data | "$capstan" put - /file || fail put
    gives 0 "" target handover 1 s1

    sed "s/node: '127.0.0.1'/node: localhost/" "$root/cluster.yaml" >"$work/spelled.yaml"
    grep -q localhost "$work/spelled.yaml" || fail "no node is spelled differently"
    as_caller "$capstan" get --cluster "$work/spelled.yaml" /file - | grep -q data ||
        fail "a server is not reached by another name"

    try_all
    gives 0 "" down --root "$root" --purge
done
[ $failures = 0 ] || fail "$failures failures"
