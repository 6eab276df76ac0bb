/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * POSIX calls on names, made in the cluster for libcapstan_names (wrappers.c).
 *
 * Units    paths are the cluster's, without "capstan:".
 * Threads  any; the calls take turns.
 * Failure  as the C library's calls: -1 and errno.
 */
#ifndef CAPSTAN_MPIIO_NAMES_CLUSTER_CALLS_H
#define CAPSTAN_MPIIO_NAMES_CLUSTER_CALLS_H

#include <stdint.h>

enum names_verb {
    NAMES_STAT,     /* the argument points to a struct stat */
    NAMES_LSTAT,    /* the same */
    NAMES_ACCESS,   /* the argument is the mask */
    NAMES_MKDIR,    /* the argument is the mode */
    NAMES_TRUNCATE, /* the argument is the size */
    NAMES_RENAME,   /* the argument points to the new path */
    NAMES_RMDIR,
    NAMES_UNLINK,
    NAMES_REMOVE,
};

/** Make one call. The first call of a process loads libcapstan, and connects. */
int names_call(enum names_verb verb, const char *path, intptr_t argument);

#endif
