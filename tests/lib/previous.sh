# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034
# The previous release, built from git's history. To be sourced by sh, and called, before
# HOME changes.
#
#   previous_build TREE    build or reuse it, and set $previous to its source tree, which has
#                          build/. Status 77: TREE has no such history; $previous_lacks says so
#
# It stays in ${XDG_CACHE_HOME:-~/.cache}/capstan/released. CAPSTAN_TEST_PREVIOUS names a
# built tree instead.

PREVIOUS_COMMIT=f4110c8902485dd005d48d068e605e797ea0e7be
PREVIOUS_RELEASE=0.3.0

previous_make() (
    exec 9>"$previous.lock" && flock 9 || exit 1
    [ ! -e "$previous/.whole" ] || exit 0
    rm -rf "$previous" && mkdir -p "$previous/build" || exit 1
    git -C "$1" archive "$PREVIOUS_COMMIT" | tar -x -C "$previous" || exit 1
    unset MAKEFLAGS MFLAGS MAKELEVEL
    cd "$previous" && ./autogen.sh && cd build &&
        ../configure --disable-dependency-tracking CFLAGS=-O1 &&
        make -s -j"$(nproc)" noinst_PROGRAMS= && touch ../.whole
)

previous_build() {
    previous=${CAPSTAN_TEST_PREVIOUS:-}
    [ -z "$previous" ] || return 0
    previous=${XDG_CACHE_HOME:-$HOME/.cache}/capstan/released/$PREVIOUS_RELEASE
    previous_lacks="release $PREVIOUS_RELEASE is built from git's history, which this tree lacks"
    [ -e "$1/.git" ] && git -C "$1" cat-file -e "$PREVIOUS_COMMIT" 2>/dev/null || return 77
    previous_lacks="release $PREVIOUS_RELEASE does not build: see $previous.log"
    [ ! -e "$previous/.whole" ] || return 0
    mkdir -p "${previous%/*}" && previous_make "$1" >>"$previous.log" 2>&1 </dev/null
}
