# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2034,SC2154
# What the parts of `tests/run packages` share. Each part also runs alone, as root.
#
# Builds and roots stay in $PACKAGES_STATE (build/packages), so that parts share them, and
# a second run is short. CFLAGS=-O0 makes the first one shorter.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
top_srcdir=$top
for library in deps jobs build conda example; do
    # shellcheck source=/dev/null
    . "$top/tests/lib/$library.sh"
done

skip() {
    echo "$*"
    exit 77
}

fail() {
    echo "FAIL: $*" >&2
    exit 1
}

say() {
    printf '\n== %s\n' "$*"
}

[ "$(id -u)" = 0 ] || skip "only root makes the namespaces and roots of this test"
state=$(realpath -m "${PACKAGES_STATE:-$top/build/packages}")
mkdir -p "$state"
[ -e "$state/.packages" ] || [ -z "$(ls -A "$state")" ] ||
    fail "$state has files of others: name an empty directory by PACKAGES_STATE"
touch "$state/.packages"
export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1 XZ_OPT=-0 PACKAGES_STATE=$state
unset CAPSTAN_CLUSTER CAPSTAN_ROOT SLURM_JOB_ID

# main ARG...: run the part's `prepare`, which builds and downloads. Then run its `use` in
# $work, with loopback alone, and in namespaces that end its mounts and processes.
main() {
    if [ "${1-}" = --use ]; then
        work=$2
        ip link set lo up
        mount -t tmpfs tmpfs /dev/shm
        mkdir -p "$work/home"
        cd "$work"
        HOME=$work/home use "${@:3}"
        return
    fi
    deps_add iproute2
    jobs_init capstan-packages
    work=$jobs_tmp
    prepare "$@"
    jobs_run unshare --mount --net --pid --fork --kill-child --mount-proc \
        bash "$top/tests/packages/${0##*/}" --use "$work" "$@"
}

# environment NAME: set $conda_prefix, or skip the test.
environment() {
    conda_env "$1" || skip "$conda_lacks"
}

# Install the whole tree for this machine below $native.
native=$state/build-native/installed
make_native() {
    deps_install
    build_configure "$state/build-native" -q --prefix="$native" "CFLAGS=${CFLAGS:--O2}"
    build_make "$state/build-native" install noinst_PROGRAMS= >/dev/null
}

# toolchain NAME DIR: set $toolchain to configure's arguments for conda-forge's GCC and
# glibc, $cc and $sysroot. DIR gets what conda-forge lacks from Debian: uthash, libfabric's
# headers, and libblkid, which needs glibc 2.33.
toolchain() {
    local extra=$2 libraries search
    mkdir -p "$extra"
    environment "$1"
    cc=$conda_prefix/bin/x86_64-conda-linux-gnu-gcc
    search=$extra:$conda_prefix/lib
    sysroot=$("$cc" -print-sysroot)
    libraries=$(pkg-config --variable=libdir blkid)
    ln -sf /usr/include/{blkid,gnutls,rdma,ut{hash,list,array}.h} \
        "$libraries"/libblkid.so* "$extra"
    printf '%s\n' "Name: blkid" Description: "Libs: -lblkid" \
        "Version: $(pkg-config --modversion blkid)" >"$extra/blkid.pc"
    toolchain=("CC=$(! command -v ccache >/dev/null || echo 'ccache ')$cc"
        "CFLAGS=${CFLAGS:--O2}"
        "CPPFLAGS=-isystem $extra -isystem $conda_prefix/include"
        "LDFLAGS=-L$extra -L$conda_prefix/lib -Wl,-rpath,$conda_prefix/lib,-rpath-link,$search"
        "PKG_CONFIG_LIBDIR=$extra:$conda_prefix/lib/pkgconfig")
}

# cross_sysroot ARCHITECTURE [PACKAGE...]: unpack Debian's libraries, and these packages, in
# $sysroot. Their absolute links would lead to this machine's.
cross_sysroot() {
    local link packages
    packages=$(deps_list | grep -e '-dev$' | grep -v mpi | xargs echo "${@:2}")
    [ "$(cat "$sysroot/packages" 2>/dev/null)" != "$packages" ] || return 0
    rm -rf --one-file-system "$sysroot"
    mmdebstrap --quiet --variant=extract --architectures="$1" --include="$packages" \
        "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$sysroot"
    find "$sysroot" -type l -lname '/*' | while read -r link; do
        ln -sfnr "$sysroot$(readlink "$link")" "$link"
    done
    [ -e "$sysroot/lib" ] || ln -s usr/lib "$sysroot/lib"
    echo "$packages" >"$sysroot/packages"
}

