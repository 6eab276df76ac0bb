# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash
# Building out of tree, for tests/run and the benchmarks. To be sourced by bash
# with $top set to the repository's top.
#
#   build_cores                   how many jobs to give make
#   build_configure DIR [ARG...]  make DIR a build tree. One that is there keeps its
#                                 options, and gets these too
#   build_configure_strict DIR    the same with -Werror, and for MPICH if it is there
#   build_compiler DIR            print its compiler, with the option for the C standard
#   build_make DIR [ARG...]       make there, with ccache if it is installed
#
# Each is quiet but for errors of the tools it runs. None removes a file: users keep
# their own in build/, and README mounts a cluster there.

build_cores() {
    nproc 2>/dev/null || echo 2
}

# build_cached COMMAND...: with ccache in front of the compilers, where it is installed. Paths
# below the tree count as relative, so that all clones share the results.
build_cached() {
    if [ -d /usr/lib/ccache ] && command -v ccache >/dev/null; then
        PATH=/usr/lib/ccache:$PATH CCACHE_BASEDIR=$top CCACHE_NOHASHDIR=1 "$@"
    else
        "$@"
    fi
}

# build_recipes DIR: print NAME=VALUE for make's variables that say how things are compiled and
# linked.
build_recipes() {
    # shellcheck disable=SC2016
    make -s -C "$1" --eval 'recipes: ; @: $(foreach name, $(filter COMPILE LINK LIBS %FLAGS \
        %_OBJECTS %_LDADD %_LIBADD, $(filter-out am_% MAKEFLAGS MFLAGS, $(.VARIABLES))), \
        $(info $(name)=$(strip $($(name)))))' recipes | LC_ALL=C sort
}

# build_stale_objects OLD NEW: print the objects to compile again after these recipes, or `all`.
# One object is enough to have its program linked again.
build_stale_objects() {
    awk '{ name = $0; sub(/=.*/, "", name); value = substr($0, length(name) + 2) }
        FILENAME == ARGV[1] { old[name] = value; next }
        { new[name] = value }
        END {
            for (name in old)
                new[name] = new[name]
            for (name in new) {
                target = name
                sub(/_[A-Z]+$/, "", target)
                if (new[name] == old[name])
                    continue
                if (name ~ /^(COMPILE|LINK|LIBS|AM_C(PP)?FLAGS)$/)
                    print "all"
                else if ((target "_OBJECTS") in new && split(new[target "_OBJECTS"], objects))
                    print name ~ /_C(PP)?FLAGS$/ ? new[target "_OBJECTS"] : objects[1]
            }
        }' "$1" "$2" | xargs -rn 1 | sort -u
}

# build_follow_recipes DIR: outdate what a change of a module.am has changed.
build_follow_recipes() {
    local stale
    build_recipes "$1" >"$1/.recipes.new" || return 1
    [ ! -f "$1/.recipes" ] || stale=$(build_stale_objects "$1/.recipes" "$1/.recipes.new")
    if grep -qx all <<<"${stale-}"; then
        build_outdate "$1" || return 1
    else
        (cd "$1" && xargs -r touch -c -h -d @0 <<<"${stale-}") || return 1
    fi
    mv "$1/.recipes.new" "$1/.recipes"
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
    local dir=$1
    if [ -f "$top/config.status" ]; then
        echo "build: $top is configured in place; run 'make distclean' there" >&2
        return 1
    fi
    if [ ! -x "$top/configure" ] ||
        [ "$top/configure.ac" -nt "$top/configure" ]; then
        "$top/autogen.sh" || return 1
    fi
    build_is_configured "$@" || build_run_configure "$@" || return 1
    make -s -C "$dir" Makefile && build_follow_recipes "$dir"
}

build_configure_strict() {
    local mpich=()
    ! command -v mpicc.mpich >/dev/null || mpich=(--with-mpi=mpicc.mpich)
    build_configure "$1" --enable-werror "${mpich[@]}"
}

build_compiler() {
    sed -n 's/^CC = //p' "$1/Makefile"
}

build_make() {
    local dir=$1
    shift
    build_cached make -s -C "$dir" -j"$(build_cores)" "$@"
}
