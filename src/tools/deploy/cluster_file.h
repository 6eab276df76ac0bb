/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Between the cluster file of a root and what `capstan up` knows of a cluster: its
 * shape, its etcd and its hosts' addresses. src/map reads and writes the text.
 *
 * A map of version 0 follows from the shape, and is written anew from it. Once a
 * command has changed the map, it is edited, so that copies stay where they are.
 *
 * Threads  one.
 * Failure  said on stderr; the file stays as it was.
 */
#ifndef CAPSTAN_TOOLS_DEPLOY_CLUSTER_FILE_H
#define CAPSTAN_TOOLS_DEPLOY_CLUSTER_FILE_H

#include "map/cluster.h"
#include "tools/deploy/etcd.h"

/** Has `up` written this file? */
bool deploy_is_cluster_file(const char *path);

/** Is it the file of a root, and not a copy? @param root  PATH_MAX bytes. */
bool deploy_root_of_file(const char *file, char *root);

/** @return the root's map, which the caller destroys; or NULL. */
struct cluster *deploy_map_load(const char *root);

/** Read the shape of an existing cluster.
 *  @return 0, 1 (there is none, not an error) or -1. */
int deploy_shape_read(const char *root, struct deploy_shape *shape_out);

/** The same, but enough to stop and delete a cluster whose map is damaged: it then
 *  has every server that it may have. */
int deploy_shape_salvage(const char *root, struct deploy_shape *shape_out);

/** Read where the members of etcd are. An unreadable file names none. */
void deploy_etcd_read(const char *root, struct deploy_etcd *etcd_out);

/** Take the addresses of RDMA cards from the file. */
void cards_read(const char *root, struct deploy_shape *shape, struct hosts *hosts);

/** Does the file name other addresses than these? */
bool hosts_have_moved(const char *root, const struct hosts *hosts);

/** Write the first map, with ports that are free now. @return 0 or -1. */
int deploy_shape_write(const char *root, const struct deploy_shape *shape);

/** Give the map ports that are free now, and the hosts' addresses.
 *  @param is_next  it is the next version, which counts from now on.
 *  @return 0 or -1. */
int deploy_map_renumber(const char *root, const struct deploy_shape *shape,
                        bool is_next);

/** Change the authentication. @return 0 or -1. */
int deploy_auth_change(const char *root, const struct deploy_shape *shape,
                       enum auth_kind auth);

/** Name one member of etcd in a map that has none. @return 0 or -1. */
int deploy_map_add_etcd(const char *root, const char *place);

/** Write the map that counts into the file, unless that is newer.
 *  @return 0 or -1. */
int deploy_map_keep(const char *root, uint64_t version, const char *text);

/** The address of a server's host, and of its card, as a map names them. */
void deploy_server_address(const struct deploy_shape *shape, unsigned server,
                           struct cluster_edit *edit);

#endif
