# SPDX-License-Identifier: BSD-3-Clause
# The first examples of doc/pytorch.md and doc/checkpoints.md, as they stand there.
# shellcheck disable=SC2154
# shellcheck source=tests/lib/common.sh
. "$top_srcdir/tests/lib/common.sh"
# shellcheck source=tests/lib/conda.sh
. "$top_srcdir/tests/lib/conda.sh"
conda_env torch || { echo "skipped: $conda_lacks"; exit 77; }
need_isolation
export GLOO_SOCKET_IFNAME=lo
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"
# shellcheck source=tests/doc/manual.sh
. "$top_srcdir/tests/doc/manual.sh"

export CAPSTAN_TEST_PYTHON=$conda_prefix/bin/python
find_python torch PIL || fail "$python_lacks"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
stand_in torchrun "$python" -m torch.distributed.run --master_addr 127.0.0.1
# Ranks of a busy machine may be far apart.
export CAPSTAN_JOIN_SECONDS=300 OMP_NUM_THREADS=1

make_pictures 20 || fail "no pictures"
mv images photos
follow doc/pytorch.md

# A job that stops within an epoch and resumes, on one rank, must learn the same.
for steps in 7 20; do
    timeout 300 torchrun --nproc_per_node 1 train.py capstan:///photos capstan:///resumed \
        --steps $steps --save-every 7 >said || fail "train.py, to step $steps"
done
grep -q "step 14," said && ! grep "step 7," said || fail "train.py has not resumed"

example doc/checkpoints.md >resume.py || exit 1
"$python" - >said <<'END' || fail "the example of doc/checkpoints.md"
import capstan.torch, runpy, torch
trained, _ = capstan.torch.load_checkpoint("capstan:///checkpoint")
resumed, step = capstan.torch.load_checkpoint("capstan:///resumed")
assert trained["model"]["weight"].shape == (10, 3072) and step == 20, trained
torch.testing.assert_close(resumed["model"], trained["model"])
runpy.run_path("resume.py")
END
grep -x "resuming after epoch 3" said || fail "the checkpoint has not come back"
