/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Replaces a sealed file by a writable copy (also for CAPSTAN_OPEN_UNSEAL).
 *
 * Units    -
 * Threads  as the session.
 * Failure  as the session; the sealed file keeps its name.
 */
#ifndef CAPSTAN_CLIENT_UNSEAL_H
#define CAPSTAN_CLIENT_UNSEAL_H

#include <capstan/session.h>

/**
 * Replace a sealed file by a writable copy, as capstan_unseal() does.
 * @param is_emptied  the copy gets the attributes, and no bytes.
 */
int cli_unseal(struct capstan_session *session, const char *path,
               bool is_emptied);

#endif
