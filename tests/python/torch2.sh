# SPDX-License-Identifier: BSD-3-Clause
# What tests with PyTorch 2 from conda-forge begin with. To be sourced by sh. With
# pip_name set, the environment is that one of tests/lib/pip.sh, and its lack is a failure.
#
# The script goes on in a network namespace with loopback only, with a cluster that has
# capstan:/images (96 pictures) and capstan:/model, and with $python of the environment.
#
#   quiet WHAT COMMAND...   it succeeds, and prints no traceback; $work/out is its output
. "$top_srcdir/tests/lib/common.sh"
. "$top_srcdir/tests/lib/conda.sh"
torch_env
need_isolation
export GLOO_SOCKET_IFNAME=lo
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"

[ -e "$top_builddir/src/loader/.libs/libcapstan_samples.so.0" ] ||
    skip "the loader is built without sharing"
# A user has no variables but those of `capstan env'.
unset OMPI_MCA_mca_base_component_path
cluster_up --servers 1 --targets 2
cd "$work" || exit 99
make_pictures 96
"$capstan" pack images capstan:/images && "$capstan" put model / || fail "no data"
CAPSTAN_TEST_PYTHON=$conda_prefix/bin/python find_python torch || fail "$python_lacks"

# has_traceback FILE: any but a harmless one of multiprocessing. A worker of a DataLoader that
# ends early may remove its directory while its queue's thread still makes a socket there.
has_traceback() {
    [ "$(grep -Ec 'Traceback|Exception ignored' "$1")" -gt \
        "$(grep -c "^OSError: .* Directory not empty: '.*/pymp-[^/]*'$" "$1")" ]
}

quiet() {
    what=$1
    shift
    timeout -v -k 10 "${CAPSTAN_TEST_TIMEOUT:-$((${TEST_SECONDS:-600} * 5 / 6))}" "$@" \
        >"$work/out" 2>&1 </dev/null &&
        ! has_traceback "$work/out" ||
        { cat "$work/out"; fail "$what"; }
    echo "ok: $what"
}
