#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The manual's containers. An image without Capstan reads from a cluster through the tarball's
# preload library, and through the host's mount. An image with the packages runs README's job.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

manual() {
    example doc/deploy.md Containers "$1"
}

find_apptainer() {
    environment apptainer
    PATH=$PATH:$conda_prefix/bin
    export APPTAINER_CACHEDIR=$work/cache
    # As root, Apptainer asks for all capabilities. Virtual machines may withhold this one.
    export APPTAINER_DROP_CAPS=CAP_SYS_RESOURCE
}

prepare() {
    make_tarball
    make_native
    make_packages deb
    deps_add mmdebstrap
    find_apptainer
    cd "$work"
    mmdebstrap --quiet --variant=essential bookworm debian
    apptainer --silent build train.sif debian
    cp "$state"/deb/*.deb .
    # As a directory, which saves the time to compress it.
    APPTAINER_SANDBOX=1 bash -e <(manual 3 | sed '$d') >build.log 2>&1 ||
        fail "the image does not build: $(tail -n 30 build.log)"
}

use() {
    find_apptainer
    for directory in /opt /mnt; do
        mount -t tmpfs tmpfs $directory
    done
    mkdir etc etc.work /opt/capstan /mnt/data
    mount -t overlay overlay /etc -o "lowerdir=/etc,upperdir=$work/etc,workdir=$work/etc.work"
    tar -xf "$state/client.tar.gz" -C /opt/capstan --strip-components=1
    "$native/bin/capstan" up --auth none --root cluster --wait 300
    install -D -m 644 cluster/cluster.yaml /etc/capstan/cluster.yaml
    /opt/capstan/bin/capstan put "$top/README" /

    say "through the preload library"
    bash -e <(manual 1) | cmp - "$top/README"
    say "through the host's mount"
    /opt/capstan/bin/capstan mount /mnt/data
    bash -e <(manual 2) | cmp - "$top/README"
    /opt/capstan/bin/capstan umount /mnt/data
    "$native/bin/capstan" down --purge --root cluster
    rm -r /etc/capstan

    say "README's job"
    readme_job apptainer exec --home "$HOME" --bind "$work" "$work/capstan.sif"
}

main "$@"
