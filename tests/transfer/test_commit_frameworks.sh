#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Hugging Face's Trainer, Lightning, torch.distributed.checkpoint, Orbax and GROMACS resume after
# kills, and deaths of their node during exports: commit_deaths.py. FRAMEWORKS selects among them,
# and DEATHS says how many there are.
# shellcheck disable=SC2154 # the libraries set work, capstan and conda_prefix
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
[ "$(id -u)" = 0 ] || skip "a node's namespaces need root"
need gmx
FRAMEWORKS=${FRAMEWORKS:-trainer lightning dcp orbax gromacs}
case $FRAMEWORKS in *orbax*)
    conda_env orbax || skip "$conda_lacks"
    with_orbax=$conda_prefix/bin/python
    ;;
esac
conda_env torch || skip "$conda_lacks"
need_isolation
export GLOO_SOCKET_IFNAME=lo
. "$top_srcdir/tests/posix/lib.sh"
need_fuse
set -eu

echo "CAPSTAN_SEED=${CAPSTAN_SEED:-1}"
PATH=${capstan%/*}:$PATH
unset SLURM_JOB_ID
export PYTHONDONTWRITEBYTECODE=1 HF_HUB_OFFLINE=1
cd "$work"
${CC:-cc} -D_GNU_SOURCE -shared -fPIC "$top_srcdir/tests/transfer/commit_gate.c" -o gate.so -ldl
mkdir mnt
for framework in $FRAMEWORKS; do
    case $framework in
    orbax) python=$with_orbax ;;
    *) python=$conda_prefix/bin/python ;;
    esac
    /usr/bin/python3 "$top_srcdir/tests/transfer/commit_deaths.py" "$python" \
        "$framework" "${DEATHS:-10}" || { echo "FAIL: $framework" >&2; exit 1; }
    rm -r repository
done
