#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The RPMs pass rpmlint, and each has the files of its Debian package. Unpacked over /usr, in a
# mount namespace, they run README's job.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

# Print the names of a list of files without what distributions do differently.
common_names() {
    sed -E 's|^\.||; s|^/lib/|/usr/lib/|; s,/lib(64|/[^/]*-linux-gnu)/,/LIB/,; s|\.gz$||' |
        grep -vE '/(copyright|changelog|COPYING)$|/(\.build-id|lintian)/' | sort
}

compare_files() {
    local deb name rpm count=0
    for deb in "$state"/deb/*.deb; do
        name=$(dpkg-deb --field "$deb" Package)
        rpm=$(compgen -G "$state/rpm/${name/libcapstan-dev/capstan-devel}-[0-9]*.rpm" |
            grep -v src.rpm)
        diff <(dpkg-deb --fsys-tarfile "$deb" | tar -t | grep -v '/$' | common_names) \
            <(rpm -qp --qf '[%{FILEMODES:perms} %{FILENAMES}\n]' "$rpm" |
                sed -n 's/^[^d][^ ]* //p' | common_names) || fail "$name has other files"
        count=$((count + 1))
    done
    [ "$(find "$state/rpm" -name '*.rpm' ! -name '*.src.rpm' | wc -l)" = $count ] ||
        fail "an RPM has no Debian package"
    echo "$count packages have the same files"
}

prepare() {
    deps_add rpm rpmlint cpio python3-numpy
    make_packages rpm
    make_packages deb
    rpmlint --rpmlintrc "$top/src/build/rpm/capstan.rpmlintrc" --strict "$state"/rpm/*.rpm
    compare_files
}

use() {
    local rpm directory
    mkdir unpacked
    for rpm in "$state"/rpm/*.rpm; do
        [[ $rpm = *.src.rpm ]] || rpm2cpio "$rpm" | cpio --quiet -id -D unpacked
    done
    for directory in usr etc; do
        mkdir "$directory.work"
        mount -t overlay overlay "/$directory" \
            -o "lowerdir=/$directory,upperdir=$work/unpacked/$directory,workdir=$work/$directory.work"
    done
    ldconfig -X /usr/lib64 # which RHEL searches by itself
    PATH=/usr/sbin:/usr/bin
    readme_job
    python3 -c 'from capstan import Dataset'
}

main "$@"
