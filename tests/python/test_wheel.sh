# SPDX-License-Identifier: BSD-3-Clause
# The wheel of this build runs a job by itself, and serves the recipe for a container in
# doc/pytorch.md. That image has of this machine only Python, NumPy and the libraries that
# those load. tests/packages/wheel.sh has fresh roots, PyTorch and pip's MPIs.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

CAPSTAN_TEST_PYTHON=/usr/bin/python3 find_python pip || skip "$python_lacks"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
unset CAPSTAN_LOADER_LIBRARY PYTHONPATH
cd "$work" || exit 99

# The user's home has the settings of mirrors.
pip() {
    HOME=${CAPSTAN_TEST_HOME:-$HOME} "$top_srcdir/tests/lib/outside" \
        "$python" -m pip --quiet --disable-pip-version-check "$@"
}

if ! CAPSTAN_BUILD_TREE=$top_builddir pip wheel --no-deps -w wheel "$top_srcdir/src/python"; then
    pip download --no-deps auditwheel || skip "pip reaches no package index"
    fail "no wheel"
fi
pip install --no-index --no-deps --no-compile --target site wheel/*-manylinux_*.whl ||
    fail "it cannot be installed"

alone() {
    timeout 300 env -i PATH="$work/site/bin:/usr/bin" PYTHONPATH="$work/site" HOME="$HOME" \
        TMPDIR="$work" OMPI_MCA_pml=ob1 "$@"
}

alone "$python" - <<'END' || fail "its contents"
import glob, os, re
from importlib.metadata import entry_points, requires

found, = entry_points(group="fsspec.specs", name="capstan")
assert found.value == "capstan.fsspec:FileSystem", found
assert [name for name in requires("capstan") if "extra" not in name] == ["numpy"]
for name in "py.typed", "sbin/capstan-server", "sbin/capstan-fuse", "lib/libcapstan_posix.so":
    assert os.path.exists("site/capstan/" + name), name
for library in os.listdir("site/capstan.libs"):
    assert not re.search("mpi|fabric|hdf5", library), library
    assert glob.glob(f"site/*.dist-info/licenses/{library.rpartition('-')[0]}.*/*"), library
END

make_records
alone capstan index --record-size 96 flat || fail "index"
alone capstan run --scratch "$work" --in flat=/flat -- \
    "$MPIRUN" --oversubscribe -n 2 "$python" -c '
from mpi4py import MPI
import capstan

file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/flat/records")
assert file.size == 96000
file.Close()
with capstan.Dataset("capstan:/flat", batch=100) as data:
    assert MPI.COMM_WORLD.allreduce(sum(map(len, data))) == 1000
ours = [line for line in open("/proc/self/maps") if "libcapstan" in line]
assert ours and all("/site/capstan/lib/" in line for line in ours), ours
' </dev/null || fail "its job"

bwrap --unshare-all --ro-bind / / --proc /proc true 2>/dev/null ||
    { echo "left out: a container, which needs bubblewrap and namespaces"; exit 0; }
cluster_up --servers 1 --targets 2
make_pictures 96
"$capstan" pack images capstan:///images || fail "pack"

export image="$work/image" secret="$root/secret"
mkdir -p image/proc image/dev image/tmp
"$python" - "$image" wheel/*.whl <<'END' || fail "no image"
import glob, os, re, shutil, subprocess, sys
import numpy

image, wheel = sys.argv[1:]
programs = [sys.executable]
for tree in os.path.dirname(os.__file__), os.path.dirname(numpy.__file__):
    shutil.copytree(tree, image + tree, ignore=shutil.ignore_patterns("test*", "config-*"),
                    ignore_dangling_symlinks=True)
    programs += glob.glob(tree + "/**/*.so", recursive=True)
needed = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *programs], text=True))
for file in {sys.executable, *needed}:
    # The image has no ld.so.cache, which names further directories of libraries.
    place = file if file.startswith(("/usr/", "/lib")) else "/usr/lib/" + os.path.basename(file)
    os.makedirs(os.path.dirname(image + place), exist_ok=True)
    shutil.copy(file, image + place)
subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps",
                "--no-compile",
                "--target", image + os.path.dirname(os.path.dirname(numpy.__file__)), wheel],
               check=True)
END
example doc/pytorch.md Containers >lines.sh
[ "$(sh -e lines.sh)" = 96 ] || fail "the container does not see the dataset"
sed 's/len(capstan.Dataset(\("[^"]*"\)))/sum(map(len, capstan.Dataset(\1)))/' lines.sh >read.sh
! cmp -s lines.sh read.sh && [ "$(sh -e read.sh)" = 96 ] || fail "it does not read the samples"
