# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# Install the packages of Debian or Ubuntu that are missing:
#
#     bash tests/lib/deps.sh [GROUP...]
#
# Always those that Capstan is built and run with, which also serve plain tests/run; none of
# them is a service. Groups:
#
#   deb        for `make deb`
#   html       for `make html`
#   training   for the benchmarks of the loader
#   tiers      for benchmarks/tiers
#   tests      for tests/run --long; with deb, html and training
#   full       for tests/run --full; with all above
#
# Scripts source this file and call `deps_install [GROUP...]`. It says what it does, and
# nothing if no package is missing. Root, or sudo, is needed only when one is.
#
# It fails before it installs anything if apt's libraries are older than configure wants.
# Without apt, and without a group where apt cannot be used, it goes on if the build has
# all that it needs, and otherwise lists what is lacking.

deps_top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

DEPS_BUILD=(
    autoconf automake libtool pkg-config gcc libc6-dev make xz-utils
    libopenmpi-dev openmpi-bin libfabric-dev libnuma-dev libisal-dev
    libyaml-dev uthash-dev libxxhash-dev libsodium-dev libmunge-dev
    libcurl4-openssl-dev libgnutls28-dev libjansson-dev libmd-dev libutf8proc-dev
    libhdf5-openmpi-dev
    # the server and the mount
    liburing-dev librocksdb-dev libblkid-dev libmicrohttpd-dev libfuse3-dev fuse3
    # README's example and benchmarks/demo
    python3 python3-mpi4py
    # tests/run
    libcunit1-dev iproute2 procps
)

DEPS_DEB=(build-essential debhelper dh-python libmpich-dev libhdf5-mpich-dev)

DEPS_HTML=(doxygen mandoc python3-sphinx python3-breathe python3-myst-parser
    python3-sphinx-rtd-theme python3-numpy)

DEPS_TRAINING=(python3-numpy python3-torch python3-sklearn python3-pil iproute2 bubblewrap)

DEPS_TIERS=(rclone time python3-numpy)

DEPS_TESTS=(
    # the other compiler, and its sanitizers for hosts without GCC 16; C++ programs
    clang-22 libclang-rt-22-dev g++
    # the previous release, which tests build
    libcyaml-dev
    # the next build
    ccache
    # the preload library under another C library
    musl-tools
    # MPI programs in Fortran, HDF5 and PnetCDF over MPI-IO
    gfortran libpnetcdf-dev python3-h5py-mpi
    # the same under MPICH; mpicc and mpirun stay Open MPI's, by Debian's priorities
    mpich
    # users, copies, cut links
    munge etcd-server nftables sudo
    # jobs
    slurmctld slurmd slurm-client
    # how AWS's files are read
    python3-botocore
    # tests/lint.sh
    clang-format-22
    # instructions of operations
    valgrind strace
    # devices of files, formatted
    e2fsprogs xfsprogs mount
    # files for pandas
    python3-fsspec python3-pandas
    # a tool that rewrites cluster files
    python3-yaml
    # the wheel
    python3-pip python3-venv
    # emulated machines with soft RoCE
    qemu-system-x86 kmod cpio ibverbs-providers
    # a certificate for S3 over HTTPS
    openssl
    # programs on a mount
    acl git rsync sqlite3
)

# No openssh-server: it would open the machine to others. Where it is, clusters by ssh
# are tested.
DEPS_FULL=(lintian mmdebstrap debootstrap etcd-client
    radosgw ceph-mon ceph-osd fio gromacs)

deps_have_compiler() {
    "$deps_top/src/build/find-cc" "${CC-}" >/dev/null
}

# deps_list [GROUP...]: print their packages.
deps_list() {
    local group packages=("${DEPS_BUILD[@]}")
    # Debian 12 and 13 have no GCC that is new enough.
    [ -n "${CC-}" ] || deps_have_compiler 2>/dev/null || packages+=(clang-22)
    for group in "$@"; do
        case $group in
        deb) packages+=("${DEPS_DEB[@]}") ;;
        html) packages+=("${DEPS_HTML[@]}") ;;
        training) packages+=("${DEPS_TRAINING[@]}") ;;
        tiers) packages+=("${DEPS_TIERS[@]}") ;;
        full) packages+=("${DEPS_TIERS[@]}" "${DEPS_FULL[@]}") ;&
        tests) packages+=("${DEPS_DEB[@]}" "${DEPS_HTML[@]}" "${DEPS_TRAINING[@]}" "${DEPS_TESTS[@]}") ;;
        *) echo "deps: '$group' is not one of deb, html, training, tiers, tests, full" >&2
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
    [ "$(apt-cache show --no-all-versions "$@" 2>/dev/null | grep -c '^Package: ')" -ge $# ]
}

