# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# Install the packages of Debian 12 or 13 that are missing:
#
#     bash tests/lib/deps.sh [GROUP...]
#
# Always those that Capstan is built and run with; none of them is a service. Groups:
#
#   deb        for `make deb`
#   training   for the benchmarks of the loader
#   tiers      for benchmarks/tiers
#   tests      for tests/run; with deb and training
#   full       for tests/run --full; with all above
#
# Scripts source this file and call `deps_install [GROUP...]`. It says what it does, and
# nothing if no package is missing. Root, or sudo, is needed only when one is. Where there
# is no apt nothing is installed: configure then names each thing that it does not find.

DEPS_BUILD=(
    autoconf automake libtool pkg-config gcc libc6-dev make xz-utils
    libopenmpi-dev openmpi-bin libfabric-dev libnuma-dev libisal-dev
    libcyaml-dev libyaml-dev uthash-dev libxxhash-dev libsodium-dev libmunge-dev
    libcurl4-openssl-dev libjansson-dev libhdf5-openmpi-dev
    # the server and the mount
    liburing-dev librocksdb-dev libblkid-dev libmicrohttpd-dev libfuse3-dev fuse3
    # README's example and benchmarks/demo
    python3 python3-mpi4py
)

DEPS_DEB=(build-essential debhelper dh-python libmpich-dev libhdf5-mpich-dev)

DEPS_TRAINING=(python3-numpy python3-torch python3-sklearn python3-pil iproute2 procps
    bubblewrap)

DEPS_TIERS=(rclone time python3-numpy)

DEPS_TESTS=(
    # the second build, with sanitizers
    clang libclang-rt-dev llvm
    # unit tests, MPI programs in Fortran, HDF5 and PnetCDF over MPI-IO
    libcunit1-dev gfortran libpnetcdf-dev python3-h5py-mpi
    # the same under MPICH; mpicc and mpirun stay Open MPI's, by Debian's priorities
    mpich
    # users, copies, cut links
    munge etcd-server nftables sudo
    # how AWS's files are read
    python3-botocore
    # delayed links
    vde-switch vde-wirefilter
    # tests/lint.sh
    cppcheck clang-format-19 shellcheck flake8 mypy
    # instructions of operations
    valgrind strace
    # devices of files, formatted
    e2fsprogs mount
    # files for pandas
    python3-fsspec python3-pandas
    # the wheel
    python3-setuptools python3-wheel python3-pip
    # emulated machines with soft RoCE
    qemu-system-x86 kmod cpio ibverbs-providers
    # a certificate for S3 over HTTPS
    openssl
    # programs on a mount
    acl git rsync sqlite3
)

# No openssh-server: it would open the machine to others. Where it is, clusters by ssh
# are tested.
DEPS_FULL=(slurmctld slurmd slurm-client lintian mmdebstrap debootstrap etcd-client
    radosgw ceph-mon ceph-osd)

# deps_list [GROUP...]: print their packages.
deps_list() {
    local group packages=("${DEPS_BUILD[@]}")
    for group in "$@"; do
        case $group in
        deb) packages+=("${DEPS_DEB[@]}") ;;
        training) packages+=("${DEPS_TRAINING[@]}") ;;
        tiers) packages+=("${DEPS_TIERS[@]}") ;;
        full) packages+=("${DEPS_TIERS[@]}" "${DEPS_FULL[@]}") ;&
        tests) packages+=("${DEPS_DEB[@]}" "${DEPS_TRAINING[@]}" "${DEPS_TESTS[@]}") ;;
        *) echo "deps: '$group' is not one of deb, training, tiers, tests, full" >&2
            return 2 ;;
        esac
    done
    printf '%s\n' "${packages[@]}" | sort -u
}

# deps_missing PACKAGE...: print those that are not installed.
deps_missing() {
    local package
    for package in "$@"; do
        dpkg-query -W -f='${db:Status-Status}\n' "$package" 2>/dev/null |
            grep -qx installed || printf '%s\n' "$package"
    done
}

# deps_root COMMAND...: run as root, by sudo if need be.
deps_root() {
    if [ "$(id -u)" = 0 ]; then
        env DEBIAN_FRONTEND=noninteractive "$@" </dev/null
    elif [ -t 0 ]; then
        sudo env DEBIAN_FRONTEND=noninteractive "$@"
    else
        sudo -n env DEBIAN_FRONTEND=noninteractive "$@" </dev/null
    fi
}

# deps_known PACKAGE...: do the package lists on this machine have them all?
deps_known() {
    local package
    for package in "$@"; do
        apt-cache show --no-all-versions "$package" >/dev/null 2>&1 || return 1
    done
}

deps_update() {
    echo "deps: apt-get update"
    deps_root apt-get -qq update
}

# A machine that has just started commonly installs packages of its own accord.
deps_get() {
    deps_root apt-get -qq -o Dpkg::Use-Pty=0 -o APT::Color=0 \
        -o DPkg::Lock::Timeout=300 install -y --no-install-recommends "$@" >/dev/null
}

# deps_add PACKAGE...: install those that are missing.
deps_add() {
    local missing
    if ! command -v apt-get >/dev/null || ! command -v dpkg-query >/dev/null; then
        echo "deps: not a Debian system; configure will name what is missing"
        return 0
    fi
    mapfile -t missing < <(deps_missing "$@")
    [ "${#missing[@]}" -gt 0 ] || return 0
    if [ "$(id -u)" != 0 ] && ! command -v sudo >/dev/null; then
        echo "deps: neither root nor sudo; as root, run:" >&2
        echo "  apt-get install ${missing[*]}" >&2
        return 1
    fi
    if ! deps_known "${missing[@]}"; then
        deps_update || return 1
    fi
    echo "deps: apt-get install ${missing[*]}"
    deps_get "${missing[@]}" && return 0
    echo "deps: that failed; once more with fresh package lists"
    deps_update && deps_get "${missing[@]}"
}

deps_install() {
    local packages
    packages=$(deps_list "$@") || return
    # shellcheck disable=SC2086
    deps_add $packages
}

[ "${BASH_SOURCE[0]}" != "$0" ] || deps_install "$@"
