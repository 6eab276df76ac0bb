# SPDX-License-Identifier: BSD-3-Clause
# Programs that were linked with release 0.7 run with this tree's libraries, and the symbol
# version CAPSTAN_0.7 has exactly that release's calls.
# shellcheck disable=SC2154
export OLD_RELEASE=0.7.0
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"

# calls old|new DIRECTORY LIBRARY
calls() {
    nm -Dj --defined-only "$(build_of "$1")/src/$2/.libs/$3.so.0" | sed 's/@@CAPSTAN_0.7$//' |
        grep -v CAPSTAN_ | sort >"$work/$1"
    [ -s "$work/$1" ] || fail "the $1 $3 has no calls"
}

for library in loader/libcapstan_loader loader/libcapstan_samples mpiio/libcapstan_mpi \
    client/libcapstan; do
    calls old "${library%/*}" "${library#*/}"
    calls new "${library%/*}" "${library#*/}"
    # The loader looks for its release's table, and does without any other.
    comm -23 "$work/old" "$work/new" >"$work/lost"
    ! grep -v _multifile_ "$work/lost" || fail "$library has lost these"
done
diff "$work/old" "$work/new" || fail "CAPSTAN_0.7 has changed"

cluster_up
head -c 3000000 /dev/urandom >"$work/data"
program=$previous/build/src/tools/.libs/capstan
export LD_LIBRARY_PATH="$top_builddir/src/client/.libs"
ldd "$program" | grep -F "$LD_LIBRARY_PATH/" || fail "it loads another library"
LD_BIND_NOW=1 "$program" put "$work/data" / || fail "put"
"$program" get /data - | cmp - "$work/data" || fail "get"
