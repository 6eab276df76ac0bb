#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Does configure take clang, and do all sources compile without its warnings? ccache
# remembers only compilations into a regular file, so each gets one, which is thrown away.
set -eu
. "$top_srcdir/tests/lib/common.sh"

need clang-22
objects=$(mktemp -d)
compiler=$("$top_srcdir/src/build/find-cc" clang-22)
(cd "$objects" && "$top_srcdir/configure" --quiet --disable-dependency-tracking CC=clang-22)
grep -qxF "CC = $compiler" "$objects/Makefile" ||
    fail "configure has changed the compiler: $(grep '^CC = ' "$objects/Makefile")"
! command -v ccache >/dev/null || compiler="ccache $compiler"
export HOME="$CAPSTAN_TEST_HOME" CCACHE_BASEDIR="$top_srcdir"

cd "$top_builddir"
MAKEFLAGS='' make -s list-sources | grep '[.]c$' | sort -u >"$objects/sources"
# The texts that single programs get from their module.am.
texts=$(printf ' -D%s=""' KIT_PROVIDER OMPI_MCA_DIR TOOLS_SBINDIR TOOLS_LIBDIR TOOLS_MCADIR \
    TOOLS_MPI_LIBRARY)
# shellcheck disable=SC2086
awk -v top="$top_srcdir" -v objects="$objects" '{ print top "/" $0, "-o", objects "/" NR ".o" }' \
    "$objects/sources" | xargs -P 2 -n 3 \
    $compiler -c -Werror $LAYERS_CFLAGS $LAYERS_OMPI_CFLAGS $WARNINGS_CFLAGS $texts
echo "ok: $(wc -l <"$objects/sources") sources"
