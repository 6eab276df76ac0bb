# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2034,SC2154
# The harness that compares the systems of filesystems.sh, on the same terms for all. Each has four
# hosts of its own, and stays up while the others take their turns.
#
#   take_turns SYSTEM...   start them, and call the script's functions in subshells: `prepare` once
#                          for each system, and `measure` for each system and turn. They see $system,
#                          $mnt, $turn (0 is untimed), and for Capstan its build tree in $built.
#                          `measure` prints lines of JOB FIGURE [ENGINE]
#   report BENCHMARK       print the terms and the table (filesystems.py), and write --json
#   as_user HOST COMMAND...              run it as an ordinary user
#   ranks SECONDS N OPTION... -- COMMAND...   likewise, by mpirun on h3 and h4
#   beside_computing COMMAND...          run it while a process computes on every core (busy.py), whose
#                                        ids are in BUSY_PIDS. With --busy, each `measure` runs so
#
# Before take_turns, a script adds the programs that the user has to reach to `programs`.
: "${TURNS:=3}" "${WARM:=$(awk '/^MemAvailable/ { print ($2 > 18 * 2^20 ? 6 : int($2 / 3 / 2^20)) }' /proc/meminfo)}"
UP="--auth none ${UP:-}" # The peers trust their clients too.
here=$top/benchmarks programs=("$build/src/tools/capstan" "$here")
# shellcheck source=benchmarks/lib/filesystems.sh
. "$here/lib/filesystems.sh"
# shellcheck source=benchmarks/lib/ways.sh
. "$here/lib/ways.sh"
umask 022
user=user

prepare() { :; }

as_user() {
    on "$1" env -C "$HOME" "TMPDIR=$HOME" "USER=$user" setpriv --reuid $user --regid $user --clear-groups "${@:2}"
}

# mpirun needs capabilities to enter the other host. The ranks have none. They share the cores with
# the servers, so Open MPI is told to yield, unless YIELD is 0.
ranks() {
    local seconds=$1 count=$2 each=$((($2 + 1) / 2)) options=() caps=+sys_admin,+sys_chroot,+sys_ptrace
    shift 2
    [ -z "${BUSY_PIDS:-}" ] || options=(-x BUSY_PIDS)
    while [ "$1" != -- ]; do options+=("$1") && shift; done
    warm_again
    as_user h3 --inh-caps=$caps --ambient-caps=$caps timeout -k 5 "$seconds" mpirun --allow-run-as-root \
        --mca plm_rsh_agent "$hosts agent" --mca pml ob1 --mca btl tcp,vader,self --bind-to none \
        --mca mpi_yield_when_idle "${YIELD:-1}" --mca odls_base_sigkill_timeout 0 --oversubscribe \
        -H "h3:$each,h4:$each" -n "$count" "${options[@]}" setpriv --inh-caps=-all "${@:2}" </dev/null
}

beside_computing() {
    local -x BUSY_PIDS
    local from to
    coproc computing { exec /usr/bin/python3 -B "$here/lib/busy.py"; }
    exec {from}<&"${computing[0]}" {to}>&"${computing[1]}"
    read -r BUSY_PIDS <&"$from"
    "$@"
    echo >&"$to"
    cat <&"$from" # returns when all have ended
    exec {from}<&- {to}>&-
}

# pids_on HOST...: with commas
pids_on() { for host; do "$hosts" pids "$host"; done | paste -sd,; }

# select_system NUMBER
select_system() {
    system=${systems[$1]} HOME=$work/$1 HOSTS_STATE=$work/fs$$-$1
    data=${disk:-$work}/data$1 mnt=$HOME/mnt built=$(build_of "$system")
    [ "$system" != local ] || user=root
}

# The processor time of the system's daemons, in ticks.
ticks() {
    tr , '\n' <"$HOME/daemons" | sed -n 's|..*|/proc/&/stat|p' | { xargs -r cat 2>/dev/null || :; } |
        awk '{ sub(/.*\) /, ""); sum += $12 + $13 } END { print sum + 0 }'
}

