#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The server builds with RHEL 9's glibc 2.34, and serves from the tarball in a root
# with only that glibc. The build also leaves out libfabric.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

tree=$state/build-rhel9

prepare() {
    deps_install
    deps_add patchelf
    environment shell
    toolchain rhel9 "$state/rhel9"
    build_configure "$tree" -q --without-mpi --without-fabric "${toolchain[@]}"
    build_make "$tree" tarball
    mv "$tree"/capstan-[0-9]*.tar.gz "$work/capstan.tar.gz"
}

use() {
    toolchain rhel9 "$state/rhel9"
    bare_root "$work/root"
    mkdir "$root/opt"
    tar -xf capstan.tar.gz -C "$root/opt" --strip-components=1
    needs_glibc 2.34 "$root"/opt/{sbin/capstan-*,bin/capstan,lib/*.so*,lib/capstan/*.so*}
    head -c 5000000 /dev/urandom >shared/data
    inside '/lib64/libc.so.6' | grep 'version 2.34'
    inside "PATH=/opt/bin:\$PATH
        capstan up --servers 2 --targets 1 --wait 300
        capstan put data /
        capstan down
        capstan up --wait 300
        capstan get /data back
        cmp data back
        capstan down --purge"
    inside "/opt/bin/capstan up --provider 'tcp;ofi_rxm'" >said 2>&1 || :
    grep 'built --without-fabric' said
}

main "$@"
