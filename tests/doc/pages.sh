#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Do README and the pages of doc/ lead where they say? Prints each place that does not.
#
#   links   a link of a page leads to a file, and to a heading in it
#   names   a file of the tree that a page names is there; so is a page that anything
#           else in the tree names
#   dist    every page is in the tarball, by doc/module.am
#
# A small tree with a fault of each kind is looked at first: each must be found.
set -eu

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM

check_links() {
    find README doc -type f >"$dir/files"
    awk '
        FILENAME ~ /files$/ { is_file[$0] = 1; next }
        FNR == 1 { is_code = 0 }
        /^```/ { is_code = !is_code }
        /^#/ && !is_code {
            sub(/^#+ */, "")
            $0 = tolower($0)
            gsub(/[^a-z0-9 _-]/, "")
            gsub(/ /, "-")
            is_heading[FILENAME "#" $0] = 1
            next
        }
        {
            while (match($0, /\]\([^) ]*\)/)) {
                link = substr($0, RSTART + 2, RLENGTH - 3)
                $0 = substr($0, RSTART + RLENGTH)
                if (link !~ /^[a-z]+:/) {
                    from[++n] = FILENAME ":" FNR
                    page[n] = FILENAME
                    to[n] = link
                }
            }
        }
        END {
            for (i = 1; i <= n; i++) {
                split(to[i], part, "#")
                file = part[1] == "" ? page[i] : "doc/" part[1]
                sub(/^doc\/\.\.\//, "", file)
                if (!(file in is_file))
                    print "links: " from[i] ": no file " to[i]
                else if (part[2] != "" && !((file "#" part[2]) in is_heading))
                    print "links: " from[i] ": no heading " to[i]
            }
        }' "$dir/files" doc/*.md
}

# named FOLDERS FILE...: file:line:name of each name below one of the folders.
named() {
    folders=$1
    shift
    grep -noE "(^|[^[:alnum:]_./-])($folders)/[[:alnum:]_./-]*[[:alnum:]]" "$@" /dev/null |
        sed -E "s,^([^:]*:[0-9]*:).*(^|[^[:alnum:]_./-])(($folders)/),\\1\\3," || :
}

check_names() {
    {
        named 'adio|benchmarks|doc|include|src|tests' README doc/*.md
        find adio benchmarks include src tests doc/man configure.ac -type f \
            ! -path '*/build/*' ! -path tests/doc/pages.sh -exec grep -lI doc/ {} + |
            while read -r file; do named doc "$file"; done
    } | while IFS=: read -r file line name; do
        # Programs of the tests are named as they are called.
        [ -e "$name" ] || [ -e "$name.c" ] ||
            echo "names: $file:$line: there is no $name"
    done
}

check_dist() {
    find doc -type f ! -name module.am | while read -r file; do
        grep -qE "(^|[[:space:]])$file([[:space:]]|\$)" doc/module.am ||
            echo "dist: $file is not in doc/module.am"
    done
}

check() {
    cd "$1"
    check_links
    check_names
    check_dist
}

# The tree with faults.
mkdir -p "$dir/tree/doc/man" "$dir/tree/src"
cd "$dir/tree"
mkdir adio benchmarks include tests
touch configure.ac src/there.c
printf 'See doc/a.md, doc/none.md and tests/none.\n' >README
printf '# One, two\n[a](#one-two) [b](b.md) [c](b.md#no) [d](c.md) [e](../README)\n' >doc/a.md
cat >doc/b.md <<'END'
Not listed: `src/there.c`, `src/there`, <https://src/none.c>.
END
printf '/* doc/a.md, doc/old.md */\n' >src/old.c
printf 'EXTRA_DIST += doc/a.md \\\n' >doc/module.am
cat >"$dir/expected" <<'END'
dist: doc/b.md is not in doc/module.am
links: doc/a.md:2: no file c.md
links: doc/a.md:2: no heading b.md#no
names: README:1: there is no doc/none.md
names: README:1: there is no tests/none
names: src/old.c:1: there is no doc/old.md
END
(check "$dir/tree") | LC_ALL=C sort >"$dir/found"
diff "$dir/expected" "$dir/found" || {
    echo "FAIL: faults that were planted are not those that were found" >&2
    exit 1
}

faults=$(check "${top_srcdir:?}")
if [ -n "$faults" ]; then
    printf '%s\n' "$faults"
    exit 1
fi
echo "ok: $(find "$top_srcdir/doc" -name '*.md' | wc -l) pages"
