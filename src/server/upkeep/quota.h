/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Enforces quotas, by the list of users that the last scan found at a limit
 * (capstan/upkeep.h). A target stores the list in its names, and keeps it in
 * memory for the checks. It checks the request's user, because columns do not
 * know a file's owner.
 *
 * Threads  the target's reactor.
 * Failure  a list that could not be stored is not used.
 */
#ifndef CAPSTAN_SERVER_QUOTA_H
#define CAPSTAN_SERVER_QUOTA_H

#include "proto/records.h"
#include "rpc/rpc.h"

struct quota {
    size_t len;
    uint8_t users[PROTO_ENTRIES_MAX]; /* as they travel */
};

/**
 * True if the user is at a limit.
 * @param what  PROTO_OVER_BYTES or PROTO_OVER_FILES.
 */
bool quota_is_over(const struct quota *quota, uint32_t uid, unsigned what);

/**
 * Refuse a request that takes space if its user is over quota. Creations are
 * checked in op_names.c, because an existing file may still be opened.
 * @param text  PROTO_TEXT_MAX bytes.
 * @return 0 or -EDQUOT.
 */
int quota_admit(const struct quota *quota, const struct rpc_request *request,
                uint32_t uid, char *text);

#endif
