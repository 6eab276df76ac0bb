# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2034
# Earlier releases, built from git's history. To be sourced by sh, and called, before
# HOME changes.
#
#   previous_build TREE RELEASE    build or reuse it, and set $previous to its source tree, which
#                                  has build/. Status 77: TREE has no such history, or the release
#                                  is not one of $EARLIER_RELEASES; $previous_lacks says so
#   level_of RELEASE               print the highest level that it knows
#
# They stay in ${XDG_CACHE_HOME:-~/.cache}/capstan/released. CAPSTAN_TEST_PREVIOUS,
# CAPSTAN_TEST_OLDEST, and CAPSTAN_TEST_0_4 to CAPSTAN_TEST_0_8 name built trees instead.

THIS_RELEASE=0.9.0
LAST_RELEASE=0.8.0 # the newest that is out
LEVEL_RELEASE=0.9.0 # the first that knows this release's level
PREVIOUS_RELEASE=0.5.0 # the last without grants and ACLs
OLDEST_RELEASE=0.3.0 # whose clients work with this release's servers
# RELEASE_BEFORE_0_5 knows neither erasure coding, nor the trash, nor etcd behind TLS.
if [ "${CAPSTAN_TEST_SHORT:-0}" = 1 ]; then
    EARLIER_RELEASES="$LAST_RELEASE 0.7.0 $PREVIOUS_RELEASE $OLDEST_RELEASE"
    RELEASE_BEFORE_0_5=$OLDEST_RELEASE
else
    EARLIER_RELEASES="$LAST_RELEASE 0.7.0 0.6.0 $PREVIOUS_RELEASE 0.4.0 $OLDEST_RELEASE"
    RELEASE_BEFORE_0_5=0.4.0
fi

level_of() {
    case $1 in
    0.[3-6].*) echo $(($(echo "$1" | cut -d . -f 2) - 3)) ;;
    0.[78].*) echo 3 ;;
    *) echo 4 ;;
    esac
}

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
    case $2 in
    0.8.0)
        previous=${CAPSTAN_TEST_0_8:-}
        previous_commit=f325d2d6447f338ba592900759fb08809399118f ;;
    0.7.0)
        previous=${CAPSTAN_TEST_0_7:-}
        previous_commit=8aca51a4fb081d73af4e53b11f2dddc5313787f6 ;;
    0.6.0)
        previous=${CAPSTAN_TEST_0_6:-}
        previous_commit=75d7c49797ff639bda0c1047ccc2dbe1d2b17d1f ;;
    "$PREVIOUS_RELEASE")
        previous=${CAPSTAN_TEST_PREVIOUS:-}
        previous_commit=8a0c708ee3a302275e452a536ce38adde06623cc ;;
    0.4.0)
        previous=${CAPSTAN_TEST_0_4:-}
        previous_commit=c427c213b126333680edf1af9c9d49069e2031ab ;;
    "$OLDEST_RELEASE")
        previous=${CAPSTAN_TEST_OLDEST:-}
        previous_commit=f4110c8902485dd005d48d068e605e797ea0e7be ;;
    *) previous_lacks="release $2 is not known"; return 1 ;;
    esac
    [ -z "$previous" ] || return 0
    previous_lacks="release $2 is not built with CAPSTAN_TEST_SHORT: it waits for tests/run --full"
    echo "$EARLIER_RELEASES" | grep -qF "$2" || return 77
    previous=${XDG_CACHE_HOME:-${CAPSTAN_TEST_HOME:-$HOME}/.cache}/capstan/released/$2
    previous_lacks="release $2 is built from git's history, which this tree lacks"
    [ -e "$1/.git" ] && git -C "$1" cat-file -e "$previous_commit" 2>/dev/null || return 77
    previous_lacks="release $2 does not build: see $previous.log"
    [ ! -e "$previous/.whole" ] || return 0
    mkdir -p "${previous%/*}" && previous_make "$1" >>"$previous.log" 2>&1 </dev/null
}
