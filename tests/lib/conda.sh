# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034
# Environments from conda-forge, as users have them. To be sourced by sh.
#
#   conda_env NAME      make or reuse it, and set $conda_prefix; else fail and set
#                       $conda_lacks to the reason
#   conda_env_all       make those of CONDA_DEFAULT; prints what became of each
#   torch_env           conda_env torch, or skip the test. If $pip_name is set, $conda_prefix
#                       is that environment of pip.sh instead, or the test fails
#
# Environments stay in ${XDG_CACHE_HOME:-~/.cache}/capstan/conda, under a name that changes
# with their packages. CAPSTAN_TEST_CONDA_name gives a ready one instead, and
# CAPSTAN_TEST_CONDA does so for `torch`.

CONDA_DEFAULT="torch tables"
conda_root=$(realpath -m "${XDG_CACHE_HOME:-${CAPSTAN_TEST_HOME:-$HOME}/.cache}/capstan/conda")
conda_seconds=400 # within a test's own limit
conda_toolchain="gcc_impl_linux-64=16 isa-l yaml xxhash libsodium jansson libmd munge libutf8proc libnuma libfuse3"

conda_packages() {
    case $1 in
    torch) # the newest PyTorch that conda-forge has for a Python with torchdata
        echo python=3.12 pip numpy pillow openmpi=5 mpi4py pytorch-cpu=2.13 lightning=2.6 \
            torchdata=0.11 accelerate=1 transformers=5 safetensors ;;
    tables) echo python=3.12 numpy pillow pyarrow pandas datasets pyyaml ;;
    training_jobs) echo python=3.13 numpy pytorch-cpu=2.14 safetensors pyarrow ;;
    least_tables) echo python=3.9 numpy pillow pyarrow=15 pandas datasets=3.2 pyyaml ;;
    delta) echo python=3.12 numpy pyarrow deltalake python-duckdb ;;
    iceberg) echo python=3.13 numpy pyarrow pyiceberg sqlalchemy ;;
    openmpi) echo python=3.12 openmpi=5 mpi4py ;;
    mpich) echo python=3.12 mpich=4 mpi4py numpy ;;
    botocore) echo python=3.12 botocore ;;
    netcdf4) echo python=3.12 mpich=4 mpi4py 'h5py=*=mpi_mpich*' 'netcdf4=*=mpi_mpich*' ;;
    pnetcdf) echo openmpi=5 'libpnetcdf=1.15*=mpi_openmpi*' ;;
    mpich5) echo mpich=5 ;;
    mvapich) echo mvapich=4.1 ;;
    rocksdb) echo rocksdb=11 ;;
    seaweedfs) echo seaweedfs=4 ;;
    rhel7) echo sysroot_linux-64=2.17 ;;
    rhel8) echo "$conda_toolchain" sysroot_linux-64=2.28 ;;
    rhel8_curl) echo libcurl=7.61 ;; # apart, since the compiler needs a newer zlib
    rhel9) echo "$conda_toolchain" sysroot_linux-64=2.34 libcurl zlib liburing rocksdb libmicrohttpd ;;
    manylinux) echo libstdcxx-ng=8 libgcc-ng=8 zlib=1.2.11 ;;
    lint) echo cppcheck=2.20 shellcheck=0.11 ;;
    shell) echo bash coreutils diffutils findutils grep tar ;;
    apptainer) echo apptainer=1 ;;
    orbax) echo python=3.11 orbax-checkpoint=0.11 ;;
    *) return 1 ;;
    esac
}

# conda_create PREFIX PACKAGE...: one at a time, for they share a cache of packages. An
# environment cannot be renamed, so a file marks it as whole.
conda_create() (
    prefix=$1
    shift
    exec 9>"$conda_root/lock" && flock -w "$conda_seconds" 9 || exit 1
    [ ! -e "$prefix/.whole" ] || exit 0
    rm -rf --one-file-system "$prefix"
    export HOME="${CAPSTAN_TEST_HOME:-$HOME}" # has the settings of mirrors
    "${top_srcdir:-${top:?}}/tests/lib/outside" \
        timeout --foreground -k 10 "$conda_seconds" micromamba create --yes \
        --root-prefix "$conda_root/mamba" --prefix "$prefix" \
        --override-channels -c conda-forge "$@" >"$prefix.log" 2>&1 </dev/null &&
        touch "$prefix/.whole"
)

conda_env() {
    conda_lacks="tests/lib/conda.sh has no environment $1"
    conda_list=$(conda_packages "$1") || return 1
    conda_prefix=$(printenv "CAPSTAN_TEST_CONDA_$1") || conda_prefix=
    [ "$1" != torch ] || conda_prefix=${conda_prefix:-${CAPSTAN_TEST_CONDA-}}
    if [ -n "$conda_prefix" ]; then
        conda_lacks="$conda_prefix is no environment"
        [ -d "$conda_prefix/bin" ]
        return
    fi
    conda_lacks="micromamba is not on PATH, to take from conda-forge: $conda_list"
    command -v micromamba >/dev/null || return 1
    conda_prefix=$conda_root/$1-$(echo "$conda_list" | cksum | cut -d ' ' -f 1)
    conda_lacks="micromamba could not make the environment $1: see $conda_prefix.log"
    [ ! -e "$conda_prefix/.whole" ] || return 0
    # shellcheck disable=SC2086
    mkdir -p "$conda_root" && conda_create "$conda_prefix" $conda_list
}

conda_env_all() {
    conda_seconds=1200
    for conda_name in $CONDA_DEFAULT; do
        if conda_env "$conda_name"; then
            echo "$conda_name: $conda_prefix"
        else
            echo "$conda_name: $conda_lacks"
        fi
    done
}

torch_env() {
    if [ -z "${pip_name-}" ]; then
        conda_env torch || { echo "skipped: $conda_lacks"; exit 77; }
        return
    fi
    # shellcheck source=tests/lib/pip.sh
    . "${top_srcdir:?}/tests/lib/pip.sh"
    pip_env "$pip_name" || { echo "FAIL: $pip_lacks"; exit 1; }
    conda_prefix=$pip_prefix
}
