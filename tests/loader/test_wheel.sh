# SPDX-License-Identifier: BSD-3-Clause
# The wheel installs without network, and what is in it loads a dataset.
. "$top_srcdir/tests/mpi/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

find_python setuptools wheel pip || skip "$python_lacks"
[ -e "$top_builddir/src/loader/.libs/libcapstan_loader.so.0" ] ||
    skip "the loader is built without sharing"
[ -x "$capstan" ] || skip "no capstan program in this build tree"
PYTHON3=$python "$top_srcdir/src/python/wheel" "$top_srcdir" "$top_builddir" \
    "$work/wheel" 0.1.0 || die "no wheel"
"$python" -m pip install --no-index --no-deps --quiet --root-user-action=ignore \
    --disable-pip-version-check --target "$work/site" "$work"/wheel/*.whl ||
    die "it cannot be installed"
make_records
"$capstan" index --record-size 96 "$work/flat" || die "index"
unset CAPSTAN_LOADER_LIBRARY
cat >"$work/load.py" <<'END'
import sys
from mpi4py import MPI
import capstan

assert capstan.__file__.startswith(sys.argv[2])
with capstan.Dataset(sys.argv[1], batch=100) as data:
    count = sum(len(batch) for batch in data)
assert MPI.COMM_WORLD.allreduce(count) == 1000
END
PYTHONPATH=$work/site PYTHONDONTWRITEBYTECODE=1
export PYTHONPATH PYTHONDONTWRITEBYTECODE
"$python" -c '
from importlib.metadata import entry_points
found, = entry_points(group="fsspec.specs", name="capstan")
assert found.value == "capstan.fsspec:FileSystem", found
from capstan import _find
assert "/site/" in _find.find("libcapstan.so.0")
' || die "fsspec will not find it"
mpi 2 "$python" "$work/load.py" "$work/flat" "$work/site" ||
    die "what it has installed does not load"

# Without mpi4py, on a machine that lacks MPI and the libraries which ours need.
! grep -x 'Requires-Dist: mpi4py' "$work"/site/capstan-*/METADATA || die "it asks for mpi4py"
how=-m
unshare $how true 2>/dev/null || how=-rm
unshare $how true 2>/dev/null ||
    { echo "left out: a host without MPI, which needs a mount namespace"; exit 0; }
hidden=$(ldd "$work"/site/capstan/lib/*.so.0 |
    awk '$1 ~ /^lib(mpi|isal|sodium|cyaml|yaml-0|munge|numa|xxhash)[.]/ { print $3 }' | sort -u)
unshare $how sh -c 'for file in $0; do mount --bind /dev/null "$file" || exit; done; exec "$@"' \
    "$hidden" "$python" -c '
import sys
sys.modules["mpi4py"] = None
import capstan, capstan._find
assert sum(map(len, capstan.Dataset(sys.argv[1], batch=100))) == 1000
capstan._find.load("libcapstan.so.0")
assert "/spare/libsodium" in open("/proc/self/maps").read()
' "$work/flat" || die "it does not bring its libraries"
