# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034
# The previous release, built from git's history. To be sourced by sh, and called, before
# HOME changes.
#
#   previous_build TREE    build or reuse it, and set $previous to its source tree, which has
#                          build/. Status 77: TREE has no such history; $previous_lacks says so
#
# It stays in ${XDG_CACHE_HOME:-~/.cache}/capstan/released. CAPSTAN_TEST_PREVIOUS names a built
# tree instead.

PREVIOUS_RELEASE=0.9.0
previous_commit=a7b929702bf2f0b46d71d0805d915c0b1ac0732d

# Unoptimized, which builds sooner: no test measures these programs.
previous_make() (
    exec 9>"$previous.lock" && flock 9 || exit 1
    [ ! -e "$previous/.whole" ] || exit 0
    rm -rf --one-file-system "$previous" && mkdir -p "$previous/build" || exit 1
    git -C "$1" archive "$previous_commit" | tar -x -C "$previous" || exit 1
    unset MAKEFLAGS MFLAGS MAKELEVEL
    CC=$("$1/src/build/find-cc" "${CC-}") && export CC || exit 1
    cd "$previous" && ./autogen.sh && cd build &&
        ../configure --disable-dependency-tracking CFLAGS=-O0 LDFLAGS=-Wl,--enable-new-dtags &&
        make -s -j"$(nproc)" noinst_PROGRAMS= && touch ../.whole
)

previous_build() {
    previous=${CAPSTAN_TEST_PREVIOUS:-}
    [ -z "$previous" ] || return 0
    previous=${XDG_CACHE_HOME:-${CAPSTAN_TEST_HOME:-$HOME}/.cache}/capstan/released/$PREVIOUS_RELEASE
    previous_lacks="release $PREVIOUS_RELEASE is built from git's history, which this tree lacks"
    [ -e "$1/.git" ] && git -C "$1" cat-file -e "$previous_commit" 2>/dev/null || return 77
    previous_lacks="release $PREVIOUS_RELEASE does not build: see $previous.log"
    [ ! -e "$previous/.whole" ] || return 0
    mkdir -p "${previous%/*}" && previous_make "$1" >>"$previous.log" 2>&1 </dev/null
}
