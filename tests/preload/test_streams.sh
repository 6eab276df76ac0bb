#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Under the preload library, streams of stdio behave as on a local file: streams_model.c.
# SEEDS=1000 makes a long run.
# shellcheck disable=SC2154 # the libraries set work and capstan
set -eu
. "$top_srcdir/tests/posix/lib.sh"

model=$top_builddir/tests/preload/streams_model
seed=${CAPSTAN_SEED:-$$}
echo "CAPSTAN_SEED=$seed"
cluster_up --servers 1
export CAPSTAN_LAZY=1
preloaded "$model" capstan:/file "$work/file" "$seed" "${SEEDS:-30}" || fail "the model"
preloaded "$model" /capstan/file "$work/file" 1 30 planted >"$work/out" &&
    fail "the planted fault is not found"
grep 'seed.*step' "$work/out" || fail "the planted fault: $(cat "$work/out")"

# A stream that the program got before its descriptor became ours, and never flushes.
$CC -x c - -o "$work/early" <<'END'
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>
int main(void)
{
    FILE *early = stdout;

    fputs("one ", early);
    dup2(open("capstan:/log", O_WRONLY | O_CREAT, 0600), STDOUT_FILENO);
    fputs("two", early);
    return fputs("\xc3\xa9", fopen("capstan:/other", "w")) < 0;
}
END
preloaded "$work/early" || fail "a stream from before dup2"
[ "$("$capstan" get /log -) $("$capstan" get /other -)" = "one two é" ] || fail "exit loses bytes"

preloaded python3 -c '
import ctypes
libc = ctypes.CDLL(None)
libc.fopen.restype = ctypes.c_void_p
stream = ctypes.c_void_p(libc.fopen(b"capstan:/other", b"rm,ccs=UTF-8"))
assert libc.fgetwc(stream) == 0xe9 and libc.fclose(stream) == 0' || fail "a mode with an encoding"
