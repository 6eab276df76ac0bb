#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Two emulated machines with soft RoCE and one cable, for tests/run --full: `capstan up'
# on both, a link that is down for a while, and the cluster file of
# doc/deploy.md. The first guest leads; the second runs what it is sent.
# shellcheck disable=SC2317,SC2154 # cases are called by their names
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"
. "$top_srcdir/tests/rdma/lib.sh"

port=2222
outage_s=25 # soft RoCE gives a connection up sooner

# As ssh: agent HOST COMMAND...
write_agent() {
    cat >/run/agent <<END
#!/bin/sh
host=\$1
shift
case \$host/\$* in
guest1/*) exec sh -c "\$*" ;;
*/sh) exec /run/busybox nc guest2 $port ;;
*) printf '%s\n' "\$*" | /run/busybox nc guest2 $port ;;
esac
END
    chmod +x /run/agent
}

case_up() {
    says "network: RDMA at 192.0.2.1 and the other" capstan up --hosts guest1,guest2 \
        --agent /run/agent --stripe-size 256k --wait 300 &&
        grep "rdma: '192.0.2.2'" ~/.capstan/local/cluster.yaml && copies_by rdma &&
        says "all is well" capstan check --hosts all --agent /run/agent --timeout 60
}

has_no_orphans() {
    capstan status --json --timeout 60 >status.json && ! grep '"orphans": [1-9]' status.json
}

# Files are removed meanwhile, so that the first server calls the second in vain.
case_outage() {
    local cut="ip link set card0 down; sleep $outage_s; ip link set card0 up" i
    for i in 1 2 3 4 5 6; do
        capstan put data /gone$i || return 1
    done
    OUTAGE="echo '(sleep 1; $cut) >/dev/null 2>&1 &' | /run/agent guest2 sh" \
        OUTAGE_S=$outage_s buffers outage || return 1
    for i in {1..60}; do
        has_no_orphans && return 0
        sleep 2
    done
    return 1
}

case_own_outage() {
    OUTAGE="(ip link set card0 down; sleep $outage_s; ip link set card0 up) &" \
        OUTAGE_S=$outage_s buffers outage
}

# The example's lines are taken from the page. The second guest then loses its card.
case_deploy() {
    local start='mkdir -p /srv/capstan/1 /srv/capstan/2; capstan-server --name'
    capstan down --purge && mkdir -p /etc/capstan || return 1
    printf '192.0.2.1 nvme01\n192.0.2.2 nvme02\n' >>/etc/hosts
    sed -n '/^## RDMA/,/^## [^R]/p' "$top_srcdir/doc/deploy.md" |
        sed -n '/^    cluster:/,/^$/s/^    //p' >/etc/capstan/cluster.yaml
    /run/agent guest2 sh <<END
mkdir -p /etc/capstan; echo '$(cat /etc/capstan/cluster.yaml)' >/etc/capstan/cluster.yaml
printf '192.0.2.1 nvme01\n192.0.2.2 nvme02\n' >>/etc/hosts
ip address add 198.51.100.2/24 dev card0
$start nvme02 >/run/server.log 2>&1 </dev/null &
END
    ip address add 198.51.100.1/24 dev card0
    sh -c "$start nvme01" >server.log 2>&1 &
    until capstan status >/dev/null 2>&1; do
        [ -n "$(jobs -r)" ] || return 1
    done
    says "all is well" capstan check --timeout 60 &&
        says "This host uses RDMA" capstan status --timeout 60 && copies_by rdma &&
        copies_by tcp env CAPSTAN_RDMA=0 &&
        says "This host uses TCP: this host has no RDMA device" in_container capstan status &&
        copies_by tcp in_container
}

in_container() {
    unshare --mount sh -c 'mount -t tmpfs none /sys/class/infiniband && exec "$@"' sh "$@"
}

first() {
    local status=0
    guest_enter
    write_agent
    until echo : | /run/agent guest2 sh 2>/dev/null; do sleep 1; done
    run_cases up outage own_outage deploy || status=1
    [ $status = 0 ] || /run/agent guest2 'tail -n 30 ~/.capstan/local/*.log /run/server.log'
    return $status
}

second() {
    guest_enter
    printf '#!/bin/sh\nexec sh 2>&1\n' >/run/shell
    chmod +x /run/shell
    /run/busybox nc -ll -p $port -e /run/shell >/dev/null 2>&1
}

[ $# = 0 ] || { "$@"; exit; }
guest_prepare
export GUEST_CABLE=$work/cable GUEST_MIB=2048 GUEST_SECONDS=${GUEST_SECONDS:-3000}
guest_run first &
leader=$!
while [ ! -S "$GUEST_CABLE" ] && kill -0 $leader 2>/dev/null; do sleep 0.2; done
[ -S "$GUEST_CABLE" ] || { wait $leader; exit; }
guest_run second &
other=$!
# Neither waits for one that has ended.
wait -n -p ended $leader $other
status=$?
kill $leader $other 2>/dev/null
wait
[ "$ended" = $leader ] || status=1
exit $status
