#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Does the tree keep its own rules? Prints each line that does not.
#
#   layers    a directory includes only from those below it (`layers`)
#   folders   that table lets no top folders (src/admin, adio, ...) include each
#             other, directly or through others
#   vendors   an outside library is seen in one place only (`vendors`)
#   licence   each source file and script begins with its SPDX line
#   words     no call that cannot know the size of what it writes (`banned`);
#             tests may, for they run under AddressSanitizer
#   yields    only base/spin.c yields, so that no wait yields into a time slice
#   programs  commands start other programs only through base/process.h
#   messages  commands print their messages through console/tool.h, which keeps
#             each on one line
#   map       only src/map opens the cluster file, searches a map's text, or
#             spells its lines
#   headers   each header compiles alone. The build shows it of one that a source
#             file includes first; the others are compiled here
#
# The tables say what is allowed; tests/layers_selftest.sh plants a violation of
# each kind and looks that it is found. $top_srcdir names the tree, $top_builddir
# one with config.h, $CC and $LAYERS_CFLAGS how to compile.
set -eu

cd "$top_srcdir"

# Directory, then what it may include: directories below src/ (base, net,
# net/tcp, ...; net alone is without those of its folders that have a row),
# below the top (adio/common), or `capstan` for include/capstan.
layers='
src/base       base
src/net        base net net/local
src/net/local  base net net/local
src/net/ofi    base net net/ofi
src/net/tcp    base net net/tcp
src/proto      base capstan proto
src/auth       base auth
src/registry   base registry
src/store      base store
src/meta       base meta
src/migrate    base meta migrate
src/migrate/exports base console transfer/fs migrate/exports
src/map        base auth migrate map
src/rpc        base auth capstan map net proto rpc
src/server     base auth map net proto registry rpc store meta migrate server server/copies/record server/copies/names
src/server/copies/record base map proto registry store server/copies/record
src/server/copies/names  base meta rpc server server/copies/names
src/client     base auth map net proto registry rpc client capstan
src/console         base console capstan
src/transfer/s3     base registry transfer/fs transfer/s3
src/transfer/fs     base console transfer/fs capstan
src/transfer/copy   base console transfer/fs transfer/copy capstan
src/transfer/trees  base console transfer/fs transfer/copy transfer/trees capstan
src/dataset         base console loader/format transfer/fs transfer/copy dataset capstan
src/admin/placement base auth map registry console admin/placement capstan
src/admin/status    base map registry console admin/placement admin/status capstan
src/admin/deploy    base auth map registry console admin/placement admin/status admin/deploy capstan
src/admin/save      base map registry console admin/placement admin/save capstan
src/admin/ec        base map console transfer/fs transfer/trees admin/placement admin/status admin/deploy admin/ec capstan
src/admin/check     base map net registry console admin/placement admin/status admin/deploy admin/ec admin/check capstan
src/repository/commits base console transfer/fs transfer/copy repository/commits
src/repository/tier    base console admin/status transfer/fs transfer/copy transfer/trees repository/tier capstan
src/repository/sync    base console admin/deploy dataset transfer/fs transfer/copy repository/commits transfer/trees repository/tier repository/sync capstan
src/repository/watch   base console admin/deploy transfer/fs transfer/copy repository/commits repository/tier repository/sync repository/watch capstan
src/repository/backup  base console admin/status transfer/fs transfer/copy transfer/trees repository/tier repository/backup capstan
src/agents/upkeep   base console admin/placement admin/status admin/ec agents/upkeep capstan
src/agents/mover    base console admin/status admin/deploy transfer/fs transfer/copy repository/tier repository/watch agents/mover capstan
src/agents/job      base console admin/status admin/deploy loader/format transfer/fs transfer/copy repository/commits repository/tier repository/sync agents/mover agents/job view capstan
src/tools           base auth map registry loader/format console admin/placement admin/status admin/deploy admin/save admin/ec admin/check agents/upkeep agents/mover agents/job dataset transfer/fs transfer/copy repository/commits transfer/trees repository/tier repository/sync repository/watch repository/backup migrate/exports tools capstan
src/posix      base posix capstan
src/mount      base posix mount capstan
src/preload    base posix preload capstan
src/view       view
src/loader     loader
src/loader/format  base loader loader/format
src/loader/plan    base loader loader/format loader/plan
src/loader/reader  base loader loader/format loader/plan loader/reader
src/loader/tensors base loader loader/format loader/reader loader/tensors
src/loader/hdf5    base loader/format loader/reader loader/hdf5
src/mpiio      base adio/common adio/coll adio/file adio/gpu mpiio
adio/common    base adio/common
adio/coll/core     base adio/common adio/coll/core
adio/coll/shm      base adio/common adio/coll/core adio/coll/shm
adio/coll/twophase base adio/common adio/coll/core adio/coll/twophase
adio/coll/share    base adio/common adio/coll/core adio/coll/twophase adio/coll/share
adio/coll      base adio/common adio/coll/core adio/coll/share adio/coll/shm adio/coll/twophase adio/coll
adio/file      base adio/common adio/coll adio/file
adio/gpu       base adio/common adio/coll adio/gpu
adio/ad_posix  base adio/common adio/ad_posix
adio/ad_capstan base adio/common adio/ad_capstan capstan
include/capstan capstan
benchmarks     base proto net rpc store adio benchmarks loader loader/format loader/plan capstan
'

