# SPDX-License-Identifier: BSD-3-Clause
# Each element of random replicated tensors is written once, with the first rank's value.
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

# shellcheck disable=SC2154
if ! find_python sys || [ ! -e "$CAPSTAN_LOADER_LIBRARY" ]; then
    echo "skipped: $python_lacks, or the loader is built without sharing"
    exit 77
fi
"$python" "$top_srcdir/tests/python/replicas.py" model "${CAPSTAN_SEED:-$$}"
