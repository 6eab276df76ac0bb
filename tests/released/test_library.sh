# SPDX-License-Identifier: BSD-3-Clause
# Programs that were linked with the previous release run with this tree's libraries. These have
# all of its calls, under the same symbol versions, but for those that doc/news.md names.
# shellcheck disable=SC2154
. "$top_srcdir/tests/released/mixed.sh"
. "$top_srcdir/tests/cluster/lib.sh"

# calls old|new DIRECTORY LIBRARY
calls() {
    nm -Dj --defined-only "$(build_of "$1")/src/$2/.libs/$3.so.0" | sort >"$work/$1"
    [ -s "$work/$1" ] || fail "the $1 $3 has no calls"
}

for library in loader/libcapstan_loader loader/libcapstan_samples mpiio/libcapstan_mpi \
    client/libcapstan; do
    calls old "${library%/*}" "${library#*/}"
    calls new "${library%/*}" "${library#*/}"
    comm -23 "$work/old" "$work/new" >"$work/lost"
    for call in $(sed 's/@.*//' "$work/lost"); do
        # Calls without an installed header serve only that release's own parts.
        grep -rqw "$call" "$previous/include" || continue
        grep -qF "\`$call()\`" "$top_srcdir/doc/news.md" || fail "$library has lost $call"
    done
done

cluster_up
head -c 3000000 /dev/urandom >"$work/data"
program=$previous/build/src/tools/.libs/capstan
export LD_LIBRARY_PATH="$top_builddir/src/client/.libs"
ldd "$program" | grep -F "$LD_LIBRARY_PATH/" || fail "it loads another library"
"$program" put "$work/data" / || fail "put"
"$program" get /data - | cmp - "$work/data" || fail "get"
