#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# `pip install` from a git URL gives the wheel's files, and they do the same jobs in a root
# without the checkout and the libraries. A build that lacks libraries names them all.
# shellcheck source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/packages/pip.sh
. "$top/tests/packages/pip.sh"

prepare() {
    local commit url built
    commit=$(git -C "$top" rev-parse HEAD 2>/dev/null) || skip "it needs a checkout of git"
    url="capstan @ git+file://localhost$top@$commit#subdirectory=src/python"
    make_wheel
    python_root bookworm
    cd "$work"
    "$tools/python" -m venv env

    ! PKG_CONFIG_LIBDIR=/nonexistent env/bin/pip install --no-cache-dir "$url" >said 2>&1 ||
        fail "it builds without libraries"
    grep 'apt install libisal-dev .* librocksdb-dev .*libfuse3-dev' said || fail "$(cat said)"

    # pip keeps what it has built of a commit.
    env/bin/pip install --cache-dir cache "$url"
    built=$(find cache -name 'capstan-*.whl')
    diff <(wheel_files "$wheel") <(wheel_files "$built")
    install -D -t given "$built"
}

use() {
    env -i PATH=/usr/bin HOME="$HOME" env/bin/capstan run --scratch "$work" \
        --in "$top/doc/examples=/in" -- capstan get /in/train.py back
    cmp back "$top/doc/examples/train.py"
    enter_root bookworm train mpi
}

main "$@"
