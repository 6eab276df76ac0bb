/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Cluster discovery for a host that has no cluster file. Servers list their
 * cluster in the key `clusters` of cluster 0, an id that no cluster has. Until
 * there is a key `map`, they publish their cluster file as `entry`. From then
 * on that key only shows `capstan restore` that servers have used this etcd.
 *
 * Threads  any; calls block for some seconds at most.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_REGISTRY_ENTRY_H
#define CAPSTAN_REGISTRY_ENTRY_H

#include "registry/registry.h"

/** Add the cluster to the key `clusters`, and publish its file. Failures are
 *  silent: the caller tries again later.
 *  @param file  the text of `entry`, or NULL. */
void entry_offer(const struct registry_driver *driver,
                 const struct registry_config *config, const char *file);

/**
 * Fetch the map of a cluster, or else its published cluster file.
 *
 * @param config    with cluster 0: of the only one that is listed.
 * @param text_out  set on success; the caller frees it.
 * @param why       REGISTRY_TEXT_MAX bytes.
 * @return 0, -ENOENT (no such cluster, or several), or as an operation.
 */
int entry_find(const struct registry_driver *driver,
               const struct registry_config *config, char **text_out,
               char *why);

#endif
