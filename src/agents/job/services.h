/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What runs on each node of `capstan run` beside its server: the mount, the view, the
 * node cache, and a mover for each --import. One process on each node starts and ends them. They
 * last as long as the node's server; without one, as long as the job.
 *
 * Units    -
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_AGENTS_JOB_SERVICES_H
#define CAPSTAN_AGENTS_JOB_SERVICES_H

#include "agents/job/cache_filler.h"
#include "agents/job/view_node.h"
#include "console/tool.h"

#define SERVICES_MOVERS_MAX 64 /* of a node */
/* Each mover asks all targets for work, so only so many nodes have movers. */
#define SERVICES_FETCHERS_MAX 64

struct services {
    struct tool_place place;
    uint64_t server;   /* they end with it; 0: with standard input */
    const char *point; /* NULL: no mount, or the view's */
    struct view_node view;
    const char *repositories[SERVICES_MOVERS_MAX];
    unsigned nrepositories;
    uint64_t imports; /* a bit for each of those that is an --import */
    bool is_anonymous;
    struct cache_filler filler;
};

/** Start a node's services, say the verdict "serves BITS", and stay until their
 *  end. A bit is set for each repository that the node can see. The verdict of a
 *  node that can have no view is "lacks N", with an enum view_lack.
 *  @return 0 or -1. */
int services_run(struct services *services);

#endif
