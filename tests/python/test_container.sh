# SPDX-License-Identifier: BSD-3-Clause
# The recipe for a container in doc/pytorch.md. The image has the wheel, and of this machine
# only Python, NumPy and the libraries that those load.
# shellcheck disable=SC2154
# shellcheck source=tests/cluster/lib.sh
. "$top_srcdir/tests/cluster/lib.sh"
# shellcheck source=tests/loader/lib.sh
. "$top_srcdir/tests/loader/lib.sh"

command -v bwrap >/dev/null || skip "no bwrap (Debian: bubblewrap)"
bwrap --unshare-all --ro-bind / / --proc /proc true 2>/dev/null ||
    skip "bubblewrap cannot make namespaces here"
CAPSTAN_TEST_PYTHON=/usr/bin/python3 find_python setuptools wheel pip || skip "$python_lacks"
[ -e "$CAPSTAN_LOADER_LIBRARY" ] || skip "the loader is built without sharing"
PYTHON3=$python "$top_srcdir/src/python/wheel" "$top_srcdir" "$top_builddir" "$work/wheel" 0.1.0 ||
    die "no wheel"
cluster_up --servers 1 --targets 2
cd "$work" || exit 99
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
    os.makedirs(os.path.dirname(image + file), exist_ok=True)
    shutil.copy(file, image + file)
subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps",
                "--target", image + os.path.dirname(os.path.dirname(numpy.__file__)), wheel],
               check=True)
END
example doc/pytorch.md Containers >lines.sh
[ "$(sh -e lines.sh)" = 96 ] || fail "the container does not see the dataset"
sed 's/len(capstan.Dataset(\("[^"]*"\)))/sum(map(len, capstan.Dataset(\1)))/' lines.sh >read.sh
! cmp -s lines.sh read.sh && [ "$(sh -e read.sh)" = 96 ] || fail "it does not read the samples"
