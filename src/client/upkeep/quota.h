/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the parts of quotas share: their records (quota_limits.c), counting
 * (quota_count.c) and enforcing (quota.c).
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  codes of the library, with the session's text.
 */
#ifndef CAPSTAN_CLIENT_QUOTA_H
#define CAPSTAN_CLIENT_QUOTA_H

#include "client/session/call.h"

#define QUOTA_KINDS 3

struct quota_table {
    struct capstan_quota *all; /* ascending by id */
    size_t count, room;
};

/* Inode numbers that targets are to refuse (server/upkeep/quota.h). */
struct quota_range {
    uint64_t first, last;
    bool is_for_all; /* every target needs it, not only its home */
};

struct quota_scan {
    struct quota_table tables[QUOTA_KINDS];
    struct quota_range *refused; /* ascending */
    size_t nrefused, room;
};

/** Read one record of a kind, or CAPSTAN_RECORD_ALL. The caller frees
 *  table_out->all, also after a failure. */
int quota_read(struct capstan_session *session, enum capstan_quota_kind kind,
               uint32_t index, struct quota_table *table_out);

/** Return the record that holds a quota's limits, or its usage. */
struct capstan_record quota_record(const struct capstan_quota *quota,
                                   bool is_usage);

/** Find a directory's parent; 0 for the root, and for other inodes. */
int quota_parent(struct capstan_session *session, uint64_t ino,
                 uint64_t *parent_out);

/** Count the usage of the quotas in `scan` and of all users, and list what full
 *  groups and projects refuse. The caller frees `refused` in any case. */
int quota_count(struct capstan_session *session, struct quota_scan *scan);

static inline bool quota_is_full(const struct capstan_quota *quota)
{
    return capstan_quota_is_reached(quota, CAPSTAN_QUOTA_BYTES) ||
           capstan_quota_is_reached(quota, CAPSTAN_QUOTA_FILES);
}

#endif
