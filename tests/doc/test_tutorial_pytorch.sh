# SPDX-License-Identifier: BSD-3-Clause
# doc/tutorial-pytorch.md prints what it shows, for an ordinary user of a real Slurm on two
# hosts. For tests/run --full.
# shellcheck disable=SC2154,SC2034
# shellcheck source=tests/lib/conda.sh
. "$top_srcdir/tests/lib/conda.sh"
conda_env torch || { echo "skipped: $conda_lacks"; exit 77; }
job_hosts=2
# shellcheck source=tests/job/slurm.sh
. "$top_srcdir/tests/job/slurm.sh"
# shellcheck source=tests/doc/tutorial.sh
. "$top_srcdir/tests/doc/tutorial.sh"

slurm_start "${slurm_trackers%% *}"
chmod 711 "$work"
# The environment may lie in root's home, which the first line of its torchrun names.
mkdir env bin
for host in $slurm_nodes; do "$hosts" run "$host" mount --bind "$conda_prefix" env; done
ln -s ../env/bin/python bin/python3
printf '#!/bin/sh\nexec %s -m torch.distributed.run "$@"\n' "$home/env/bin/python" |
    install /dev/stdin bin/torchrun

# The number of commits, and so of exported files, depends on the machine's speed.
tutorial_varies="s,$home,/home/alice,g; s/(process|job|loss|commit:?) [0-9.]+/\\1/
    s/[0-9]+ bytes/bytes/; s/[0-9.]+ (s|B|.iB)\\>//g; s/saved: [0-9]+ files?//"
tutorial doc/tutorial-pytorch.md as_user env PATH="$home/bin:$PATH" TMPDIR="$nvme" \
    GLOO_SOCKET_IFNAME=eth0 examples="$top_srcdir/doc/examples"
