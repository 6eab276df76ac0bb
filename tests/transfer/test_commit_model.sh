#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Nodes die during exports, programs during saves, and quotas fill. The next job sees a state that
# the program really had, and the history keeps its checkpoints: commit_model.py.
# It runs COMMIT_SEEDS seeds, from CAPSTAN_SEED on. Any 60 in a row have each
# combination of a directory or S3, one node or several, and a mount, Python or MPI-IO.
# shellcheck disable=SC2154 # the libraries set work, capstan and python
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"
need_fuse
find_python fsspec || skip "$python_lacks"
set -eu

seed=${CAPSTAN_SEED:-1} count=60
[ "${CAPSTAN_TEST_SHORT:-0}" != 1 ] || count=15
count=${COMMIT_SEEDS:-$count}
echo "CAPSTAN_SEED=$seed"
trap 'set +e; end_mounts' EXIT
cluster_up --servers 2
cd "$work"
with CAPSTAN_ANNOUNCE=1 mount_up "$work/mnt1" --lazy
unset CAPSTAN_ANNOUNCE
mount_up "$work/mnt2" --lazy
${CC:-cc} -D_GNU_SOURCE -shared -fPIC "$top_srcdir/tests/transfer/commit_gate.c" -o gate.so -ldl
printf '#!/bin/sh\nGATE_NODE=$1 exec sh\n' >agent
chmod +x agent
# Without libtool's wrapper, which costs more than most commands.
[ ! -x "${capstan%/*}/.libs/capstan" ] || capstan=${capstan%/*}/.libs/capstan
export LD_LIBRARY_PATH="$top_builddir/src/client/.libs${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"

# The S3 server keeps all objects in memory, so each batch gets a new one.
while [ "$count" -gt 0 ]; do
    batch=$((count < 60 ? count : 60))
    s3_up 2>openssl.log
    S3_PID=$background OMPI_MCA_ess_singleton_isolated=1 OPENBLAS_NUM_THREADS=1 "$python" \
        "$top_srcdir/tests/transfer/commit_model.py" "$capstan" "$root" "$seed" "$batch" ||
        { echo "FAIL: see above" >&2; exit 1; }
    kill "$background"
    background=
    rm -r "$s3"
    seed=$((seed + batch)) count=$((count - batch))
done
