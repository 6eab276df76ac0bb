# SPDX-License-Identifier: BSD-3-Clause
# Cooperative reads without MPI, of random boxes: SEEDS=60, from FIRST on.
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

# shellcheck disable=SC2154
if ! find_python sys || [ ! -e "$CAPSTAN_LOADER_LIBRARY" ]; then
    echo "skipped: $python_lacks, or the loader is built without sharing"
    exit 77
fi
"$python" "$top_srcdir/tests/python/test_ring.py" "${FIRST:-${CAPSTAN_SEED:-$$}}" "${SEEDS:-60}"
