#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# The wheel, built from an sdist, is all that a user needs in fresh roots of Debian 12 and 13
# with only Python. Each root takes about 7 GB, for PyTorch.
#
#     wheel.sh [RELEASE [STEP...]]      the steps are those of wheel_inside.sh
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/packages/pip.sh
. "$top/tests/packages/pip.sh"

prepare() {
    local tag
    make_wheel
    python_root "$1"
    install -D -t "$work/given" "$wheel"
    wc -c "$wheel"
    [ "$(wc -c <"$wheel")" -le 40000000 ] || fail "the wheel has more than 40 MB"

    # auditwheel accepts the tag, and finds nothing more to bundle.
    tag=$(basename "${wheel##*-}" .whl)
    PATH=$tools:$PATH auditwheel repair --plat "$tag" --exclude 'libmpi*' --exclude 'libhdf5*' \
        --zip-compression-level 0 --wheel-dir "$work/again" "$wheel"
    diff <(wheel_files "$wheel") <(wheel_files "$work/again/${wheel##*/}")
}

use() {
    enter_root "$@"
}

if [ $# = 0 ]; then
    "$0" bookworm
    exec "$0" trixie
fi
main "$@"
