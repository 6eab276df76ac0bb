/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Warns of problems that no target reports: clock skew, silent members of etcd,
 * and silent servers that have no copy.
 *
 * Units    nanoseconds.
 * Threads  one.
 * Failure  what cannot be asked gives no warning. Each call adds one at most.
 */
#ifndef CAPSTAN_ADMIN_STATUS_MACHINES_H
#define CAPSTAN_ADMIN_STATUS_MACHINES_H

#include "admin/status/health.h"

/* An interval on this host's wall clock. */
struct wall_span {
    uint64_t first_ns, last_ns;
};

/** Warn if a server's clock differs from this host's by more than a second.
 *  @param asked  when the targets have answered. */
void machines_check_clocks(const struct health_target *targets, size_t count,
                           struct wall_span asked, struct troubles *troubles);

/** True if `capstan up` has made this etcd for another user, who alone has its
 *  certificates. */
bool machines_is_etcd_hidden(const struct capstan_session *session);

/** Warn of members of etcd that do not serve. A silent one takes a second. */
void machines_check_members(const struct capstan_session *session,
                            struct troubles *troubles);

/** Warn of silent servers without copies. These have no port, so they are asked
 *  through etcd, if the user may do that. A silent one takes three seconds. */
void machines_check_spares(struct capstan_session *session,
                           struct troubles *troubles);

#endif
