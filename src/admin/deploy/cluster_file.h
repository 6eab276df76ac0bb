/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Converts between the cluster file of a root and what `capstan up` knows of a
 * cluster: its shape, its etcd and its hosts' addresses. src/map reads and
 * writes the text.
 *
 * A map of version 0 follows from the shape, and is written anew from it. Once a
 * command has changed the map, it is edited, so that copies stay where they are.
 *
 * Threads  one.
 * Failure  said on stderr; the file stays as it was.
 */
#ifndef CAPSTAN_ADMIN_DEPLOY_CLUSTER_FILE_H
#define CAPSTAN_ADMIN_DEPLOY_CLUSTER_FILE_H

#include "map/cluster.h"
#include "admin/deploy/etcd.h"

/** True if `up` has written this file. */
bool deploy_is_cluster_file(const char *path);

/** Find the root directory that holds a cluster file that `up` wrote.
 *  @param root  PATH_MAX bytes.
 *  @return false for any other file, and for a copy under another name. */
bool deploy_root_of_file(const char *file, char *root);

/** Load the root's map. @return the map, which the caller destroys; or NULL. */
struct cluster *deploy_map_load(const char *root);

/** Read the shape of an existing cluster.
 *  @return 0, 1 (there is none, not an error) or -1. */
int deploy_shape_read(const char *root, struct deploy_shape *shape_out);

/** The same, but if the map is damaged, assume the most servers possible. That
 *  is enough to stop and delete the cluster. */
int deploy_shape_salvage(const char *root, struct deploy_shape *shape_out);

/** Read etcd's addresses from the cluster file; none if it is unreadable. */
void deploy_etcd_read(const char *root, struct deploy_etcd *etcd_out);

/** Read the RDMA addresses from the cluster file into `hosts` or `shape`. */
void cards_read(const char *root, struct deploy_shape *shape,
                struct hosts *hosts);

/** True if the file has other addresses for the hosts than these. */
bool hosts_have_moved(const char *root, const struct hosts *hosts);

/** Write the cluster file from the shape, with free ports. @return 0 or -1. */
int deploy_shape_write(const char *root, const struct deploy_shape *shape);

/** Rewrite the cluster file with free ports and the hosts' current addresses.
 *  @param is_next  raise the version, so that this map replaces the old one.
 *  @return 0 or -1. */
int deploy_map_renumber(const char *root, const struct deploy_shape *shape,
                        bool is_next);

/** Set the authentication in the cluster file, and the TLS of etcd that goes with
 *  it. @return 0 or -1. */
int deploy_auth_change(const char *root, const struct deploy_shape *shape,
                       enum auth_kind auth);

/** Add one etcd address to a cluster file that has none. @return 0 or -1. */
int deploy_map_add_etcd(const char *root, const char *place);

/** Write this map into the cluster file, unless the file is newer.
 *  @return 0 or -1. */
int deploy_map_keep(const char *root, uint64_t version, const char *text);

/** Set the addresses of a server's host and of its card in a map edit. */
void deploy_server_address(const struct deploy_shape *shape, unsigned server,
                           struct cluster_edit *edit);

#endif