# Print "MODULE VERSION PACKAGE" for each library that configure wants and would not find.
deps_unmet_libraries() {
    local module least package
    cat "$deps_top/configure.ac" "$deps_top/src/build/m4/capstan.m4" |
        sed -n 's/.*CAPSTAN_PKG(\[[A-Z0-9]*\], \[\(.*\) >= \([0-9.]*\)\], \[\([^]]*\)\]).*/\1 \2 \3/p' |
        while read -r module least package; do
            pkg-config --exists "$module >= $least" 2>/dev/null || echo "$module $least $package"
        done
}

# Print a line for each library of which apt has no release that is new enough.
deps_too_old() {
    local module least package offered
    deps_unmet_libraries | while read -r module least package; do
        offered=$(LC_ALL=C apt-cache policy "$package" | sed -n 's/^ *Candidate: \([0-9]\)/\1/p')
        dpkg --compare-versions "${offered#*:}" ge "$least" ||
            echo "$module $least or newer; apt has ${offered:-no release} of $package"
    done
}

# Print a line for each thing without which the build fails.
deps_lacking() {
    local name programs=(make pkg-config "${MPICC:-mpicc}" mpirun python3)
    [ -x "$deps_top/configure" ] || programs+=(autoconf automake libtoolize)
    deps_have_compiler 2>&1 | sed '1s/.* needs //'
    for name in "${programs[@]}"; do
        command -v "${name%% *}" >/dev/null || echo "the program $name"
    done
    deps_unmet_libraries | sed 's/ \([^ ]*\)$/ or newer, with its headers (Debian: \1)/'
    for name in numa.h:libnuma-dev uthash.h:uthash-dev; do
        # shellcheck disable=SC2086
        ${CC:-cc} ${CPPFLAGS-} -E -include "${name%:*}" -x c /dev/null >/dev/null 2>&1 ||
            echo "the header ${name%:*} (Debian: ${name#*:})"
    done
}

# deps_refuse CAUSE LINES: fail with these, if there are any.
deps_refuse() {
    [ -n "$2" ] || return 0
    {
        echo "deps: $1. Capstan needs:"
        sed 's/^/    /' <<<"$2"
        echo "Debian 12 and 13 and Ubuntu 24.04 have them. PKG_CONFIG_PATH names your own builds."
    } >&2
    return 1
}

deps_have_apt() {
    command -v apt-get >/dev/null && command -v dpkg-query >/dev/null
}

deps_have_root() {
    [ "$(id -u)" = 0 ] || { command -v sudo >/dev/null && deps_root true; }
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

# deps_add PACKAGE...: install those that are missing. Status 3: apt's libraries are too old.
deps_add() {
    local missing
    deps_have_apt || return 0
    mapfile -t missing < <(deps_missing "$@")
    [ "${#missing[@]}" -gt 0 ] || return 0
    if ! deps_have_root; then
        echo "deps: neither root nor sudo; as root, run:" >&2
        echo "  apt-get install ${missing[*]}" >&2
        return 1
    fi
    if ! deps_known "${missing[@]}"; then
        deps_update || return 1
    fi
    deps_refuse "this system's libraries are too old" "$(deps_too_old)" || return 3
    echo "deps: apt-get install ${missing[*]}"
    deps_get "${missing[@]}" && return 0
    echo "deps: that failed; once more with fresh package lists"
    deps_update && deps_get "${missing[@]}"
}

deps_install() {
    local packages rc=0 cause="the installed packages are not enough"
    packages=$(deps_list "$@") || return
    # shellcheck disable=SC2086
    deps_add $packages || rc=$?
    [ "$rc" != 3 ] && { [ "$rc" = 0 ] || [ $# = 0 ]; } || return 1
    deps_have_apt || cause="there is no apt, so nothing is installed"
    deps_refuse "$cause" "$(deps_lacking)" || return 1
    [ "$rc" = 0 ] || echo "deps: the build can do without these packages"
}

[ "${BASH_SOURCE[0]}" != "$0" ] || deps_install "$@"
