/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prints a cluster on one screen: health, space and throughput, then a line for
 * each target. With many targets there is a line for each server; with many
 * servers, only for those with trouble. The troubles and their remedies come
 * last.
 *
 * Threads  one.
 * Failure  none; ferror(stdout) tells at the end.
 */
#ifndef CAPSTAN_ADMIN_STATUS_OVERVIEW_H
#define CAPSTAN_ADMIN_STATUS_OVERVIEW_H

#include <stddef.h>
#include <stdint.h>

#include "admin/status/health.h"

/* A target as it is shown. */
struct overview_target {
    struct capstan_target where;
    enum health health;
    uint64_t file_system; /* 0: it shares none */
    uint64_t total_bytes;
    uint64_t free_bytes;
    double read_rate; /* bytes a second */
    double write_rate;
};

/** Print the overview. @param redundancy  the text of that line; "": none. */
void overview_print(const char *cluster, const char *auth,
                    const char *redundancy,
                    const struct overview_target *targets, size_t count,
                    const struct troubles *troubles);

#endif
