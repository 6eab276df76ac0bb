# SPDX-License-Identifier: BSD-3-Clause
# Processes without MPI hold an index once, also after kills: test_shared_index.py.
# SAMPLES sets the size of the dataset.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

find_python sys || skip "$python_lacks (Debian: python3-mpi4py python3-numpy)"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
PATH=${capstan%/*}:$PATH
cluster_up --servers 1 --targets 2
cd "$work" || exit 99
"$python" "$top_srcdir/tests/python/test_shared_index.py" "${SAMPLES:-2000000}" || fail "the index"
