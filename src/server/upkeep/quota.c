/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/upkeep/quota.h"

#include <endian.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int compare(const void *key, const void *user)
{
    uint32_t wanted = *(const uint32_t *)key, uid;

    memcpy(&uid, user, sizeof(uid));
    return wanted < le32toh(uid) ? -1 : wanted > le32toh(uid);
}

bool quota_is_over(const struct quota *quota, uint32_t uid, unsigned what)
{
    const uint8_t *user =
        bsearch(&uid, quota->users, quota->len / PROTO_OVER_SIZE,
                PROTO_OVER_SIZE, compare);

    return user != NULL && (user[sizeof(uid)] & what) != 0;
}

/*
 * True if the request counts against the quota of bytes. Writes with a turn do
 * not: they belong to a fetch, and so to a user's read of an absent file.
 */
static bool takes_space(const struct rpc_request *request)
{
    if (request->opcode == PROTO_OP_obj_truncate)
        return request->body.obj_truncate.how == PROTO_ALLOCATE;
    if (request->opcode == PROTO_OP_write)
        return request->body.write.turn == 0;
    return request->opcode == PROTO_OP_obj_allocate;
}

int quota_admit(const struct quota *quota, const struct rpc_request *request,
                uint32_t uid, char *text)
{
    bool is_undelete = request->opcode == PROTO_OP_undelete ||
                       request->opcode == PROTO_OP_undelete_dir;

    if (is_undelete &&
        quota_is_over(quota, uid, PROTO_OVER_BYTES | PROTO_OVER_FILES)) {
        snprintf(text, PROTO_TEXT_MAX,
                 "user %u has reached a limit that `capstan quota` shows: "
                 "remove other files first",
                 uid);
        return -EDQUOT;
    }
    if (!takes_space(request) || !quota_is_over(quota, uid, PROTO_OVER_BYTES))
        return 0;
    snprintf(text, PROTO_TEXT_MAX,
             "user %u has reached the limit of bytes that `capstan quota` "
             "shows: remove files",
             uid);
    return -EDQUOT;
}
