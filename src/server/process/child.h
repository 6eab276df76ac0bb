/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Supervises the keeper, `capstan upkeep run`: a child of the server that
 * serves the cluster's first target (agents/upkeep/upkeep.h). It is an ordinary
 * client, and writes to the server's log.
 *
 * A cluster that never had a keeper, a limit or a setting gets its first one
 * after a quarter of an hour, so clusters of short jobs never do.
 *
 * The coder, `capstan upkeep code`, is supervised alike. Each server has one while
 * the map has slice targets.
 *
 * Threads  the process's first; the child ends with that thread.
 * Failure  logged; a keeper that cannot start, or ends, is started again later.
 */
#ifndef CAPSTAN_SERVER_CHILD_H
#define CAPSTAN_SERVER_CHILD_H

#include <stdint.h>
#include <sys/types.h>

/* The supervisor's state. Zero it, then set `file` and `server`. */
struct srv_child {
    const char *file; /* of the cluster */
    const char *server;
    bool is_coder;
    pid_t pid;       /* 0: there is none */
    uint64_t here_s; /* since the first target is served here */
    uint64_t run_s;  /* since the child was started */
    uint64_t wait_s; /* until the next try */
    uint64_t failures;
};

/**
 * Start, restart or kill the child. Call once a second, and with 0 at exit.
 * @param sign  the sum of the targets' UPKEEP_*.
 */
void srv_child_supervise(struct srv_child *child, unsigned sign);

#endif
