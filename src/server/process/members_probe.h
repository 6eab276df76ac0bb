/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asks the cluster's running targets whether their list of targets is a map's.
 *
 * A target serves only with the list that its names store, and refuses callers
 * that have another one. A new server has no such store: this is its only way to
 * learn that its cluster file is wrong.
 *
 * Threads  any; members_probe() blocks for up to two seconds.
 * Failure  targets that do not answer leave the question open.
 */
#ifndef CAPSTAN_SERVER_MEMBERS_PROBE_H
#define CAPSTAN_SERVER_MEMBERS_PROBE_H

#include "auth/auth.h"
#include "proto/proto.h"
#include "map/cluster.h"

enum members_verdict {
    MEMBERS_UNKNOWN,
    MEMBERS_CONFIRMED, /* by more than half of those asked */
    MEMBERS_REFUSED,   /* by one at least */
};

/**
 * Compare the map's list of targets with that of running targets.
 * @param secret  the cluster's; NULL if it has no authentication.
 * @param text    set to the reason of a refusal.
 */
enum members_verdict members_probe(const struct cluster *cluster,
                                   const struct auth_secret *secret,
                                   char text[PROTO_TEXT_MAX]);

/** True if any target answers a caller without the secret in that time. */
bool members_probe_any(const struct cluster *cluster, uint64_t patience_ns);

#endif
