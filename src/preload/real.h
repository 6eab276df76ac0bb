/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The C library's own functions, by the names of the table of wrapped calls.
 *
 * Threads  any.
 * Failure  a function that this C library lacks has a substitute, or fails with
 *          ENOSYS.
 */
#ifndef CAPSTAN_PRELOAD_REAL_H
#define CAPSTAN_PRELOAD_REAL_H

#include <aio.h>
#include <dirent.h>
#include <ftw.h>
#include <glob.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <utime.h>

/* What wraps a call has no prototype but the C library's, whose attributes
 * (nonnull) promise what a caller need not have kept. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wnonnull-compare"
#endif

struct px_real {
#define PATH(result, name, parameters, ...) result(*name) parameters;
#define FD(result, name, parameters, ...) result(*name) parameters;
#define HAND(result, name, parameters) result(*name) parameters;
#define MAKE(name, parameters, arguments) int(*name) parameters;
#define ALIAS(name, of)
#include "preload/calls.inc"
#undef PATH
#undef FD
#undef HAND
#undef MAKE
#undef ALIAS
};

/** Look them up. May be called again. */
void px_real_init(void);

/** A function that an old glibc does not export, or NULL. */
void *px_real_substitute(const char *name);

/** False for musl. */
bool px_is_glibc(void);

const struct px_real *px_real(void);

#endif
