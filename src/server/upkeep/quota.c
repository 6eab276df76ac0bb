/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * QUOTA_REFUSE gives a target ranges of inode numbers: those with directories or
 * striped files go to all targets, and the others to their home. A listed file
 * gets DQUOT for writes and allocations of bytes that have no storage, and for
 * becoming striped; a listed directory or group for new names.
 */
#include "server/upkeep/quota.h"

#include "base/mem.h"
#include "meta/names_key.h"

#include <endian.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REMEDY "remove files, and wait for the next scan"
#define PROJECT_TEXT                                                           \
    "the project has reached a limit that `capstan quota --directory DIR` "    \
    "shows: " REMEDY
#define FILE_TEXT                                                              \
    "the file's project or group has reached a limit that `capstan quota` "    \
    "shows: " REMEDY

static int compare(const void *key, const void *user)
{
    uint32_t wanted = *(const uint32_t *)key, uid;

    memcpy(&uid, user, sizeof(uid));
    return wanted < le32toh(uid) ? -1 : wanted > le32toh(uid);
}

static bool is_over(const struct quota *quota, uint32_t uid, unsigned what)
{
    const uint8_t *user =
        bsearch(&uid, quota->users, quota->len / PROTO_OVER_SIZE,
                PROTO_OVER_SIZE, compare);

    return user != NULL && (user[sizeof(uid)] & what) != 0;
}

static int compare_range(const void *key, const void *range)
{
    uint64_t wanted = *(const uint64_t *)key, ends[2];

    memcpy(ends, range, sizeof(ends));
    return wanted < le64toh(ends[0]) ? -1 : wanted > le64toh(ends[1]);
}

static bool is_listed(const struct quota *quota, uint64_t ino)
{
    return quota->ranges_len > 0 &&
           bsearch(&ino, quota->ranges, quota->ranges_len / PROTO_RANGE_SIZE,
                   PROTO_RANGE_SIZE, compare_range) != NULL;
}

bool quota_refuses_group(const struct quota *quota, uint32_t gid)
{
    return is_listed(quota, PROTO_REFUSED_GROUP | gid);
}

int quota_set_page(struct quota *quota, uint32_t page, const void *ranges,
                   size_t len)
{
    size_t at = (size_t)page * PROTO_ENTRIES_MAX;

    if (at > quota->ranges_len)
        return 0;
    if (mem_reserve(&quota->ranges, &quota->ranges_room, at + len, 1) != 0)
        return -ENOMEM;
    if (len > 0)
        memcpy(quota->ranges + at, ranges, len);
    if (len < PROTO_ENTRIES_MAX || at + len > quota->ranges_len)
        quota->ranges_len = at + len;
    return 0;
}

bool quota_load_page(void *ctx, const void *key, size_t key_len,
                     const void *value, size_t value_len)
{
    uint64_t page = key_len == 9 ? names_key_number_at(key, 1) : 0;

    return page - PROTO_RECORD_REFUSED < PROTO_REFUSED_PAGES &&
           quota_set_page(ctx, (uint32_t)page, value, value_len) == 0;
}

static const char *refuses_inode(const struct quota *quota, uint64_t parent,
                                 uint32_t uid, uint32_t gid)
{
    if (is_over(quota, uid, PROTO_OVER_FILES))
        return "the user has reached the limit of files that `capstan quota` "
               "shows: " REMEDY;
    if (quota_refuses_group(quota, gid))
        return "the new file's group has reached a limit that `capstan quota` "
               "shows: " REMEDY;
    return is_listed(quota, parent) ? PROJECT_TEXT : NULL;
}

const char *quota_refuses_name(const struct quota *quota,
                               const struct rpc_request *request, uint32_t uid)
{
    const union proto_req *req = &request->body;
    bool is_to, is_from;

    switch (request->opcode) {
    case PROTO_OP_create:
    case PROTO_OP_mkdir:
    case PROTO_OP_mkdir_wide:
    case PROTO_OP_import: /* these begin alike */
        return refuses_inode(quota, req->mkdir.parent, uid, req->mkdir.gid);
    case PROTO_OP_make:
        return refuses_inode(quota, req->make.parent, uid, req->make.gid);
    case PROTO_OP_set_striped: /* only its home has an unstriped file listed */
    case PROTO_OP_use_columns:
        return !request->is_write_back && is_listed(quota, req->set_striped.ino)
                   ? FILE_TEXT
                   : NULL;
    case PROTO_OP_link:
        return is_listed(quota, req->link.parent) ? PROJECT_TEXT : NULL;
    case PROTO_OP_rename: /* within a project and out of it, it goes on */
        is_to = is_listed(quota, req->rename.parent);
        is_from = is_listed(quota, req->rename.from_parent);
        return is_to != is_from &&
                       (is_to || (req->rename.flags & PROTO_RENAME_EXCHANGE))
                   ? PROJECT_TEXT
                   : NULL;
    default:
        return NULL;
    }
}

/*
 * True if the request counts against the quota of bytes. Writes with a turn do
 * not: they belong to a fetch, and so to a user's read of an absent file.
 */
static bool takes_space(const struct rpc_request *request)
{
    if (request->opcode == PROTO_OP_obj_truncate)
        return request->body.obj_truncate.how == PROTO_ALLOCATE ||
               request->body.obj_truncate.how == PROTO_RESIZE;
    if (request->opcode == PROTO_OP_write)
        return request->body.write.turn == 0 && !request->is_write_back;
    return request->opcode == PROTO_OP_obj_allocate;
}

int quota_admit(const struct quota *quota, const struct rpc_request *request,
                uint32_t uid, char *text)
{
    bool is_undelete = request->opcode == PROTO_OP_undelete ||
                       request->opcode == PROTO_OP_undelete_dir;

    /* All these requests begin with the number of their file or directory. */
    if ((is_undelete || takes_space(request)) &&
        is_listed(quota, request->body.write.ino)) {
        snprintf(text, PROTO_TEXT_MAX, "%s",
                 is_undelete ? PROJECT_TEXT : FILE_TEXT);
        return -EDQUOT;
    }
    if (is_undelete &&
        is_over(quota, uid, PROTO_OVER_BYTES | PROTO_OVER_FILES)) {
        snprintf(text, PROTO_TEXT_MAX,
                 "user %u has reached a limit that `capstan quota` shows: "
                 "remove other files first",
                 uid);
        return -EDQUOT;
    }
    if (!takes_space(request) || !is_over(quota, uid, PROTO_OVER_BYTES))
        return 0;
    snprintf(text, PROTO_TEXT_MAX,
             "user %u has reached the limit of bytes that `capstan quota` "
             "shows: " REMEDY,
             uid);
    return -EDQUOT;
}
