#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Programs start under the preload library as without it: with an older glibc or with musl,
# as in containers, and with an allocator that makes system calls before the library is ready.
# shellcheck disable=SC2154 # the libraries set work and conda_prefix
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/lib/conda.sh"

names=$top_builddir/src/mpiio/.libs/libcapstan_names.so
readelf -d "$preload" >"$work/out"
needed=$(sed -n 's/.*NEEDED.*\[\(.*\)\]/\1/p' "$work/out" | xargs)
[ "${needed% librt.so.1}" = "libdl.so.2 libpthread.so.0" ] || fail "the library needs $needed"

cat >"$work/program.c" <<'END'
#include <dirent.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
int main(void)
{
    FILE *file = fopen("new", "w");
    struct stat attr;
    glob_t found;

    return file == NULL || fputs("text", file) < 0 || fclose(file) != 0 ||
           rename("new", "old") != 0 || stat("old", &attr) != 0 || attr.st_size != 4 ||
           glob("ol*", 0, NULL, &found) != 0 || readdir(opendir(".")) == NULL ||
           remove("old") != 0 || puts("done") < 0;
}
END
# starts WHAT COMMAND...
starts() {
    what=$1
    shift
    for library in "$names" "$preload"; do
        [ "$(cd "$work" && timeout 60 env LD_PRELOAD="$library${beside-}" "$@" 2>&1)" = "done" ] ||
            fail "$what: $(cd "$work" && timeout 5 env LD_PRELOAD="$library" "$@" 2>&1)"
    done
    echo "ok: $what"
}

cat >"$work/allocator.c" <<'END'
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
static char *next;
static int is_locked;
void *malloc(size_t size)
{
    if (is_locked++)
        abort(); /* jemalloc would wait for ever */
    if (next == NULL) {
        close(open("/proc/sys/vm/overcommit_memory", O_RDONLY));
        next = mmap(NULL, 1 << 26, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    }
    is_locked--;
    size = (size | 15) + 1;
    return (next += size) - size;
}
void *calloc(size_t count, size_t size) { return malloc(count * size); }
void *realloc(void *old, size_t size)
{
    return old ? __builtin_memmove(malloc(size), old, size) : malloc(size);
}
void free(void *old) {}
__attribute__((constructor)) static void start(void) { next = malloc(0); next += 16; }
END
$CC -shared -fPIC -O0 -fno-builtin "$work/allocator.c" -o "$work/allocator.so"
$CC "$work/program.c" -o "$work/program"
beside=:$work/allocator.so
starts "another allocator" ./program
cp "$preload" "$work/copy.so"
beside=:$work/copy.so
starts "a second copy of the library" ./program
unset beside

if command -v musl-gcc >/dev/null; then
    musl-gcc "$work/program.c" -o "$work/musl"
    starts musl ./musl
else
    echo "left out: musl (Debian: musl-tools)"
fi

if conda_env rhel7; then
    system=$(echo "$conda_prefix"/*/sysroot)
    $CC --sysroot="$system" -std=gnu11 -B"$system/usr/lib64" -L"$system/lib64" "$work/program.c" \
        -o "$work/old_program"
    starts "glibc 2.17" "$system/lib64/ld-2.17.so" --library-path "$system/lib64" ./old_program
else
    echo "left out: glibc 2.17: $conda_lacks"
fi
