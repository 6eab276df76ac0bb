#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# Make the Debian packages, install them in a fresh root, and use Capstan there from
# the packages alone: on one host, and on four that share the root. Purged, they leave
# nothing behind.
#
#     tests/packages/deb.sh [BUILD]
#
# It needs root, for a root of its own, and installs Debian's tools for packages.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
build=$(cd "${1:-$top/build}" && pwd)
# shellcheck source=tests/lib/deps.sh
. "$top/tests/lib/deps.sh"

if [ "$(id -u)" != 0 ]; then
    echo "only root makes a root directory"
    exit 77
fi
deps_install deb
deps_add lintian mmdebstrap
make -s -C "$build" deb
# Whoever makes them for a test has no address.
lintian --allow-root --fail-on error --suppress-tags \
    bogus-mail-host,bogus-mail-host-in-debian-changelog,root-in-contact \
    "$build"/*.deb

# A hook gets the root, with /proc and /dev in it. Test hosts need one that is a mount.
# shellcheck disable=SC2016
hook='mkdir "$1/packages" &&
    cp "$build"/*.deb "$top"/tests/packages/deb_*.* "$top/tests/lib/hosts" \
        "$top/tests/cluster/shared_file.c" "$1/packages" &&
    mknod -m 666 "$1/dev/fuse" c 10 229 &&
    unshare --mount sh -c "mount --rbind \"\$0\" \"\$0\" && cd \"\$0\" &&
        pivot_root . mnt && umount -l /mnt &&
        exec env -i PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 \
            sh /packages/deb_inside.sh" "$1"'
export build top
mmdebstrap --quiet --mode=root --variant=apt --include=mount --format=null \
    --skip=cleanup \
    --customize-hook="$hook" \
    "$(. /etc/os-release && echo "$VERSION_CODENAME")" /dev/null
