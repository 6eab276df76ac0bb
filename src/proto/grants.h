/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What both sides of a grant agree on. doc/protocol.md has the rules.
 *
 * A *subject* is what a cached answer tells of at one target: an inode with its
 * extended attributes and its object, or the names of a directory. A grant has a
 * *key*, which stands for one directory, or for GRANT_GROUP inodes with adjacent
 * numbers. So whoever removes a tree waits for few recalls.
 *
 * Units    nanoseconds.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_PROTO_GRANTS_H
#define CAPSTAN_PROTO_GRANTS_H

#include "base/clock.h"
#include "proto/proto.h"

#define GRANT_LEASE_NS                                                         \
    NS_PER_SEC /* at the mount, from the start of its request */
#define GRANT_GROUP 64u
#define GRANT_KNOWN_END UINT64_MAX /* in GRANT_CONFIRM: the lease is given up */
#define GRANT_SCOPE_MAX 4u
#define GRANT_ENTRY_SIZE                                                       \
    10u /* in GRANT_CONFIRM: u64 grant_entry_key(), u16 ms */

/* Flags of the reply to GRANT_READ. */
enum {
    GRANT_HAS_SUBJECT = 1, /* that the request names */
    GRANT_HAS_FOUND = 2,   /* the inode that a lookup has found here */
    GRANT_HAS_LEASE = 4,
    GRANT_WANTS_CONFIRM =
        8,                  /* no lease is given until GRANT_CONFIRM has come */
    GRANT_HAS_ENTRIES = 16, /* a file's grant covers the entry that led to it */
};

/* The subject of an inode is its number. No number has these high bits. */
static inline uint64_t grant_names_of(uint64_t dir)
{
    return dir ^ UINT64_MAX << 48;
}

static inline bool grant_is_names(uint64_t subject)
{
    return subject >> 63 != 0;
}

static inline uint64_t grant_key(uint64_t subject)
{
    return grant_is_names(subject) ? subject
                                   : subject & ~(uint64_t)(GRANT_GROUP - 1);
}

/** Return the key of a lease on the entry of a directory or a symbolic link. */
uint64_t grant_entry_key(uint64_t parent, const char *text, size_t len,
                         uint64_t ino);

/* The subjects that a request names, and may change. Its sender has stopped
 * answering for them, so the sender's own grants are not recalled. */
struct grant_scope {
    struct grant_change {
        uint64_t subject;
        struct proto_bytes name; /* the only one that changes in a directory */
    } changes[GRANT_SCOPE_MAX];
    unsigned count;
    bool is_data; /* only the inode's object changes */
};

void grant_scope_of(unsigned opcode, const union proto_req *req,
                    struct grant_scope *scope_out);

/** Return the subject of a read. */
uint64_t grant_read_subject(const struct proto_req_grant_read *read);

/**
 * Put a request into GRANT_READ, without token and number. Its rights are not
 * checked then. @return false if its answer cannot be cached.
 */
bool grant_read_wrap(unsigned opcode, const union proto_req *req,
                     struct proto_req_grant_read *read_out);

/** Take the request out again. @return false if it is none of those. */
bool grant_read_unwrap(const struct proto_req_grant_read *read,
                       union proto_req *req_out);

#endif
