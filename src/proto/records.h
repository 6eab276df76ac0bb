/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wire format and well-known numbers of the small records that servers store
 * for upkeep and quotas: RECORD_GET, RECORD_PUT and OVER_QUOTA.
 *
 * A record is a u64 number (table << 32 | index) and eight u64 values, whose
 * meaning is the clients' (capstan/upkeep.h). A user over quota is a u32 uid
 * and a u8 of PROTO_OVER_* bits; a list of them ascends by uid.
 *
 * Units    bytes.
 */
#ifndef CAPSTAN_PROTO_RECORDS_H
#define CAPSTAN_PROTO_RECORDS_H

#include "proto/proto.h"

#define PROTO_RECORD_SIZE 72u
#define PROTO_USER_TABLES 2u    /* from this table on, the index is a uid, */
#define PROTO_GROUP_TABLES 4u   /* but in these two a gid, */
#define PROTO_PROJECT_TABLES 6u /* and in these two a project's */
#define PROTO_TABLE_WITNESS 0x7769746eu /* servers' own: server/witness.h */
#define PROTO_RECORD_RESTORE ((uint64_t)0x72737472u << 32) /* names_restore */

#define PROTO_RECORD_DAMAGE ((uint64_t)0x646d6167u << 32) /* check/damage.h */
#define PROTO_RECORD_LOSS ((uint64_t)0x6c6f7373u << 32)   /* check/loss.h */
#define PROTO_RECORD_BOUND ((uint64_t)0x626e6473u << 32)  /* | a target's id */
#define PROTO_RECORD_REPAIR_RATE 10u /* of `capstan upkeep`: bytes a second */
/*
 * Records of `capstan upkeep` that metrics show; their first value is a time.
 */
#define PROTO_RECORD_PAUSED 2u
#define PROTO_RECORD_SCRUB_ENDED 8u
#define PROTO_RECORD_BACKUP 16u
#define PROTO_RECORD_BACKUP_TREES 17u
/* Its values are the counters from COUNTER_coded_files on. */
#define PROTO_RECORD_CODED ((uint64_t)0x636f6465u << 32)
#define PROTO_CODED_VALUES 4

#define PROTO_OVER_SIZE 5u
#define PROTO_OVER_MAX (PROTO_ENTRIES_MAX / PROTO_OVER_SIZE)
enum { PROTO_OVER_BYTES = 1, PROTO_OVER_FILES = 2 };

/* In a page of QUOTA_INODES: u64 ino; u32 uid, gid; u64 parent; u8 of these bits. */
#define PROTO_INODE_SIZE 25u
enum { PROTO_INODE_DIR = 1, PROTO_INODE_STRIPED = 2, PROTO_INODE_NAMELESS = 4 };

/* In a page of QUOTA_REFUSE: u64 first and last inode number, ascending. A page
 * that is not full is the last. */
#define PROTO_RANGE_SIZE 16u
#define PROTO_REFUSED_PAGES 1024u
#define PROTO_REFUSED_GROUP                                                    \
    (UINT64_MAX << 32) /* | a gid, instead of an inode */
#define PROTO_RECORD_REFUSED                                                   \
    ((uint64_t)0x72656675u << 32) /* | a page's number */

#endif
