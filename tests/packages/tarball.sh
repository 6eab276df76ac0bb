#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The client's tarball, built from a git URL against RHEL 8's glibc and libcurl, works in a
# root that has that glibc and no other library of Capstan's. It also works on this machine.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

prepare() {
    make_tarball
    make_native
    deps_add etcd-server procps python3-numpy
    environment shell
    mkdir "$work/shared"
    "$cc" -O2 -Wall -Werror "$top/tests/packages/old_program.c" -o "$work/shared/old_program"
}

check_files() {
    local library files
    mapfile -t files < <(grep -rlaP '\A\x7fELF' "$client")
    needs_glibc 2.28 "${files[@]}"
    for library in "$client"/lib/capstan/capstan-*.so*; do
        grep -rqiE 'copyright|licen[sc]e' "$client/licenses/${library##*/capstan-}" ||
            fail "$library has no licence"
    done
    objdump -p "${files[@]}" >said
    ! grep -E 'R(UN)?PATH.*[ :]/' said || fail "a run path is absolute"
    find "$shell/lib" "$root/lib64" >said
    ! grep -E 'lib(yaml|isal|xxhash|sodium|jansson|md|munge|numa|fuse|curl)' said ||
        fail "the root has a library of Capstan's"
}

# etcd gets no TLS: conda's libcurl 7.61 comes with OpenSSL 1.0, which lacks Ed25519. RHEL 8 has 1.1.
start_servers() {
    local pid
    CAPSTAN_SERVER=$native/sbin/capstan-server "$client/bin/capstan" up --root "$cluster" \
        --servers 2 --targets 1 --copies 2 --auth none --wait 300 7>unrelated
    pid=$(pgrep -n -x capstan-server)
    [ "$(readlink "/proc/$pid/cwd")" = "$cluster" ] || fail "a server runs elsewhere"
    [ -z "$(find "/proc/$pid/fd" -lname '*/unrelated')" ] || fail "a server inherited a file"
    install -D "$cluster/cluster.yaml" "$root/etc/capstan/cluster.yaml"
}

use() {
    local own='PATH=/opt/capstan/bin:$PATH'
    local preload='export LD_PRELOAD=/opt/capstan/lib/libcapstan_posix.so'
    environment rhel8_curl
    local curl=$conda_prefix
    toolchain rhel8 "$state/rhel8"
    bare_root "$work/root"
    client=$root/opt/capstan cluster=$work/shared/cluster
    mkdir -p "$client"
    tar -xf "$state/client.tar.gz" -C "$client" --strip-components=1
    check_files
    start_servers
    head -c 5000000 /dev/urandom >shared/data

    say "glibc 2.28: the command"
    inside '/lib64/libc.so.6' | grep 'version 2.28'
    inside "$own; capstan put data /; capstan get /data back; cmp data back"
    say "glibc 2.28: the mount"
    inside "$own; mkdir mnt; capstan mount mnt; cmp data mnt/data; cp data mnt/mounted
        capstan umount mnt; test ! -e mnt/data"
    say "glibc 2.28: the preload library"
    inside "$preload; cmp data /capstan/mounted; mkdir /capstan/tree; cp -p data /capstan/tree
        tar -C /capstan -cf tree.tar tree; tar -xf tree.tar; diff -r tree /capstan/tree
        ./old_program /capstan/old; ./old_program old"

    say "glibc 2.28: etcd, by libcurl 7.61"
    mkdir shared/curl
    cp -a "$curl"/lib/lib{curl,ssh2,ssl,crypto,z,gssapi_krb5,krb5*,k5crypto,com_err}.so* shared/curl
    inside "$own; capstan check" >said 2>&1 || :
    grep libcurl said || fail "etcd is not asked, or a libcurl is in the root"
    inside "$own; LD_LIBRARY_PATH=\$PWD/curl capstan check" | grep 'all is well'

    say "this machine's glibc"
    export CAPSTAN_CLUSTER=$cluster/cluster.yaml
    LD_PRELOAD=$client/lib/libcapstan_posix.so cmp shared/data /capstan/tree/data
    LD_PRELOAD=$client/lib/libcapstan_posix.so shared/old_program /capstan/new
    "$client/bin/capstan" pack --format raw shared/tree capstan:/samples
    PYTHONPATH=$client/lib/capstan/python /usr/bin/python3 -c 'import capstan
sample, = next(iter(capstan.Dataset("capstan:/samples", batch=1)))
assert bytes(sample) == open("shared/data", "rb").read()'
    "$client/bin/capstan" check --fabric --provider 'tcp;ofi_rxm' --wait 300
    "$client/bin/capstan" down --root "$cluster"
}

main "$@"
