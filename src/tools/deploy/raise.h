/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What `capstan up` does with the cluster map in etcd.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_RAISE_H
#define CAPSTAN_TOOLS_DEPLOY_RAISE_H

#include <stdbool.h>

#include <capstan/session.h>

#include "map/cluster.h"

/** Write the map into the root's cluster file, if that in etcd counts.
 *  @return 0; -1: etcd does not answer (not said), or has another's map. */
int copies_pull_map(const char *root);

/** Write the session's map into this cluster file, if it is that of `up`. */
void copies_keep_file(struct capstan_session *session, const char *file);

/** Does the map in etcd name other members than the cluster file, by which it
 *  was found? Servers that follow it would ask there. */
bool copies_etcd_has_moved(const char *root);

/** Put a server into the map in etcd, and that into the root's file.
 *  @return 0 or -1. */
int copies_add_server(const char *root, const struct cluster_edit *server);

/** Give each target of a running cluster this many copies, where it has fewer.
 *  @return 0 or -1. */
int copies_raise(const char *root, unsigned copies);

#endif
