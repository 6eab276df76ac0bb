/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reports what a cluster lacks after `up`: hosts that were not reached, or
 * whose servers do not start; and targets that cannot be served, since the
 * newest copy is on such a host or has lost its data.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_MISSING_H
#define CAPSTAN_ADMIN_DEPLOY_MISSING_H

#include "admin/deploy/hosts.h"

#include <capstan/session.h>

/** Count the hosts that are not up, by the answers of hosts_start(). */
unsigned missing_count(const struct hosts *hosts,
                       const struct hosts_answer *answers);

/** True if most members of etcd are on hosts that are up, or there are none. */
bool missing_spares_etcd(const struct hosts *hosts,
                         const struct deploy_shape *shape,
                         const struct hosts_answer *answers);

/** Report each missing host.
 *  @param has_copies  other hosts have copies of all its targets. */
void missing_say(const struct hosts *hosts, const struct hosts_answer *answers,
                 bool has_copies);

/** True if the server is on a missing host.
 *  @param server  sN, as `up` names them. */
bool missing_has_server(const char *server, const struct hosts *hosts,
                        const struct hosts_answer *answers);

/** True if the target cannot be served because its copies wait for one that is
 *  empty or on a missing host. Prints that, and the remedy.
 *  @param hosts  none: the cluster is on this machine alone. */
bool missing_has_newest(struct capstan_session *session, uint16_t target,
                        const struct hosts *hosts,
                        const struct hosts_answer *answers);

#endif
