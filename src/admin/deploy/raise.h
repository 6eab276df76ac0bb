/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and changes the cluster map in etcd for `capstan up`.
 *
 * Threads  one.
 * Failure  said on stderr.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_RAISE_H
#define CAPSTAN_ADMIN_DEPLOY_RAISE_H

#include <capstan/session.h>

#include "map/cluster.h"

/** Update the root's cluster file from the map in etcd, unless the file is
 *  newer.
 *  @return 0; -1: etcd is silent (not printed), or has another cluster's
 *  map. */
int copies_pull_map(const char *root);

/** Save the session's map to a cluster file of `up`, unless `up` is running. */
void copies_keep_file(struct capstan_session *session, const char *file);

/** True if the map in etcd names other members of etcd than the cluster file
 *  does. Servers that follow the map would ask those. */
bool copies_etcd_has_moved(const char *root);

/** Add a server to the map in etcd, and write that map to the root's file.
 *  @return 0 or -1. */
int copies_add_server(const char *root, const struct cluster_edit *server);

/** Give each target of a running cluster this many copies, where it has fewer.
 *  @return 0 or -1. */
int copies_raise(const char *root, unsigned copies);

#endif
