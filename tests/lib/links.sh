# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# Test hosts whose links are slowed until they are the limit, as on a real cluster. To
# be sourced by bash, after jobs.sh, mpi.sh and cluster.sh, with $top and $build set.
#
#   links_up SERVERS CLIENTS RANKS ARG...  make the hosts and start a server on each of
#                    the first; ARG goes to `capstan up`. From here on `capstan` runs on
#                    a client, and mpi_run puts RANKS ranks on each. Status 77: no hosts
#   links_limit MBIT   slow each link, in each direction; 0: do not
#   links_delay MS   hold each frame so long on a client's link; 0: do not. Status 77: no
#                    taps, or no compiler
#   links_rate MBIT    print the bytes a second that TCP carries on such a link
#   links_each COMMAND...  run it on each client; without hosts, on this machine
#   links_mount DIR, links_umount DIR    the cluster, likewise
#
# The hosts go when the shell ends.

links_hosts=$top/tests/lib/hosts
links_clients=()
links_shape=(--targets 1) # as many as links: the figures are of these

links_write_mpirun() {
    local list
    list=$(printf "%s:$1," "${links_clients[@]}")
    # Unlike ssh this agent keeps the environment.
    # shellcheck disable=SC2016
    printf '#!/bin/sh\nhost=$1\nshift\nexec %q run "$host" sh -c "$*"\n' \
        "$links_hosts" >"$jobs_tmp/agent"
    {
        printf '#!/bin/bash\nexec'
        printf ' %q' "$links_hosts" run "${links_clients[0]}" "${MPIRUN:-mpirun}" \
            --mca plm_rsh_agent "$jobs_tmp/agent" --mca plm_rsh_no_tree_spawn 1 \
            --host "${list%,}"
        printf ' "$@"\n'
    } >"$jobs_tmp/mpirun"
    chmod +x "$jobs_tmp/agent" "$jobs_tmp/mpirun"
    MPIRUN=$jobs_tmp/mpirun
}

links_up() {
    local servers=$1 clients=$2 ranks=$3
    shift 3
    [ "$(id -u)" = 0 ] && command -v tc >/dev/null || return 77
    export HOSTS_STATE=$jobs_tmp/links$$ HOME=$jobs_tmp
    jobs_at_end "'$links_hosts' down"
    "$links_hosts" up $((servers + clients)) || return
    mapfile -t links_clients < <(seq -f h%g $((servers + 1)) $((servers + clients)))
    # shellcheck disable=SC2317
    capstan() {
        setpriv --bounding-set=-sys_nice "$links_hosts" run "${links_clients[0]}" "$build/src/tools/capstan" "$@"
    }
    links_write_mpirun "$ranks"
    cluster_up "$jobs_tmp/cluster" --hosts "$(seq -s, -f h%g "$servers")" \
        --agent "$links_hosts agent" "${links_shape[@]}" "$@"
}

links_limit() {
    [ "$1" = 0 ] || "$links_hosts" limit "$1"
}

links_delay() {
    [ "$1" = 0 ] || "$links_hosts" delay "$1" "${links_clients[@]}"
}

# Of a frame of 1514 bytes, 1448 are TCP's payload.
links_rate() {
    echo $(($1 * 125000 * 1448 / 1514))
}

links_each() {
    local host
    [ "${#links_clients[@]}" -gt 0 ] || "$@" || return
    for host in "${links_clients[@]}"; do
        "$links_hosts" run "$host" "$@" || return
    done
}

links_mount() {
    links_each "$build/src/tools/capstan" mount "$1"
}

links_umount() {
    links_each "$build/src/tools/capstan" umount "$1"
}