# cross_configure TRIPLET OPTION...: configure $tree for that processor. Debian's cross
# compilers are too old, and only give clang their linker and start files.
cross_configure() {
    local start_files
    deps_add clang-22
    start_files=$(dirname "$("$1-gcc" -print-file-name=crtbeginS.o)")
    export PKG_CONFIG_SYSROOT_DIR=$sysroot
    export PKG_CONFIG_LIBDIR=$sysroot/usr/lib/$1/pkgconfig:$sysroot/usr/share/pkgconfig
    build_configure "$tree" -q --host="$1" --build="$(gcc -dumpmachine)" --without-mpi \
        "CC=clang-22 --target=$1 --sysroot=$sysroot --gcc-install-dir=$start_files" \
        "CFLAGS=${CFLAGS:--O2}" "${@:2}"
}

# readme_job [COMMAND...]: run it in a shell below that command, with the capstan on PATH.
readme_job() {
    mkdir -p job/here
    cp "$top/README" job
    {
        example README "A cluster that stays"
    } | sed 's/ && /\n/g' >job/commands
    (cd job/here && "$@" bash -ev ../commands) 2>&1 | tee job/said
    [ "$(grep -o "bytearray(b'Capstan')" job/said | wc -l)" = 2 ] ||
        fail "two ranks did not print README's first word"
    grep -qx README job/said || fail "the mount did not list README"
}

# make_tarball: set $tarball to a client for glibc 2.28. It is built from the last commit, in
# a clone that is then removed.
make_tarball() {
    local clone=$state/clone stamp fabric curl
    git -C "$top" rev-parse HEAD >/dev/null 2>&1 || skip "it needs a checkout of git"
    deps_install
    deps_add patchelf
    environment rhel8_curl
    curl=$conda_prefix
    toolchain rhel8 "$state/rhel8"
    toolchain+=("CURL_CFLAGS=-I$curl/include" CURL_LIBS=-lcurl)
    stamp="$(git -C "$top" ls-tree HEAD | grep -v 'tests$' | cksum) ${toolchain[*]}"
    tarball=$state/client.tar.gz
    [ "$(cat "$tarball.stamp" 2>/dev/null)" != "$stamp" ] || return 0
    rm -rf --one-file-system "$clone" "$tarball.stamp"
    git clone --quiet --depth 1 "file://$top" "$clone"
    # Debian's libfabric only tells the versions of its functions.
    fabric="$(pkg-config --variable=libdir libfabric)/libfabric.so -Wl,--allow-shlib-undefined"
    (cd "$clone" && ./autogen.sh >/dev/null 2>&1 && mkdir build && cd build &&
        ../configure -q --without-mpi --disable-server "${toolchain[@]}" \
            FABRIC_CFLAGS="-I$state/rhel8" FABRIC_LIBS="$fabric")
    build_make "$clone/build" tarball
    mv "$clone"/build/capstan-client-*.tar.gz "$tarball"
    rm -rf --one-file-system "$clone"
    echo "$stamp" >"$tarball.stamp"
}

sources_sum() {
    (cd "$top" && find adio include src README -type f ! -name '*~' ! -name '*.pyc' | sort |
        xargs cksum | cksum)
}

# make_packages deb | rpm: make them of this tree, in $state/deb or $state/rpm.
make_packages() {
    local dir=$state/$1 stamp
    deps_install deb
    build_configure "$state/build-native" -q --prefix="$native" "CFLAGS=${CFLAGS:--O2}"
    stamp=$(sources_sum)
    [ "$(cat "$dir/stamp" 2>/dev/null)" != "$stamp" ] || return 0
    make -s -C "$state/build-native" "$1"
    rm -rf --one-file-system "$dir"
    mkdir "$dir"
    mv "$state"/build-native/*."$1" "$dir"
    echo "$stamp" >"$dir/stamp"
}

# needs_glibc VERSION FILE...: fail if a file needs a newer one.
needs_glibc() {
    local newest
    newest=$(objdump -p "${@:2}" | grep -o 'GLIBC_[0-9.]*[0-9]' | sort -V | tail -n 1)
    echo "the newest symbol is of $newest"
    printf '%s\n' "$newest" "GLIBC_$1" | sort -V -C || fail "a file needs $newest"
}

# bare_root DIR: make a root of $sysroot's glibc and a shell with its tools, with $work in it.
# `inside COMMANDS` then runs there.
bare_root() {
    root=$1
    environment shell
    shell=$conda_prefix
    mkdir -p "$root"/{lib64,etc,tmp,bin}
    cp -a "$sysroot"/lib64/{ld-*,lib{c,m,dl,rt,pthread,resolv,nss_files,util}[.-]*} "$root/lib64"
    cp /etc/{passwd,group,hosts} "$root/etc"
    ln -s "$shell/bin/bash" "$root/bin/sh"
    ln -s /proc/self/mounts "$root/etc/mtab"
    mount --bind "$root" "$root"
    show_inside "$shell" /proc /dev "$work/shared"
}

show_inside() {
    local path
    for path; do
        mkdir -p "$path" "$root$path"
        mount --rbind "$path" "$root$path"
    done
}

inside() {
    chroot "$root" "$shell/bin/env" -i "PATH=$shell/bin" HOME=/tmp \
        bash -euc "cd $work/shared; $1"
}