# Wait up to 5 s for deferred work, such as freeing removed files, which would slow the next system.
settle() {
    local before
    for _ in $(seq 25); do
        before=$(ticks)
        sleep 0.2
        [ $(($(ticks) - before)) -gt 2 ] || break
    done
}

set_up() {
    local least program
    mkdir -m 1777 "$HOME"
    system_up "$system"
    [[ $system == fuse || $system == munge* || $system == user-mount ]] || on h3 chmod 777 "$mnt"
    [ -z "$built" ] || chmod a+rX "$data" "$data/cluster.yaml"
    pids_on h1 h2 h3 h4 >"$HOME/daemons"
    least=$(xargs -r ps -Lo ni= -p <"$HOME/daemons" | sort -n | awk 'NR == 1 { print $1 }')
    [ "${least:-$(nice)}" = "$(nice)" ] || { echo "$system runs at nice $least, not $(nice)" >&2; exit 2; }
    for program in "${programs[@]}" "$work" ${built:+"$built"}; do
        [ ! -e "$program" ] || as_user h3 test -x "$program" || echo "$program" >"$work/unreachable"
    done
}

write_terms() {
    local who="An ordinary user runs the programs, on mounts that root has made"
    [[ " ${systems[*]} " != *" local "* ]] || who+="; root runs them on local files"
    [[ " ${systems[*]} " != *" munge-user "* ]] || who+="; the mounts of munge-user are that user's"
    [[ " ${systems[*]} " != *" user-mount "* ]] || who+="; the mounts of user-mount are that user's"
    [ $user != root ] || who="ROOT runs the programs, since other users cannot reach $(cat "$work/unreachable")"
    echo "Each system has 1 untimed turn and $TURNS timed ones, in a balanced order."
    echo "All daemons run at nice $(nice), and $WARM GiB of memory are warm. $who."
    [ -z "${BUSY:-}" ] || echo "A process computes on every core."
    [ "${YIELD:-1}" = 1 ] || echo "Open MPI does not yield."
    [[ " ${systems[*]} " != *" gluster "* ]] || echo "GlusterFS's groups of settings: ${GLUSTER_GROUPS:-none}."
}

# order_of TURN COUNT: a Williams design, in which each system follows each other one equally often.
order_of() {
    local i place
    for ((i = 0; i < $2; i++)); do
        place=$(($2 % 2 && $1 % 2 ? $2 - 1 - i : i))
        echo $((($1 + (place % 2 ? (place + 1) / 2 : $2 - place / 2)) % $2))
    done
}

take_turn() {
    echo "[$SECONDS s] turn $turn: $system" >&2
    warm_again
    ${BUSY:+beside_computing} measure </dev/null >"$HOME/turn$turn"
    [ "$turn" = 0 ] || awk -v name="$system" '{ print $1, $2, name ($3 ? "@" $3 : "") }' "$HOME/turn$turn"
    settle
}

take_turns() {
    local n starts=() failures=0
    systems=("$@")
    for n in "${!systems[@]}"; do
        (select_system "$n"; set_up) &
        starts+=($!)
    done
    for n in "${starts[@]}"; do wait "$n" || failures=1; done
    [ $failures = 0 ] || exit 2
    [ ! -e "$work/unreachable" ] || user=root
    write_terms >"$work/terms"
    printf '%s\n' "$@" >"$work/systems"
    for n in "${!systems[@]}"; do (select_system "$n"; prepare) >&2 </dev/null; done
    for turn in $(seq 0 "$TURNS"); do
        for n in $(order_of "$turn" $#); do (select_system "$n"; take_turn) >>"$work/figures"; done
    done
}

report() { TURNS=$TURNS /usr/bin/python3 -B "$here/lib/filesystems.py" "$1" "$work/figures"; }
