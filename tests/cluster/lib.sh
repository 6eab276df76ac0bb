# SPDX-License-Identifier: BSD-3-Clause
# A cluster of real servers on the loopback interface for the scripts here, and
# MPI programs on it. To be sourced by sh.
#
#   cluster_up ARG...     capstan up with a root of our own; sets the environment
#   counter NAME          from capstan status --json, summed over the targets
#   gives STATUS WORDS ARG...   the capstan command ends so; its output is in $work/said
#   server_pid NAME       of a server that runs
#   up_refused WORDS      the cluster does not start, for this reason
#   new_ports FILE        free ones, for all targets of a cluster file
#
# Servers are stopped, by pid, and the directory removed when the script ends.
CAPSTAN_TEST_PREFIX=capstan:/
. "$top_srcdir/tests/mpi/lib.sh"
. "$top_srcdir/tests/lib/soon.sh"

capstan=$top_builddir/src/tools/capstan
[ -x "$capstan" ] && [ -x "$top_builddir/src/server/capstan-server" ] ||
    skip "no capstan and capstan-server in this build tree"
HOME=$work
export HOME
unset CAPSTAN_CLUSTER CAPSTAN_ROOT CAPSTAN_SERVER CAPSTAN_TIMEOUT_MS || :
root=$work/root

end() {
    [ -z "$background" ] || kill "$background" 2>/dev/null
    [ ! -d "$root" ] || "$capstan" down --root "$root" >/dev/null 2>&1
    rm -rf --one-file-system "$work"
}
background=
trap end EXIT
trap 'exit 1' HUP INT TERM

show_logs() {
    tail -n 20 "$root"/*.log
}

cluster_up() {
    # In a job of Slurm it would be on all of its hosts.
    SLURM_JOB_ID='' timeout $((${TEST_UP_SECONDS:-30} + 90)) "$capstan" up --root "$root" \
        ${TEST_UP_SECONDS:+--wait "$TEST_UP_SECONDS"} "$@" ||
        fail "capstan up"
    exports=$("$capstan" env --root "$root") || fail "capstan env"
    eval "$exports"
}

gives() {
    status=$1 words=$2
    shift 2
    timeout 300 "$capstan" "$@" >"$work/said" 2>&1
    rc=$?
    cat "$work/said"
    [ $rc -eq "$status" ] || fail "$*: status $rc"
    [ -z "$words" ] || grep -qF -- "$words" "$work/said" || fail "$* does not say '$words'"
}

# up_refused WORDS: the cluster does not start, and says why. Where a port is taken, up
# writes the file anew, by its first line: then all is put back and tried again.
up_refused() {
    cp -a "$root" "$work/kept"
    for attempt in 1 2 3 4 5; do
        if ! timeout 60 "$capstan" up --root "$root" >"$work/said" 2>&1; then
            grep -qF -- "$1" "$work/said" ||
                fail "up did not say '$1': $(cat "$work/said")"
            rm -rf "$work/kept"
            return
        fi
        "$capstan" down --root "$root" >/dev/null
        cmp -s "$root/cluster.yaml" "$work/kept/cluster.yaml" &&
            fail "a cluster file that does not fit is taken"
        rm -rf "$root"
        new_ports "$work/kept/cluster.yaml"
        cp -a "$work/kept" "$root"
    done
    fail "ports were taken $attempt times"
}

# new_ports FILE: free ones, for all of its targets
new_ports() {
    python3 - "$1" <<'END'
import re, socket, sys
held = []
def port(_):
    held.append(socket.create_server(("127.0.0.1", 0)))
    return f'service: "{held[-1].getsockname()[1]}"'
text = open(sys.argv[1]).read()
open(sys.argv[1], "w").write(re.sub(r"service: ['\"]\d+['\"]", port, text))
END
}

counter() {
    "$capstan" status --json | awk -v name="\"$1\":" '
        $1 == name { sum += $2; n++ }
        END { if (n == 0) exit 1; printf "%.0f\n", sum }'
}

server_pid() {
    cat "$root/$1.pid"
}

# All sums on the device; at most 60 s.
wait_clean() {
    tries=0
    until [ "$(counter objects_dirty)" = 0 ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "objects stay dirty"
        sleep 0.1
    done
}

# Removed files are freed, and no target counts as full; at most 60 s.
wait_freed() {
    tries=0
    until [ "$(counter orphans)" = 0 ] && [ "$(counter is_full)" = 0 ]; do
        tries=$((tries + 1))
        [ $tries -lt 600 ] || fail "no space comes back: $("$capstan" status)"
        sleep 0.1
    done
}

# flip FILE OFFSET: another bit there
flip() {
    python3 - "$1" "$2" <<'END'
import sys
with open(sys.argv[1], "r+b") as f:
    f.seek(int(sys.argv[2]))
    byte = f.read(1)[0]
    f.seek(int(sys.argv[2]))
    f.write(bytes([byte ^ 4]))
END
}
