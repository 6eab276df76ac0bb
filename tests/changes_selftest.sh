#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# How tests/run chooses tests for a change, and what it and the linters remember.
set -eu
. "$top_srcdir/tests/lib/common.sh"

dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM
unset MAKEFLAGS
# Results are forgotten, but the linters themselves are not downloaded again.
downloads=${XDG_CACHE_HOME:-$CAPSTAN_TEST_HOME/.cache}/capstan
export XDG_CACHE_HOME=$dir/cache
mkdir -p "$XDG_CACHE_HOME/capstan" "$downloads"/{conda,pip}
ln -s "$downloads"/{conda,pip} "$XDG_CACHE_HOME/capstan"
cd "$top_srcdir"

listed() {
    make -s -C "$top_builddir" "$@"
}

# --- The fixed set, and the seeds ---
listed list-tests >"$dir/tests"
# Of two tests with one log, make runs only one.
listed list-tests list-full-tests | sed 's/[.]sh$//' | sort | uniq -d >"$dir/twins"
[ ! -s "$dir/twins" ] || fail "a script and a program share the name $(cat "$dir/twins")"
listed list-gate-tests list-unit-tests >"$dir/gate"
! grep -vxF -f "$dir/tests" "$dir/gate" || fail "GATE_TESTS has these, which are no tests"
for area in $(cut -s -d / -f 2,3 "$dir/tests" | sed -n 's,/.*[.]sh$,,p' | sort -u); do
    grep -q "^tests/$area/.*[.]sh$" "$dir/gate" || fail "GATE_TESTS has no script of tests/$area"
done
awk '/^[^#]/ { print $1 }' tests/lib/failed_seeds.txt >"$dir/seeded"
! grep -vxF -f <(listed list-tests list-full-tests) "$dir/seeded" || fail "failed_seeds.txt has these"

# --- The choice ---
python3 tests/lib/affected.py --check <"$dir/tests" || fail "the table"

# affects FILE TEST OTHER: the file affects the test, and not the other one.
affects() {
    python3 tests/lib/affected.py "$1" <"$dir/tests" >"$dir/chosen"
    grep -qx "tests/$2" "$dir/chosen" || fail "$1 does not affect $2"
    ! grep -x "tests/$3" "$dir/chosen" || fail "$1 affects $3"
}

affects src/mount/new_file.c mount/test_cache.sh transfer/test_backup.sh
affects tests/mount/test_locks.sh mount/test_locks.sh mount/test_options.sh
affects tests/mount/locks.py mount/test_locks.sh mount/test_options.sh
affects tests/base/test_acl.c base/test_acl base/test_pool
affects tests/posix/model.c released/test_clients.sh transfer/test_backup.sh
affects tests/registry/own_etcd.h registry/test_etcd base/test_pool
affects README loader/test_readme.sh base/test_pool

command -v git >/dev/null || { echo "left out: verdicts, which need git"; exit 0; }

# --- Verdicts, in a tree whose stages only note that they have run ---
top=$dir/tree
mkdir -p "$top/tests/packages" "$top"/{adio,benchmarks,doc,include,src}
cp -R tests/run tests/lint.sh tests/lib "$top/tests"
cp .clang-format "$top"
install -D -t "$top/tests/pip" tests/pip/lint.txt
chmod -R u+w "$top"
cd "$top"
echo build/ >.gitignore
cat >tests/lib/deps.sh <<END
deps_install() { :; }
END
sed -i 's/^while \[ \$# -gt 0 \]; do$/. "$top\/tests\/stages.sh"\n&/' tests/run
cat >tests/stages.sh <<END
all_stages=(lint readme)
[ ! -e "$dir/soak" ] || all_stages=(mounts soak)
download() { :; }
make_tree() { :; }
run_stage() {
    echo "\$1" >>"$dir/ran"
    [ ! -e "$dir/interrupt-\$1" ] || kill -TERM \$\$
    one "\$1" test ! -e "$dir/fail-\$1" || true
}
END
git init -q . && git add -A

# runs STATUS STAGES ARG...: tests/run runs these stages, and ends so.
runs() {
    local rc=0
    : >"$dir/ran"
    tests/run "${@:3}" >"$dir/said" 2>&1 || rc=$?
    [ "$rc $(xargs <"$dir/ran")" = "$1 $2" ] ||
        fail "${*:3}: status $rc after '$(xargs <"$dir/ran")', not $1 after '$2': $(cat "$dir/said")"
}

touch "$dir/interrupt-readme"
runs 143 'lint readme' --full
runs 1 '' --status
grep -q 'lacks: readme$' "$dir/said" || fail "--status: $(cat "$dir/said")"
mv "$dir/interrupt-readme" "$dir/fail-readme"
runs 1 readme --full
rm "$dir/fail-readme"
runs 1 '' --full
runs 0 readme --stage readme
runs 0 '' --full
grep -qx '2 passed, 0 failed, 0 skipped' "$dir/said" || fail "the sum: $(cat "$dir/said")"
runs 0 '' --status
echo 'true' >src/new.sh
runs 0 'lint readme' --full

# An edit of the manual voids only the stages whose tests name that page.
touch "$dir/soak"
mkdir tests/mount
named=$top/doc/named other=$top/doc/other
echo "example ${named#"$top"/}" >tests/mount/test_page.sh
touch README "$named" "$other"
runs 0 'mounts soak' --full
echo more | tee -a README >>"$other"
runs 0 '' --full
echo more >>"$named"
runs 0 mounts --full
echo 'true' >>src/new.sh
runs 0 'mounts soak' --full

# --- A linter's cache hides no fault ---
# lints LINTER FILE GOOD BAD: the file passes twice with one text, and fails twice with the other.
lints() {
    local rc=0
    echo "$3" >"$2"
    tests/lint.sh "$1" "$2" src/user.{c,sh} >"$dir/said" || rc=$?
    [ $rc != 77 ] || { echo "left out: $1"; return; }
    [ $rc = 0 ] && tests/lint.sh "$1" "$2" src/user.{c,sh} || fail "$1: $(cat "$dir/said")"
    echo "$4" >"$2"
    for _ in 1 2; do
        ! tests/lint.sh "$1" "$2" src/user.{c,sh} || fail "$1 has missed: $4"
    done
}

printf '#include "size.h"\nint f(void) { int a[SIZE]; a[2] = 0; return a[2]; }\n' >src/user.c
printf '#!/bin/sh\n. src/names.sh\necho "$name"\n' >src/user.sh
lints cppcheck src/size.h '#define SIZE 3' '#define SIZE 2'
lints shellcheck src/names.sh 'export name=1' 'export other=1'
lints flake8 src/script.py 'pass' 'import os'
echo "ok"
