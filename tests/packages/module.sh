#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# After `make install`, the manual's `module load capstan` under Lmod runs README's job.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

prepare() {
    deps_add lmod python3-numpy
    make_native
}

use() {
    set +u
    # shellcheck source=/dev/null
    . /usr/share/lmod/lmod/init/bash
    PATH=/usr/sbin:/usr/bin
    unset MANPATH
    ! command -v capstan || skip "a capstan is installed on this machine"
    eval "$(example doc/deploy.md "Modules and Spack" | sed -n "s|/opt/capstan|$native|; /^module/p")"
    [[ :$MANPATH: == *::* ]] || fail "MANPATH hides the system's pages: $MANPATH"
    readme_job
    module help capstan 2>&1 | grep 'capstan env'
    python3 -c 'from capstan import Dataset'
    pkg-config --exists capstan-loader
    [ -z "$(LD_PRELOAD=libcapstan_posix.so env true 2>&1)" ] || fail "no preload library"
    module unload capstan
    hash -r
    ! command -v capstan || fail "unloading has left capstan on PATH"
}

main "$@"
