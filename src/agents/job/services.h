/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What runs on each node of `capstan run` beside its server: the mount, and a
 * mover for each --import. One process on each node starts and ends them. They
 * last as long as the node's server; on a shared cluster, as long as the job.
 *
 * Units    -
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_SERVICES_H
#define CAPSTAN_AGENTS_JOB_SERVICES_H

#include "console/tool.h"

#define SERVICES_MOVERS_MAX 64 /* of a node */
/* Each mover asks all targets for work, so only so many nodes have movers. */
#define SERVICES_FETCHERS_MAX 64

struct services {
    struct tool_place place; /* with `cluster`, they end with standard input */
    uint64_t server;         /* else with this server of `root` */
    const char *point;       /* NULL: no mount */
    const char *repositories[SERVICES_MOVERS_MAX];
    unsigned nrepositories;
    bool is_anonymous;
};

/** Start a node's services, say the verdict "serves BITS", and stay until their
 *  end. A bit is set for each repository that the node can see.
 *  @return 0 or -1. */
int services_run(const struct services *services);

#endif
