/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides whether a server may start although its map has no `auth`. Such a
 * cluster believes every caller, so it starts only if it has run that way
 * before. A new cluster must say `auth: none` for that.
 *
 * Threads  one at a time; a call may block for some seconds.
 * Failure  a refusal is logged with its remedy, and stores nothing.
 */
#ifndef CAPSTAN_SERVER_UNSET_AUTH_H
#define CAPSTAN_SERVER_UNSET_AUTH_H

#include "server/process/target_threads.h"

/**
 * Check that this server's directories, etcd or another server show an earlier
 * run without authentication.
 *
 * @param file  the path of the cluster file.
 * @return 0 or -EINVAL.
 */
int unset_auth_check(const struct host *host, const char *file);

#endif
