/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Internals of tiering (capstan/tier.h), shared by seal.c (an owner's calls on
 * a file), fetch.h (a mover's) and lists.c (queries to all targets).
 *
 * Threads  the session's owner.
 * Failure  as public; the text is set.
 */
#ifndef CAPSTAN_CLIENT_TIER_H
#define CAPSTAN_CLIENT_TIER_H

#include "client/tier/verify.h"

/** Return the state as programs see it: a coded file is sealed. */
enum capstan_state cli_state(const struct inode *inode);

/* The answers of all columns together. */
struct cli_columns {
    uint64_t size;     /* of the file */
    uint64_t mtime_ns; /* the latest of any column */
    uint64_t read_bytes;
    uint64_t read_age_ns; /* time since the last read of any column */
    uint64_t unsealed;    /* bit i is set if column i is not sealed */
};

/** Send OBJ_STATE with the inode's turn to the columns of a mask.
 *  @param columns_out  may be NULL. */
int cli_mark(struct capstan_session *session, const struct inode *inode,
             enum proto_mark mark, uint64_t mask,
             struct cli_columns *columns_out);
#define CLI_ALL_COLUMNS UINT64_MAX

/** As capstan_seal(), with this check of the copies. */
int cli_seal(struct capstan_session *session, uint64_t ino,
             enum cli_verify how);

/**
 * Decode an origin into its internal and its public form.
 * @return 0 or -ERR_PROTOCOL.
 */
int cli_origin_take(const struct proto_bytes *bytes, struct origin *origin_out,
                    struct capstan_origin *public_out);

/* The result of fsck's check of a sealed file, by cli_tier_check(). */
struct cli_verdict {
    bool is_wrong;
    enum capstan_problem_kind kind;
    uint32_t turn;
};

int cli_tier_check(struct capstan_session *session, uint64_t ino,
                   struct cli_verdict *verdict_out);
/** Repair a problem of the kinds UNSEALED and LEFTOVER. */
int cli_tier_repair(struct capstan_session *session, uint64_t ino);

/** Renew the fetches' leases that are due; a pump of struct cli_part. */
int cli_fetches_pump(struct capstan_session *session);
uint64_t cli_fetches_next_timer(const struct capstan_session *session);
/** Free the fetches without telling the servers,
 *  after the session's calls have ended. */
void cli_fetches_abandon(struct capstan_session *session);

static inline uint64_t cli_repository(const char *repository)
{
    return repository != NULL ? origin_repository(repository) : 0;
}

#endif
