#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The tree cross-builds for aarch64. Under qemu-user, the unit tests of base, proto and client
# pass, and clients of both processors read what the other wrote, on servers of either.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

tree=$state/build-aarch64
sysroot=$state/aarch64
export QEMU_LD_PREFIX=$sysroot

unit_tests() {
    make -s -C "$tree" list-unit-tests | grep -E '^tests/(base|proto|client)/'
}

prepare() {
    deps_add gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user mmdebstrap
    make_native
    cross_sysroot arm64
    cross_configure aarch64-linux-gnu --prefix="$tree/installed"
    build_make "$tree" install >/dev/null
    # shellcheck disable=SC2046
    build_make "$tree" $(unit_tests)
}

# With QEMU_LD_PREFIX, a test's "/" would be the sysroot.
unit_test() {
    local first=$sysroot/lib/aarch64-linux-gnu rest=$sysroot/usr/lib/aarch64-linux-gnu
    env -u QEMU_LD_PREFIX GCONV_PATH="$rest/gconv" qemu-aarch64 "$first/ld-linux-aarch64.so.1" \
        --library-path "$first:$rest" "$tree/$1" >said 2>&1 ||
        fail "$1: $(cat said)"
    echo "ok: $1"
}

arm() {
    qemu-aarch64 "$tree/installed/bin/capstan" "$@"
}

x86() {
    "$native/bin/capstan" "$@"
}

# exchange WRITER READER: data with their checksums, names and attributes. They travel by TCP,
# and are read by shared memory too.
exchange() {
    echo "$1 writes, $2 reads"
    CAPSTAN_NO_SHORTCUT=1 "$1" put -r files "/$1"
    CAPSTAN_NO_SHORTCUT=1 "$2" get -r "/$1" back
    diff -r files back
    rm -r back
    "$2" get -r "/$1" back
    diff -r files back
    diff <("$1" ls -l "/$1") <("$2" ls -l "/$1")
    rm -r back
}

use() {
    local test size
    export CAPSTAN_TEST_SHORT=1
    for test in $(unit_tests); do
        unit_test "$test"
    done

    mkdir files
    for size in 0 1 4097 70000 5000001; do
        head -c $size /dev/urandom >files/ü$size
    done
    printf '#!/bin/sh\nexec qemu-aarch64 %s "$@"\n' "$tree/installed/sbin/capstan-server" |
        install /dev/stdin capstan-server
    say "servers on x86"
    x86 up --servers 2 --targets 1 --stripe-size 64k --wait 300
    exchange x86 arm
    exchange arm x86
    x86 down

    say "servers on aarch64, with the same disks"
    CAPSTAN_SERVER=$work/capstan-server x86 up --wait 300
    x86 get -r /arm back
    diff -r files back
    rm -r back
    x86 rm -r /arm /x86
    exchange x86 arm
    exchange arm x86
    x86 down --purge
}

main "$@"
