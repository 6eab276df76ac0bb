/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prints the releases of servers and clients, and the state of an upgrade.
 *
 * Threads  one.
 * Failure  none; ferror(stdout) tells at the end.
 */
#ifndef CAPSTAN_ADMIN_STATUS_RELEASES_H
#define CAPSTAN_ADMIN_STATUS_RELEASES_H

#include <capstan/upgrade.h>

#include "console/json.h"

/**
 * Print a line for each release of servers and of clients, and the next step of
 * an upgrade that is not finished.
 *
 * @param root     of a cluster that `capstan up` made, or NULL.
 * @param is_full  name all servers and hosts, not only the first few.
 */
void releases_print(const struct capstan_releases *releases, const char *root,
                    bool is_full);

/** Add the member "releases" to the open JSON object. */
void releases_add_json(struct json *json,
                       const struct capstan_releases *releases);

#endif
