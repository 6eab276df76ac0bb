#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# What tests/run and the demo stand on: a build tree keeps its user's files and options, each
# test gets directories of its own, and a system that cannot build is told so at once.
set -eu
. "$top_srcdir/tests/lib/common.sh"

lib=${top_srcdir:?}/tests/lib
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM
unset MAKEFLAGS

# --- A project of one object, first built by hand as README does it ---
top=$dir/project
# shellcheck source=tests/lib/build.sh
. "$lib/build.sh"
mkdir -p "$top"/{adio,benchmarks,include,src,tests,build/src,build/mnt}
cd "$top"
touch Makefile.am
echo 'AC_INIT(p, 1) AC_SUBST(enable_werror) AC_CONFIG_FILES(Makefile) AC_OUTPUT' |
    sed 's/) /)\n/g' >configure.ac
printf 'src/a.o: ../configure.ac\n\techo "@prefix@:@enable_werror@" >>$@\n' >Makefile.in
autoconf
cd build
../configure -q --prefix='/my own'
make -s
touch hello.c hello.o mnt/results

# compiles WANTED ARG...: after this build the object has these lines, one for each compilation.
compiles() {
    build_configure "$PWD" "${@:2}" >/dev/null && build_make "$PWD" || fail "no build: $*"
    [ "$(paste -sd , src/a.o)" = "$1" ] || fail "compiled $(cat src/a.o), not $1"
    ls hello.c hello.o mnt/results >/dev/null || fail "a file of the user is gone"
}

compiles '/my own:'
compiles '/my own:,/my own:yes' --enable-werror
compiles '/my own:,/my own:yes'
compiles '/my own:,/my own:yes' --enable-werror

# changes LINE: the Makefile gets this line, as after a change of a module.am.
changes() {
    echo "$1" >>../Makefile.in
    ./config.status -q
}

twice='/my own:,/my own:yes'
changes 'a_OBJECTS = src/a.o'
build_configure "$PWD" && build_make "$PWD"
echo "$twice" | tr , '\n' >src/a.o
changes 'new_OBJECTS = src/new.o'
changes 'new_CFLAGS = -DNEW'
compiles "$twice"
changes 'a_CFLAGS = -DOTHER'
compiles "$twice,/my own:yes"
changes 'a_LDADD = other.la'
compiles "$twice,/my own:yes,/my own:yes"
changes 'AM_CFLAGS = -DALL'
compiles "$twice,/my own:yes,/my own:yes,/my own:yes"

! HOSTS_STATE=$PWD "$lib/hosts" down || fail "hosts down takes any directory"
[ -e hello.c ] || fail "hosts down has removed a directory of the user"

# --- The driver ---
rc=0
CAPSTAN_SEED=7 sh "$lib/driver.sh" sh -ec 'for own in "$HOME" "$TMPDIR" "$CAPSTAN_TEST_MEMORY"; do
    touch "$own/file"; echo "$own"; done; exit 77' >"$dir/said" || rc=$?
[ $rc = 77 ] || fail "the driver has changed the status 77 to $rc"
[ "$(head -n 1 "$dir/said")" = CAPSTAN_SEED=7 ] || fail "the driver does not print the seed"
while read -r own; do
    [ ! -e "$own" ] || fail "$own is shared, or has stayed"
done <"$dir/said"

# Two tests at once take one port and one path, and see nothing of each other.
cat >"$dir/test.py" <<'END'
import os, socket, subprocess, sys, time
held = socket.create_server(("127.0.0.1", 4711)), open("/tmp/own", "x"), open("/dev/shm/own", "x")
subprocess.Popen(["sleep", "4711"], start_new_session=True)
open(sys.argv[1], "x").close()
time.sleep(600)
END
isolated() {
    NAMED=$dir setsid sh "$lib/driver.sh" python3 "$dir/test.py" "$dir/$1" &
    soon test -e "$dir/$1"
}

none_sleeps() {
    ! pgrep -fx 'sleep 4711'
}

if [ -n "${CAPSTAN_TEST_OUTSIDE-}" ]; then
    export work=$dir
    . "$lib/soon.sh"
    isolated interrupted && first=$!
    isolated killed && second=$!
    sh "$lib/driver.sh" sh -c '! pgrep -x sleep' || fail "a test sees the processes of another"
    kill -TERM -- "-$first"
    wait "$first" || :
    [ "$(find "$TMPDIR" -mindepth 1 -maxdepth 1 -name 't.??????' | wc -l)" = 1 ] ||
        fail "an interrupted test has left its directory"
    kill -KILL "$second"
    soon none_sleeps || fail "a process has outlived its driver"
    ! TEST_LINGER_SECONDS=1 sh "$lib/driver.sh" setsid -f sleep 4711 ||
        fail "a test passes that leaves a process behind"
    [ "$(sh "$lib/driver.sh" "$lib/outside" readlink /proc/self/ns/net | tail -n 1)" = \
        "$(readlink /proc/self/ns/net)" ] || fail "a download does not leave the test's network"
else
    echo "left out: isolation, since this machine allows no namespaces"
fi

# --- The compiler ---
printf '#!/bin/sh\nexec %s -U__clang__ -U__GNUC__ -D__GNUC__=15 -w "$@"\n' "$CC" >"$dir/old-cc"
! "$top_srcdir/src/build/find-cc" "sh $dir/old-cc" 2>"$dir/said" || fail "GCC 15 is accepted"
grep 'apt install clang-22' "$dir/said" || fail "the refusal has no remedy: $(cat "$dir/said")"
[ "$("$top_srcdir/src/build/find-cc" "$CC")" = "$CC" ] || fail "a good compiler's name changes"

# --- Other systems ---
# shellcheck source=tests/lib/deps.sh
. "$lib/deps.sh"
deps_have_apt() { "$has_apt"; }
deps_have_root() { "$has_root"; }
deps_missing() { echo libfabric-dev; }
deps_known() { true; }
deps_get() { echo "installed"; has_fabric=true; }
pkg-config() { [[ $* != *libfabric* ]] || "$has_fabric"; }
apt-cache() { echo "  Candidate: $candidate"; }

# ends STATUS WORDS
ends() {
    local rc=0
    (deps_install) >"$dir/said" 2>&1 || rc=$?
    [ $rc = "$1" ] && { [ -z "$2" ] || grep -qF "$2" "$dir/said"; } ||
        fail "status $rc, not $1 with '$2': $(cat "$dir/said")"
}

has_apt=false has_root=true has_fabric=false candidate=
ends 1 'libfabric 1.17 or newer, with its headers (Debian: libfabric-dev)'
has_fabric=true ends 0 ''
has_apt=true
has_root=false ends 1 'apt-get install libfabric-dev'
has_root=false has_fabric=true ends 0 'can do without'
command -v dpkg >/dev/null || { echo "left out: versions of packages, which need dpkg"; exit 0; }
candidate=1.17.0-3build2 ends 0 installed
candidate='(none)' ends 1 'apt has no release of libfabric-dev'
candidate=1.11.0-3 ends 1 'libfabric 1.17 or newer; apt has 1.11.0-3'
! grep -x installed "$dir/said" || fail "packages were installed in vain"
echo "ok"
