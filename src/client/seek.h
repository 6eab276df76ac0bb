/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Looks for a newer map when none of a session's servers answers: in the
 * cluster file again, and in etcd if the session has the secret or none is
 * needed.
 *
 * Threads  the session's; a request to etcd has a thread while it lasts.
 * Failure  silent: the calls that wait for a server tell.
 */
#ifndef CAPSTAN_CLIENT_SEEK_H
#define CAPSTAN_CLIENT_SEEK_H

#include "rpc/rpc.h"

struct cli_seek;

/**
 * Create the state of the search.
 * @param file    the cluster file, or NULL: where cluster_load() looks.
 * @param secret  copied; NULL: unknown.
 * @return NULL: no memory.
 */
struct cli_seek *cli_seek_create(const char *file,
                                 const struct auth_secret *secret);

/**
 * Free the state, and set *seek_p to NULL.
 * @param is_ours  false in a child of fork(2), which lacks the thread.
 */
void cli_seek_destroy(struct cli_seek **seek_p, bool is_ours);

/** Return the absolute path of a cluster file, or for NULL of the default one.
 *  The caller frees it. @return NULL without memory. */
char *cli_seek_path(const char *file);

rpc_seek_fn cli_seek;

#endif
