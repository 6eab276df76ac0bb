/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The server's metrics at http://ADDRESS/metrics, for whoever reaches the
 * address: nothing can be changed there, and names of files and users are not
 * among them.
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
 * Listen, if the cluster file says where.
 *
 * @param sources  borrowed until metrics_stop().
 * @return NULL: there are none.
 */
struct metrics *metrics_start(const struct cluster_server *server,
                              const struct metrics_source *sources,
                              unsigned count);

/** Stop. NULLs; allows NULL. */
void metrics_stop(struct metrics **metrics_p);

#endif
