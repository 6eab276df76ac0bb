# SPDX-License-Identifier: BSD-3-Clause
# A removed server ends when it sees the map in etcd. Until then `capstan down` must stop it.
. "$top_srcdir/tests/cluster/lib.sh"
command -v etcd >/dev/null || skip "no etcd (Debian: apt install etcd-server)"

cluster_up
gives 0 "" server add s2
removed=$(server_pid s2)
kill -STOP "$removed"
"$capstan" server remove s2 && "$capstan" down --root "$root" --wait 1
status=$?
case $(ps -o stat= -p "$removed") in
'' | Z*) ;;
*) kill -KILL "$removed" && fail "the removed server outlives the cluster" ;;
esac
[ $status = 0 ] || fail "the removal of a silent server, or down"
