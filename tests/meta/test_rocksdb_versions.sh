# SPDX-License-Identifier: BSD-3-Clause
# Servers with conda-forge's RocksDB, whose defaults the system's cannot read, and with the
# system's take turns on one cluster. The server uses only RocksDB's C interface, so the same
# program runs with either library.
. "$top_srcdir/tests/lib/conda.sh"
conda_env rocksdb || { echo "skipped: $conda_lacks"; exit 77; }
. "$top_srcdir/tests/cluster/lib.sh"

soname=$(ldd "$top_builddir/src/server/capstan-server" | awk '/librocksdb/ { print $1 }')
[ -n "$soname" ] || skip "the server has RocksDB linked in"
mkdir "$work/newer" "$work/tree"
ln -s "$conda_prefix/lib/librocksdb.so" "$work/newer/$soname"
for library in stdc++ gcc_s snappy gflags; do
    ln -s "$conda_prefix/lib/lib$library".so.* "$work/newer"
done
printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$work/newer" \
    "$top_builddir/src/server/capstan-server" >"$work/newer/capstan-server"
chmod +x "$work/newer/capstan-server"
(cd "$work/tree" && seq 300 | xargs touch)

# Each start writes the log into a table, and the fourth table starts a compaction.
for round in 1 2 3 4 5 6 7 8; do
    case $round in
    1 | 7) server='' ;;
    *) server=$work/newer/capstan-server ;;
    esac
    CAPSTAN_SERVER=$server "$capstan" up --root "$root" --servers 1 --targets 1 ||
        fail "round $round does not start"
    grep -q "$conda_prefix/lib/librocksdb" "/proc/$(server_pid s1)/maps" || [ -z "$server" ] ||
        fail "the server has not loaded the newer library"
    gives 0 "" put --root "$root" -r "$work/tree" "/$round"
    [ "$("$capstan" find --root "$root" / -type f | wc -l)" = $((round * 300)) ] ||
        fail "names are missing in round $round"
    gives 0 "" down --root "$root"
done
