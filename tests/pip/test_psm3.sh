# SPDX-License-Identifier: BSD-3-Clause
# Provider psm3 between test hosts, on sockets. Its descriptor never wakes, which the trial must find.
# shellcheck disable=SC2154 # the libraries set work, capstan, hosts and pip_prefix
. "$top_srcdir/tests/lib/pip.sh"
pip_env psm3 || { echo "FAIL: $pip_lacks"; exit 1; }
. "$top_srcdir/tests/cluster/hosts.sh"

hosts_up 2
export CAPSTAN_FABRIC="$pip_prefix/lib/libfabric.so.1" FI_PROVIDER_PATH="$pip_prefix/lib"
export PSM3_HAL=sockets CAPSTAN_ROOT="$work/psm3"
printf '#!/bin/sh\nexec %s run "$@"\n' "$hosts" >"$work/agent" # it keeps the environment
chmod +x "$work/agent"
head -c 48M /dev/urandom >"$work/data"

on h1 0 "" "$capstan" up --hosts h2 --agent "$work/agent" --targets 2 --provider psm3
on h1 0 "its descriptor does not wake" env CAPSTAN_LOG=info "$capstan" put "$work/data" /data
on h1 0 "" "$capstan" get /data "$work/back"
cmp "$work/data" "$work/back" || fail "other bytes"
