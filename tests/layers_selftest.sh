#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Does tests/layers.sh find what it looks for? A small tree that keeps the rules
# passes; violations planted in it are all found, by kind and file, and nothing else is.
set -eu
. "$top_srcdir/tests/lib/common.sh"

script=$top_srcdir/tests/layers.sh
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

spdx='/* SPDX-License-Identifier: BSD-3-Clause */'
CC=${CC:-cc}
export CC

put() {
    mkdir -p "$dir/tree/$(dirname "$1")"
    cat >"$dir/tree/$1"
}

# A tree with one good file in each of some layers.
make_tree() {
    rm -rf "$dir/tree"
    for layer in base net proto store meta rpc server client tools mpiio; do
        printf '%s\n#include "base/a.h"\n' "$spdx" | put "src/$layer/b.c"
    done
    printf '%s\n#include "adio/common/a.h"\n' "$spdx" | put src/mpiio/b.c
    printf '%s\n#include <stdint.h>\ntypedef uint8_t octet;\n' "$spdx" |
        put src/base/a.h
    printf '%s\n#include "base/a.h"\n#include <rdma/fabric.h>\n' "$spdx" |
        put src/net/ofi/ep.c
    printf '%s\n/* not strcpy(3) */\nint a_strcpy(void);\n' "$spdx" |
        put adio/common/a.h
}

run() {
    top_srcdir=$dir/tree LAYERS_CFLAGS="-I$dir/tree -I$dir/tree/src" \
        sh "$script" >"$dir/out" 2>&1
}

# finds KIND FILE: stdin is planted as FILE, to be found.
finds() {
    [ ! -e "$dir/tree/$2" ] || fail "$2 is planted twice"
    put "$2"
    echo "$1: $2" >>"$dir/planted"
}

# include HEADER: a source file that includes it.
include() {
    printf '%s\n#include %s\n' "$spdx" "$1"
}

make_tree
run || fail "a good tree was refused: $(cat "$dir/out")"

# A row that lets src/transfer include from src/dataset, which includes from it.
sed 's,^src/transfer/trees .*,& dataset,' "$script" >"$dir/widened.sh"
if (script=$dir/widened.sh && run) || ! grep -q '^folders: dataset:' "$dir/out"; then
    fail "a circle of top folders was not found: $(cat "$dir/out")"
fi

include '"net/net.h"' | finds layers src/base/x.c
include '"proto/msgs.h"' | finds layers src/net/x.c
include '"meta/names.h"' | finds layers src/store/x.c
include '"server/server.h"' | finds layers src/client/x.c
include '"client/session.h"' | finds layers src/server/x.c
include '"rpc/rpc.h"' | finds layers src/tools/x.c
include '"tools/commands/a.h"' | finds layers src/transfer/fs/x.c
include '"repository/sync/a.h"' | finds layers src/transfer/copy/x.c
include '"agents/upkeep/a.h"' | finds layers src/repository/backup/x.c
include '"doubles/net/sim.h"' | finds layers src/net/doubled.c
include '"admin/deploy/a.h"' | finds layers src/admin/status/x.c
include '"client/session.h"' | finds layers adio/ad_capstan/x.c
include '<capstan/file.h>' | finds layers adio/common/x.c
include '<capstan/file.h>' | finds layers src/mpiio/x.c
include '"adio/common/adio.h"' | finds layers src/client/y.c
include '"client/session.h"' | finds layers src/loader/x.c
include '"base/a.h"' | finds layers src/unheard-of/x.c
include '"../net/net.h"' | finds layers src/base/y.c
include '<rdma/fabric.h>' | finds vendors src/server/y.c
include '<liburing.h>' | finds vendors src/store/sums/x.c
include '<rocksdb/c.h>' | finds vendors src/meta/names.c
include '<numa.h>' | finds vendors src/server/place.c
include '<mpi.h>' | finds vendors src/client/z.c
include '<ompi/file/file.h>' | finds vendors adio/common/y.c
printf '%s\n#if OMPI_MAJOR_VERSION > 4\n#endif\n' "$spdx" |
    finds vendors src/mpiio/io.c
echo 'int x;' | finds licence src/base/no_licence.c
printf '#!/bin/sh\necho\n' | finds licence tests/x.sh
: | finds licence tests/empty.sh
printf '%s\nvoid f(char *a) { strcpy(a, "b"); }\n' "$spdx" |
    finds words src/base/words.c
printf '%s\n    sprintf (a, "b");\n' "$spdx" | finds words adio/common/words.c
printf '%s\n%s\n' "$spdx" 'fprintf(stderr, "capstan: %s\n", name);' | finds messages src/tools/says.c
printf '%s\n    sched_yield();\n' "$spdx" | finds yields src/net/waits.c
printf '%s\nf = popen("ls", "r");\n' "$spdx" | finds programs src/tools/starts.c
printf '%s\ntool_path(p, "/r/cluster.yaml");\nf = fopen(p, "r");\n' "$spdx" |
    finds map src/tools/opens.c
printf '%s\nat = strstr(map->text, "x");\n' "$spdx" | finds map src/tools/searches.c
printf '%s\nfputs("  - name: s1", f);\n' "$spdx" | finds map src/server/spells.c
include '"map/cluster_raw.h"' | finds map src/server/raw.c
# One that nobody includes, one that only others shield.
printf '%s\nextern size_t x;\n' "$spdx" | finds headers src/base/x.h
printf '%s\nextern size_t y;\n' "$spdx" | finds headers src/base/y.h
printf '%s\n#include <stddef.h>\n#include "base/y.h"\n' "$spdx" |
    put src/base/shield.c

if run; then
    fail "nothing was found"
fi
# The compiler says more than one line of a header; all else is said once.
sed 's/^\([a-z]*: [^: ]*\).*/\1/' "$dir/out" |
    awk '!/^headers/ || !seen[$0]++' | sort >"$dir/found"
sort "$dir/planted" | diff - "$dir/found" ||
    fail "planted (<) is not what was found (>): $(cat "$dir/out")"
sed 's/^/ok: /' "$dir/planted"
