# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# Building out of tree, for tests/run and the benchmarks. To be sourced by bash
# with $top set to the repository's top.
#
#   build_cores                   how many jobs to give make
#   build_configure DIR [ARG...]  make DIR a build tree. One that is there keeps its
#                                 options, and gets these too
#   build_configure_strict DIR    the same with -Werror, and for MPICH if it is there
#   build_make DIR [ARG...]       make there
#
# Each is quiet but for errors of the tools it runs. None removes a file: users keep
# their own in build/, and README mounts a cluster there.

build_cores() {
    nproc 2>/dev/null || echo 2
}

build_makefiles_sum() {
    (cd "$top" && find configure.ac Makefile.am adio benchmarks include src tests -xdev \
        \( -name '*.a[cm]' -o -name capstan.m4 -o -name mpi.m4 \) |
        LC_ALL=C sort | xargs cat | cksum)
}

# build_outdate DIR: have make compile everything again. It notices neither new flags, nor
# that an archive's parts have changed their place.
build_outdate() {
    local part
    for part in "$1"/{adio,benchmarks,src,tests}; do
        [ ! -d "$part" ] ||
            find "$part" -xdev \( -name '*.o' -o -name '*.lo' \) -exec touch -h -d @0 {} + ||
            return 1
    done
}

# build_options DIR: those that it was configured with, one a line.
build_options() {
    [ ! -x "$1/config.status" ] || eval "printf '%s\n' $("$1/config.status" --config)"
}

# build_run_configure DIR [ARG...]: with the tree's own options, and then these.
build_run_configure() {
    local dir=$1 kept before
    shift
    mapfile -t kept < <(build_options "$dir" | grep -vxF -f <(printf '%s\n' '' "$@"))
    before=$(cksum "$dir/Makefile" 2>/dev/null) || true
    (mkdir -p "$dir" && cd "$dir" && "$top/configure" "${kept[@]}" "$@") || return 1
    [ "$(cksum "$dir/Makefile")" = "$before" ] || build_outdate "$dir" || return 1
    { echo "$*"; build_options "$dir"; } >"$dir/.configured"
}

# build_is_configured DIR [ARG...]
build_is_configured() {
    local dir=$1
    shift
    [ -f "$dir/Makefile" ] || return 1
    [ $# = 0 ] || { echo "$*"; build_options "$dir"; } | cmp -s - "$dir/.configured"
}

build_configure() {
    local dir=$1 sum
    if [ -f "$top/config.status" ]; then
        echo "build: $top is configured in place; run 'make distclean' there" >&2
        return 1
    fi
    if [ ! -x "$top/configure" ] ||
        [ "$top/configure.ac" -nt "$top/configure" ]; then
        "$top/autogen.sh" || return 1
    fi
    build_is_configured "$@" || build_run_configure "$@" || return 1
    sum=$(build_makefiles_sum)
    if [ -f "$dir/.makefiles" ] && [ "$(cat "$dir/.makefiles")" != "$sum" ]; then
        build_outdate "$dir" || return 1
    fi
    echo "$sum" >"$dir/.makefiles"
    make -s -C "$dir" Makefile
}

build_configure_strict() {
    local mpich=()
    ! command -v mpicc.mpich >/dev/null || mpich=(--with-mpi=mpicc.mpich)
    build_configure "$1" --enable-werror "${mpich[@]}"
}

build_make() {
    local dir=$1
    shift
    make -s -C "$dir" -j"$(build_cores)" "$@"
}
