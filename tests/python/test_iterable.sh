# SPDX-License-Identifier: BSD-3-Clause
# IterableDataset in PyTorch 2: epochs, states, process groups, Accelerate.
. "$top_srcdir/tests/python/torch2.sh"

quiet "DataLoaders" "$python" "$top_srcdir/tests/python/test_iterable.py" capstan:/images \
    "$work"
