/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves the server's metrics at http://ADDRESS/metrics, without
 * authentication. They are read-only, and contain no names of files or users.
 *
 * Threads  start and stop on one; one of our own answers.
 * Failure  logged; a server serves without metrics too.
 */
#ifndef CAPSTAN_SERVER_METRICS_HTTP_H
#define CAPSTAN_SERVER_METRICS_HTTP_H

#include "map/cluster.h"
#include "server/target.h"

struct metrics;

struct metrics_source {
    uint16_t id;
    struct srv_target *target;
};

/**
 * Start serving metrics, if the cluster file gives an address.
 *
 * @param sources  borrowed until metrics_stop().
 * @return NULL if metrics are off, or cannot be served.
 */
struct metrics *metrics_start(const struct cluster_server *server,
                              const struct metrics_source *sources,
                              unsigned count);

/** Stop serving, and set *metrics_p to NULL. A NULL *metrics_p is allowed. */
void metrics_stop(struct metrics **metrics_p);

#endif
