# SPDX-License-Identifier: BSD-3-Clause
# capstan.torch.init_process_group() on two hosts that each know their own name as 127.0.1.1.
# shellcheck disable=SC2154 # the libraries set these
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
torch_env
. "$top_srcdir/tests/cluster/hosts.sh"

[ -e "$top_builddir/src/loader/.libs/libcapstan_samples.so.0" ] ||
    skip "the loader is built without sharing"
hosts_up 2
on h2 0 127.0.1.1 getent hosts h2
unset GLOO_SOCKET_IFNAME

# rank NUMBER: with the variables of torchrun.
rank() {
    "$hosts" run "h$(($1 + 1))" env RANK="$1" LOCAL_RANK=0 WORLD_SIZE=2 MASTER_ADDR=h1 \
        MASTER_PORT=29500 PYTHONPATH="$top_srcdir/src/python" \
        CAPSTAN_LOADER_LIBRARY="$top_builddir/src/loader/.libs/libcapstan_loader.so.0" \
        timeout "${CAPSTAN_TEST_TIMEOUT:-300}" "$conda_prefix/bin/python" -c '
import capstan.torch, torch.distributed as dist
capstan.torch.init_process_group()
dist.barrier()
dist.barrier(dist.new_group(backend="gloo"))' </dev/null
}
rank 1 &
rank 0 || fail "the first host has not joined"
wait $! || fail "the second host has not joined"