# Header or directory of headers, then the files that may include it.
vendors='
rdma/          src/net/ofi/ tests/net/ofi/(undead_keys|cxi_stand_in)[.]c
liburing.h     src/store/files/queue_uring[.]c
rocksdb/       src/meta/kv_rocksdb[.]c
numa.h         src/base/numa
blkid/         src/base/device_blkid[.]c
sodium.h       src/auth/ src/registry/etcd_json[.]c src/transfer/s3/text[.]c
gnutls/        src/auth/certificates[.]c
curl/          src/registry/libcurl[.]h
iconv.h        src/base/textfile[.]c
jansson.h      src/dataset/choose_mds[.]c src/registry/etcd_json[.]c src/transfer/s3/config[.]c
utf8proc.h     src/dataset/lists[.]c
md5.h          src/transfer/s3/text[.]c
munge.h        src/auth/munge[.]c
microhttpd.h   src/server/metrics/http[.]c
yaml.h         src/map/cluster_(read|write)[.]c src/migrate/map[.]
hdf5.h         src/loader/hdf5/ tests/ benchmarks/src/hdf5_jobs[.]c
fuse           src/mount/ benchmarks/src/fuse_alone[.]c tests/lib/paced_disk[.]c
ompi/          src/mpiio/component/
opal/          src/mpiio/component/
orte/          src/mpiio/component/
ompi_config.h  src/mpiio/component/
mpi.h          adio/ src/mpiio/ src/loader/(hdf5|reader|tensors)/ include/capstan/loader[.]h include/capstan/tensors[.]h tests/ benchmarks/
'

banned='alloca|asctime|ctime|gets|mktemp|sprintf|strcat|strcpy|strtok|tmpnam|vsprintf'

# report KIND: print the violations on stdin.
report() {
    sed "s/^/$1: /"
}

sources() {
    find src adio include benchmarks tests -type f "$@" \
        ! -path '*/build/*' 2>/dev/null | sort
}

# file:line:header, with < or " before the header.
includes() {
    sources -name '*.[ch]' | xargs grep -nE '^[ 	]*#[ 	]*include' /dev/null |
        sed -n 's/^\([^:]*:[0-9]*\):[^<"]*\([<"]\)\([^>"]*\).*/\1:\2\3/p'
}

