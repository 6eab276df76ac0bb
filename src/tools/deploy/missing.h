/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a cluster lacks when `up` has started it: hosts that were
 * not reached, or whose servers do not start; and targets that nobody can
 * serve, since the newest copy is on such a host, or has lost its data.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_MISSING_H
#define CAPSTAN_TOOLS_DEPLOY_MISSING_H

#include "tools/deploy/hosts.h"

#include <capstan/session.h>

/** How many are there, by what became of them in hosts_start()? */
unsigned missing_count(const struct hosts *hosts,
                       const struct hosts_answer *answers);

/** Are more than half of etcd's members on hosts that are up? True without etcd. */
bool missing_spares_etcd(const struct hosts *hosts, const struct deploy_shape *shape,
                         const struct hosts_answer *answers);

/** Name each. @param has_copies  they stand in for all that it has. */
void missing_say(const struct hosts *hosts, const struct hosts_answer *answers,
                 bool has_copies);

/** Is this server on one of them? @param server  sN, as `up` names them. */
bool missing_has_server(const char *server, const struct hosts *hosts,
                        const struct hosts_answer *answers);

/** Do the target's copies wait for one that will not come? Says so, and what
 * can be done.
 *  @param hosts  none: the cluster is on this machine alone. */
bool missing_has_newest(struct capstan_session *session, uint16_t target,
                        const struct hosts *hosts,
                        const struct hosts_answer *answers);

#endif
