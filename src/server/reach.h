/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks whether other machines can reach a server.
 *
 * Threads  any; may wait for the resolver.
 * Failure  a name that cannot be looked up is not reached.
 */
#ifndef CAPSTAN_SERVER_REACH_H
#define CAPSTAN_SERVER_REACH_H

#include "map/cluster.h"

/** True if the server listens on an address other than loopback. */
bool srv_is_reachable(const struct cluster *cluster,
                      const struct cluster_server *server);

#endif
