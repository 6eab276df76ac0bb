/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The mover's steps of a fetch, which refills an absent file from its
 * repository. fetch.c takes them for one file, batch/fetching.c for many.
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  as public; the text is set.
 */
#ifndef CAPSTAN_CLIENT_FETCH_H
#define CAPSTAN_CLIENT_FETCH_H

#include "client/tier/tier.h"

#define CLI_OTHER_BYTES                                                        \
    "the repository's file has another size or checksum than the sealed one"

struct capstan_fetch {
    struct capstan_session *session;
    struct capstan_fetch *prev, *next; /* in the session's list */
    struct capstan_file *file;
    struct inode inode;
    struct capstan_fetch_info info;
    uint64_t repository;
    uint64_t written;
    bool has_bytes;    /* a write was tried, so columns may hold bytes */
    bool joins;        /* it claims by FETCH_JOIN */
    bool is_shared;    /* it has the turn of parts */
    bool is_read;      /* readers have brought all its bytes */
    uint64_t resident; /* is_shared: at its beginning */
    uint32_t crc;
    uint64_t renew_ns; /* time of the lease's next renewal */
    bool is_leased;
    struct cli_call renewal;
};

/** Create a fetch that has no file yet. @return NULL: no memory. */
struct capstan_fetch *cli_fetch_create(struct capstan_session *session,
                                       uint64_t repository);

/** Free a fetch without telling the home; a remaining lease expires there. */
void cli_fetch_destroy(struct capstan_fetch *fetch);

/** Build the FETCH_CLAIM call, whose reply gives the fetch its file. */
struct cli_call cli_fetch_claim_call(struct capstan_fetch *fetch,
                                     uint16_t target, uint64_t ahead_bytes);

/** Open the claimed file, and renew the lease from now on. */
int cli_fetch_open(struct capstan_fetch *fetch);

/** Open a file in the turn of its parts, for a fetch that needs no claim. */
int cli_fetch_open_shared(struct capstan_fetch *fetch);

/** Stop renewing the lease. @return the FETCH_STEP that ends it. */
struct cli_call cli_fetch_last_call(struct capstan_fetch *fetch,
                                    enum proto_fetch what, const char *text);

/** Check the fetched bytes against size and checksum. @return 0 or -EIO. */
int cli_fetch_check(const struct capstan_fetch *fetch);

/**
 * Fail a fetch: readers get the session's error text, which is preserved. If a
 * column has lost power, the file is queued again instead.
 * @return rc.
 */
int cli_fetch_fail(struct capstan_fetch *fetch, int rc);

#endif
