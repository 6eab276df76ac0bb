#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Two emulated machines with soft RoCE and one cable, for tests/run --full. An ordinary
# user follows the RDMA section of doc/deploy.md, whose commands are read from the page,
# by ssh and sudo. On the cluster of `capstan up' she runs a collective, and links go
# down for a while.
# shellcheck disable=SC2317,SC2154,SC2029 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"
. "$top_srcdir/tests/rdma/hosts.sh"
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"

share=${GUEST_SHARE:-}
outage_s=25 # soft RoCE gives a connection up sooner

# page HEADING N: the Nth block of indented lines there
page() {
    example doc/deploy.md "$1" "$2"
}

# on_both COMMANDS: at once
on_both() {
    local status=0
    [ -n "$1" ] || { echo "doc/deploy.md has no such commands"; return 1; }
    echo "$1"
    ssh -n nvme02 "set -e; $1" &
    ssh -n nvme01 "set -e; $1" || status=1
    wait $! && return $status
}

# as_root FUNCTION...: the command that calls one of ours
as_root() {
    printf '%q ' sudo env top_srcdir="$top_srcdir" top_builddir="$top_builddir" \
        GUEST_SHARE="$share" bash "$self" "$@"
}

up() {
    capstan up --hosts nvme01,nvme02 --targets 1 --stripe-size 256k --wait $patience_s
}

down() {
    capstan down --purge --wait $patience_s
}

# --- The first login: the hosts are as Debian leaves them ---

case_low_limit() {
    says "network: TCP, since nvme01: locked memory is limited to 8 MiB" up && down
}

case_install() {
    on_both "sudo apt-get -qq update" && on_both "$(page RDMA 1 | grep ' apt ')" &&
        on_both "rdma link && test -e /etc/rdma/modules/rdma.conf"
}

first_login() {
    guest_enter
    log_in || return 1
    run_cases true low_limit install
    on_both "$(page RDMA 1 | grep -v ' apt ')" && log_out
}

# --- The second login: `capstan up' ---

with_cluster() {
    [ -n "${is_up:-}" ] || says "network: RDMA at 192.0.2.1 and the other" up && is_up=yes
}

case_up() {
    on_both "$(as_root set_clock)" &&
        grep "rdma: '192.0.2.2'" ~/.capstan/local/cluster.yaml && copies_by rdma &&
        says "all is well" capstan check --hosts all --timeout $patience_s
}

# A rank on each host. Half of the file's 3 MB are written here, and read.
case_collective() (
    eval "$(capstan env)"
    export CAPSTAN_TRACE=$PWD/trace.json
    by_rdma 3000000 timeout $patience_s mpirun -H nvme01,nvme02 -x CAPSTAN_TRACE \
        "$programs/together" && grep -q '"move"' trace.json
)

has_no_orphans() {
    capstan status --json --timeout $patience_s >status.json &&
        ! grep '"orphans": [1-9]' status.json
}

# The link is down while there is the file `cut'. ssh cannot bring it back.
hold_link() {
    soon test -e "$share/cut" && ip link set card0 down && touch "$share/is_cut"
    soon test ! -e "$share/cut"
    ip link set card0 up
    rm "$share/is_cut"
}

# outage HOST. Files are removed meanwhile, so that one server calls the other in vain.
outage() {
    mkdir -p gone && for i in {1..6}; do head -c 600000 data >"gone/gone$i"; done &&
        capstan put gone/* / || return 1
    ssh -n "$1" "setsid -f $(as_root hold_link) >/dev/null 2>&1" &&
        LINK_DOWN="touch $share/cut; until [ -e $share/is_cut ]; do sleep 1; done" \
        LINK_UP="rm $share/cut; while [ -e $share/is_cut ]; do sleep 1; done" \
        OUTAGE_S=$outage_s buffers outage || { rm -f "$share/cut"; return 1; }
    soon has_no_orphans
}

case_server_outage() {
    outage nvme02
}

case_client_outage() {
    outage nvme01
}

# --- A cluster file of her own ---

without_cluster() {
    [ -z "${is_up:-}" ] || down
    is_up=
}

# use_file TEXT: the same on all hosts, whose servers are restarted
# The guests have no munge.
use_file() {
    on_both "sudo tee /etc/capstan/cluster.yaml >/dev/null <<'END'
$(echo "$1" | sed 's/^auth: .*/auth: none/; /^secret:/d; /^server_key:/d')
END
$(as_root service_restart)"
}

