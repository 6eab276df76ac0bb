# SPDX-License-Identifier: BSD-3-Clause
# IterableDataset in PyTorch 2: epochs, states, process groups, Accelerate.
. "$top_srcdir/tests/python/torch2.sh"

quiet "DataLoaders" "$python" "$top_srcdir/tests/python/test_iterable.py" capstan:/images \
    "$work"

cat >left.py <<'END'
import capstan.torch
data = capstan.torch.IterableDataset("capstan:/images", transform=lambda sample: sample.key,
                                     batch_size=4)
left = [iter(data), iter(capstan.Dataset("capstan:/images", batch_size=4))]
for steps in left:
    next(steps)
END
quiet "a program ends within an epoch" "$python" left.py
quiet "so does a rank" env RANK=1 WORLD_SIZE=2 "$python" left.py
