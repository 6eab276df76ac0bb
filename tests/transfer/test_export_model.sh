#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Five ways to save checkpoints, side by side, against export_model.py. By the seed, some
# have two helpers. STYLES selects among them.
# shellcheck disable=SC2154 # the libraries set work, capstan and python
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
. "$top_srcdir/tests/transfer/sync_lib.sh"
find_python json || skip "$python_lacks"
set -eu

seed=${CAPSTAN_SEED:-1}
echo "CAPSTAN_SEED=$seed"
cluster_up --servers 2
cd "$work"
faults_library
printf '#!/bin/sh\nexec env -u LD_PRELOAD sh\n' >agent
chmod +x agent
models='' turn=$(echo "$seed" | cksum | cut -d ' ' -f 1)
for style in ${STYLES:-commits renamed rewritten rotated shards}; do
    set --
    [ $(((turn += 1) % 2)) = 0 ] || set -- --hosts one,two --agent "$work/agent"
    LD_PRELOAD=$preload "$python" "$top_srcdir/tests/transfer/export_model.py" "$capstan" \
        "$work/faults.so" "$style" "$seed" "$@" &
    models="$models $style:$!"
done
failed=
for model in $models; do
    wait "${model#*:}" || failed="$failed ${model%:*}"
done
tail -n 30 ./*.faults/log
[ -z "$failed" ] || fail "CAPSTAN_SEED=$seed:$failed"