in_container() {
    sudo unshare --mount sh -c 'mount -t tmpfs none /sys/class/infiniband && exec "$@"' sh \
        setpriv --reuid alice --regid alice --clear-groups \
        env PATH="$PATH" LD_LIBRARY_PATH="$LD_LIBRARY_PATH" \
        CAPSTAN_TIMEOUT_MS="$CAPSTAN_TIMEOUT_MS" "$@"
}

# The page's commands wait a few seconds for a server, which emulation may miss.
page_says() {
    soon says "$1" sh -ec "$(page RDMA 3 | grep "^capstan $2")"
}

# The cluster holds data before it gets RDMA.
case_cluster_file() {
    on_both "sudo ip address add 198.51.100.\${GUEST_ADDRESS##*.}/24 dev card0" &&
        on_both "$(page '' 2 | grep 'install -d')" &&
        use_file "$(page RDMA 2 | grep -v ' rdma: ')" &&
        sudo env PATH="$PATH" LD_LIBRARY_PATH="$LD_LIBRARY_PATH" \
            CAPSTAN_CLUSTER=/etc/capstan/cluster.yaml capstan chown alice / &&
        copies_by tcp && capstan put data /old &&
        use_file "$(page RDMA 2)" && on_both "$(as_root set_clock)" &&
        page_says "all is well" check && page_says "This host uses RDMA" status &&
        by_rdma $data_bytes capstan get /old old && cmp data old && copies_by rdma &&
        copies_by tcp env CAPSTAN_RDMA=0 &&
        says "This host uses TCP: this host has no RDMA device" \
            in_container capstan status --timeout $patience_s &&
        copies_by tcp in_container
}

second_login() {
    guest_enter
    log_in || return 1
    run_cases with_cluster up collective server_outage client_outage
    run_cases without_cluster cluster_file
    verdict || { on_both "tail -v -n 30 ~/.capstan/local/*.log /run/capstan.log"; false; }
}

# --- The guests ---

as_alice() {
    setpriv --reuid alice --regid alice --clear-groups \
        ssh -n -S none nvme01 "$(printf '%q ' bash "$self" "$@")"
}

first() {
    export GUEST_SHARE=$2
    host_set_up "$@" && soon test -e "$share/nvme02.ready" &&
        as_alice first_login && as_alice second_login
}

second() {
    export GUEST_SHARE=$2
    host_set_up "$@" && sleep infinity
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
hosts_fetch || { echo "cannot download sshd, sudo and rdma-core"; exit 77; }
export GUEST_CABLE=$work/cable GUEST_SHARE=$work/share GUEST_MIB=2048
export GUEST_SECONDS=${GUEST_SECONDS:-3500}
mkdir -m 777 "$GUEST_SHARE"
guest_run first "$(realpath "$GUEST_STATE/hosts")" "$GUEST_SHARE" &
leader=$!
while [ ! -S "$GUEST_CABLE" ] && kill -0 $leader 2>/dev/null; do sleep 0.2; done
[ -S "$GUEST_CABLE" ] || { wait $leader; exit; }
guest_run second "$(realpath "$GUEST_STATE/hosts")" "$GUEST_SHARE" &
other=$!
trap 'kill $leader $other 2>/dev/null; wait; rm -rf --one-file-system "$work"' EXIT
# Neither waits for one that has ended.
wait -n -p ended $leader $other
status=$?
[ "$ended" = $leader ] || status=1
exit $status
