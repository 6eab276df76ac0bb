/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What capstan-fuse was told, for its keeper and its daemon.
 *
 * Threads  constant once the daemon serves.
 * Failure  none.
 */
#ifndef CAPSTAN_MOUNT_OPTIONS_H
#define CAPSTAN_MOUNT_OPTIONS_H

#include "mount/point.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

struct mount_options {
    char **argv;
    const char *cluster;
    const char *log;
    int log_fd; /* -1: none */
    uint32_t timeout_ms;
    const char *for_kernel; /* may be NULL */
    double cache_sec;       /* negative: by the mode */
    /* These are set by getopt_long(3). */
    int is_foreground, is_lazy, has_no_locks, is_close_to_open;
    int is_umount, is_upgrade;
    int keeper_fd; /* of a daemon that a keeper has executed; else -1 */
    char point[PATH_MAX];
    char device[POINT_DEVICE_MAX]; /* of the mount */
    sigset_t signals;              /* that end it */
};

/** Print an error. @return EXIT_FAILURE. */
static inline int mount_fail(const char *object, const char *cause)
{
    fprintf(stderr, "capstan: %s: %s\n", object, cause);
    return EXIT_FAILURE;
}

#endif
