/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads sealed files from the node cache (base/node_cache.h), if the host has one. The
 * servers have opened the file, so they have judged the reader's rights.
 *
 * Units    bytes.
 * Threads  the session's owner, which waits for the local disk.
 * Failure  none is reported: the servers get what the cache lacks.
 */
#ifndef CAPSTAN_CLIENT_LOCAL_READ_H
#define CAPSTAN_CLIENT_LOCAL_READ_H

#include "client/io/gather.h"

/** Give a new session the cache beside its cluster file. @param file  NULL: the default. */
void local_read_open(struct capstan_session *session, const char *file);

/** Read all runs of a request. @return false: the servers must. */
bool local_read_request(const struct capstan_request *request);

/** Read what the cache has of a gather's pieces, and mark those in `is_local`. */
void local_read_gather(struct capstan_gather *gather);

/** Take the host's `local_bytes`, so that only one mover reports them.
 *  @return the sum of all that this session has taken. */
uint64_t local_read_take_count(struct capstan_session *session);

#endif