check_layers() {
    includes | awk -F: -v table="$layers" '
        BEGIN {
            n = split(table, rows, "\n")
            for (i = 1; i <= n; i++) {
                m = split(rows[i], word, " ")
                for (j = 2; j <= m; j++)
                    allowed[word[1], word[j]] = 1
                if (m > 0) { is_layer[word[1]] = 1; layer[++count] = word[1] }
            }
        }
        # The deepest of the directories above a file that has a row; or "".
        function row_of(file) {
            while (sub(/\/[^\/]*$/, "", file))
                if (file in is_layer)
                    return file
            return ""
        }
        # The layer a file lies in: that row; else its first directory, or
        # below src the first two.
        function layer_of(file,    part) {
            if (row_of(file) != "")
                return row_of(file)
            split(file, part, "/")
            return part[1] == "src" ? part[1] "/" part[2] : part[1]
        }
        # What a header belongs to, in the words of the table; "" if not ours.
        function home_of(name,    part, k) {
            # They declare src/loader, which stands beside the storage.
            if (name == "capstan/loader.h" || name == "capstan/samples.h" ||
                name == "capstan/tensors.h")
                return "loader"
            split(name, part, "/")
            if (part[1] == "adio")
                return layer_of(name)
            if (part[1] == "src")
                return part[2]
            if (part[1] == "capstan" || part[1] == "benchmarks")
                return part[1]
            if (part[1] == "doubles")
                return "doubles"
            return substr(row_of("src/" name), 5)
        }
        {
            from = layer_of($1)
            name = substr($3, 2)
            to = home_of(name)
            if (index(name, "..") > 0 && from != "tests")
                print $1 ":" $2 ": " name ": includes go by name, not by .."
            else if (substr(from, 1, 4) == "src/" && !(from in is_layer))
                print $1 ":" $2 ": " from " has no row in the table of layers"
            else if ((from in is_layer) && to != "" &&
                     !((from, to) in allowed) &&
                     !(to ~ /^adio\// && ((from, "adio") in allowed)))
                print $1 ":" $2 ": " from " includes " name
        }' | report layers
}

# tsort names the members of each circle on stderr.
check_folders() {
    printf '%s\n' "$layers" | awk '
        function top_of(name) {
            sub(/^(src|include)\//, "", name)
            sub(/\/.*/, "", name)
            return name
        }
        { for (i = 2; i <= NF; i++) print top_of($1), top_of($i) }' |
        { LC_ALL=C tsort >/dev/null; } 2>&1 |
        sed -n 's/^tsort: \([^ ]*\)$/\1: the table puts it in a circle/p' |
        sort -u | report folders
}

check_vendors() {
    includes | awk -F: -v table="$vendors" '
        BEGIN {
            n = split(table, rows, "\n")
            for (i = 1; i <= n; i++) {
                m = split(rows[i], word, " ")
                if (m == 0)
                    continue
                vendor[++count] = word[1]
                for (j = 2; j <= m; j++)
                    place[count] = place[count] (j > 2 ? "|" : "^(") word[j]
                place[count] = place[count] ")"
            }
        }
        substr($3, 1, 1) == "<" {
            name = substr($3, 2)
            for (i = 1; i <= count; i++)
                if (index(name, vendor[i]) == 1 && $1 !~ place[i])
                    print $1 ":" $2 ": <" name "> does not belong here"
        }' | report vendors
    sources -name '*.[ch]' ! -path src/mpiio/component/mca_compat.h |
        xargs grep -nE 'O(MPI|PAL)_(MAJOR|MINOR)_VERSION' /dev/null |
        sed 's/$/ (only in src\/mpiio\/component\/mca_compat.h)/' | report vendors
}

check_licence() {
    { sources \( -name '*.[ch]' -o -name '*.sh' -o -name '*.py' -o -name '*.am' \
        -o -perm -100 \) ! -name '*.pyc'; ls configure.ac Makefile.am autogen.sh \
        .ci/run 2>/dev/null || :; } |
        xargs awk '
            FNR == 1 && /^#!/ { next }
            {
                if (index($0, "SPDX-License-Identifier: BSD-3-Clause"))
                    licensed[FILENAME] = 1
                nextfile
            }
            END {
                for (i = 1; i < ARGC; i++)
                    if (!(ARGV[i] in licensed))
                        print ARGV[i] ": no SPDX line"
            }' | report licence
}

check_words() {
    sources -name '*.[ch]' ! -path 'tests/*' |
        xargs grep -nE "(^|[^A-Za-z0-9_])($banned) *\\(([^0-9]|\$)" /dev/null |
        report words
}

check_yields() {
    sources -name '*.[ch]' \( -path 'src/*' -o -path 'adio/*' \) ! -path src/base/spin.c |
        xargs grep -nE '^[^*]*(sched|pthread|thrd)_yield *[(]' /dev/null | report yields
}

command_sources() {
    sources -name '*.c' \( -path 'src/tools/*' -o -path 'src/console/*' \
        -o -path 'src/admin/*' -o -path 'src/agents/*' -o -path 'src/dataset/*' \
        -o -path 'src/transfer/*' -o -path 'src/repository/*' \)
}

check_programs() {
    command_sources |
        xargs grep -nE '(^|[^A-Za-z0-9_])(popen|posix_spawnp?|system|vfork) *[(][^0-9]' \
            /dev/null | report programs
}

check_messages() {
    command_sources | grep -vx src/console/tool.c |
        xargs grep -n '"capstan: .*%[.*]*s.*\\n"' /dev/null | report messages
}

check_map() {
    sources -name '*.[ch]' \( -path 'src/*' -o -path 'adio/*' \) ! -path 'src/map/*' \
        ! -path 'src/migrate/map.*' |
        xargs awk '
            FNR == 1 { named = -9 }
            /^[ \t]*\/?[*]/ { next }
            /cluster[.]yaml"|tool_cluster_file *[(]|cluster_path *[(]/ { named = FNR }
            (FNR - named < 4 && /(^|[^a-z_])(f?open(at)?|creat|rename) *[(]/) ||
            /(str(str|chr|cspn|tok_r)|sscanf|memmem) *[(][^,]*(cluster|map)->text/ ||
            /"[^"]*(- name:|- id:|servers:.n|# capstan up)/ ||
            /include "map.cluster_raw[.]h/ {
                print FILENAME ":" FNR ": the cluster file is for src/map"
            }' | report map
}

compile_alone() {
    flags=$LAYERS_CFLAGS
    case $1 in
    src/mpiio/component/*)
        [ -n "${LAYERS_OMPI_CFLAGS-}" ] || return 0 # it is not built here
        flags="$flags $LAYERS_OMPI_CFLAGS" ;;
    esac
    # shellcheck disable=SC2086
    printf '#include "%s"\n' "$PWD/$1" |
        $CC -fsyntax-only $flags -x c - 2>&1 | sed "s,^,$1: ,"
}

# Those headers that no source file includes before all else.
unproven_headers() {
    { sources -name '*.h' ! -path 'tests/*'; sources -name '*.c'; } | awk '
        /[.]h$/ { header[$0] = 1; next }
        {
            line = ""
            while ((getline line <$0) > 0)
                if (line ~ /^[ \t]*#/)
                    break
            close($0)
            if (split(line, part, /[<">]/) < 3 || line !~ /^#include [<"]/)
                next
            directory = $0
            sub(/[^\/]*$/, "", directory)
            n = split((line ~ /"/ ? directory : "include/") " include/ src/ /",
                      from, " ")
            for (i = 1; i <= n; i++) {
                file = (from[i] == "/" ? "" : from[i]) part[2]
                if (file in header) {
                    proven[file] = 1
                    break
                }
            }
        }
        END {
            for (file in header)
                if (!(file in proven))
                    print file
        }' | sort
}

check_headers() {
    [ -n "${CC-}" ] || return 0
    unproven_headers | while read -r header; do
        compile_alone "$header"
    done | report headers
}

violations=$(check_layers; check_folders; check_vendors; check_licence
    check_words; check_yields; check_programs; check_messages; check_map
    check_headers)
if [ -n "$violations" ]; then
    printf '%s\n' "$violations"
    exit 1
fi
echo "ok: $(sources -name '*.[ch]' | wc -l) source files"
