/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Warnings about what no target tells of: clocks, members of etcd, and servers
 * that have no copy.
 *
 * Units    nanoseconds.
 * Threads  one.
 * Failure  what cannot be asked gives no warning. Each call adds one at most.
 */
#ifndef CAPSTAN_TOOLS_STATUS_MACHINES_H
#define CAPSTAN_TOOLS_STATUS_MACHINES_H

#include "tools/status/health.h"

/* By this host's wall clock. */
struct wall_span {
    uint64_t first_ns, last_ns;
};

/** @param asked  when the targets have answered. */
void machines_check_clocks(const struct health_target *targets, size_t count,
                           struct wall_span asked, struct troubles *troubles);

/** A silent member takes a second. */
void machines_check_members(const struct capstan_session *session,
                            struct troubles *troubles);

/** Servers without copies have no port, so this calls the roll in etcd, for
 * those who may. A silent one takes three seconds. */
void machines_check_spares(struct capstan_session *session,
                           struct troubles *troubles);

#endif
