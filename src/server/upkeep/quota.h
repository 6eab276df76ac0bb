/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Enforces quotas, by the lists of the last scan (capstan/upkeep.h). A target
 * stores them in its names, and keeps them in memory for the checks.
 *
 * One list has the users at a limit; it applies to the request's user, because
 * columns do not know a file's owner. The other has ranges of inode numbers:
 * files that get no more room, directories that take no new names, and groups
 * that get no new files (proto/records.h).
 *
 * Threads  the target's reactor.
 * Failure  a list that could not be stored is not used.
 */
#ifndef CAPSTAN_SERVER_QUOTA_H
#define CAPSTAN_SERVER_QUOTA_H

#include "meta/kv.h"
#include "proto/records.h"
#include "rpc/rpc.h"

#define QUOTA_CUTS 64u

struct quota {
    size_t len;
    uint8_t users[PROTO_ENTRIES_MAX]; /* as they travel */
    uint8_t *ranges;                  /* the same; the target frees them */
    size_t ranges_len, ranges_room;
    struct quota_cut { /* a ring of the last truncations: quota_room.h */
        uint64_t ino, until_ns;
        uint64_t from, to; /* these bytes of the object had storage */
    } cuts[QUOTA_CUTS];
    unsigned ncuts;
};

/** Replace a page of the ranges. One that does not follow a full page is left
 *  from a longer list, and is ignored. @return 0 or -ENOMEM. */
int quota_set_page(struct quota *quota, uint32_t page, const void *ranges,
                   size_t len);

/** The same for the records from PROTO_RECORD_REFUSED on; ctx is the quota. */
kv_each_fn quota_load_page;

/** True if a group is at one of its limits. */
bool quota_refuses_group(const struct quota *quota, uint32_t gid);

/** Tell why a request may not make a new name, or stripe a file.
 *  @return a constant, or NULL. */
const char *quota_refuses_name(const struct quota *quota,
                               const struct rpc_request *request, uint32_t uid);

/**
 * Refuse a request that may change a file's space if its user or file is over
 * quota; quota_room_check() has the last word. New names are checked later,
 * because an existing file may still be opened.
 * @param text  PROTO_TEXT_MAX bytes.
 * @return 0 or -EDQUOT.
 */
int quota_admit(const struct quota *quota, const struct rpc_request *request,
                uint32_t uid, char *text);

#endif
