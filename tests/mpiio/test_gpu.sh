# SPDX-License-Identifier: BSD-3-Clause
# shellcheck disable=SC2154
# Buffers on a GPU, with a stand-in under the names of the vendors' libraries: on
# local files and on servers.
# shellcheck source=tests/mpi/lib.sh
. "$top_srcdir/tests/mpi/lib.sh"

program=$top_builddir/tests/mpiio/test_gpu
capstan=$top_builddir/src/tools/capstan
cuda=$work/libcuda.so.1 hip=$work/libamdhip64.so.6
cp "$top_builddir/tests/mpiio/.libs/gpu_stand_in.so" "$cuda" && cp "$cuda" "$hip" || exit 99

# compare_with HEADER PREFIX [FLAG]
compare_with() {
    if command -v c++ >/dev/null && { [ -e "$2/include/$1" ] || [ -e "/usr/include/$1" ]; }; then
        c++ -std=c++17 -fsyntax-only -I"$top_srcdir" -I"$2/include" ${3:+"$3"} \
            "$top_srcdir/tests/mpiio/gpu_headers.cc" || exit 1
    else
        echo "left out: the comparison with $1, which needs it and a C++ compiler"
    fi
}
compare_with cuda.h "${CUDA_HOME:-/usr/local/cuda}"
compare_with hip/hip_runtime_api.h "${ROCM_PATH:-/opt/rocm}" -DWITH_HIP

mpi 1 "$program" "$files" "$cuda" pool || exit 1
mpi 1 "$program" "$files" "$hip" hip5 || exit 1
mpi 3 "$program" "$files" "$hip" hip6 long || exit 1

trap '"$capstan" down --root "$work/root" >/dev/null 2>&1; rm -rf --one-file-system "$work"' EXIT
trap 'exit 1' HUP INT TERM
HOME=$work timeout 120 "$capstan" up --root "$work/root" >"$work/up" 2>&1 || { cat "$work/up"; exit 1; }
eval "$("$capstan" env --root "$work/root")"
CAPSTAN_TIMEOUT_MS=120000 mpi 2 "$program" capstan:/ "$cuda" cuda long
