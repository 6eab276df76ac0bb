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
    uint64_t digest;   /* of their sizes and times, as in a change token */
    uint64_t read_bytes;
    uint64_t read_age_ns; /* time since the last read of any column */
    uint64_t unsealed;    /* bit i is set if column i is not sealed */
    /* Only from cli_parts(). */
    uint64_t unbegun;  /* likewise, if it keeps no parts in this turn either */
    uint64_t leftover; /* those of them that have bytes */
    uint64_t resident;
    bool is_keeping;
    uint64_t sizes[LAYOUT_WIDTH_MAX]; /* of the objects */
};

/** Send OBJ_STATE with the inode's turn to the columns of a mask.
 *  @param columns_out  may be NULL. */
int cli_mark(struct capstan_session *session, const struct inode *inode,
             enum proto_mark mark, uint64_t mask,
             struct cli_columns *columns_out);
#define CLI_ALL_COLUMNS UINT64_MAX

/** The same for OBJ_PARTS. PROTO_PARTS_TRIM takes the sizes from `columns`. */
int cli_parts(struct capstan_session *session, const struct inode *inode,
              enum proto_parts what, uint64_t mask,
              struct cli_columns *columns);

/** Count all columns' parts, once the pieces that have been read are kept. */
int cli_parts_settle(struct capstan_session *session, const struct inode *inode,
                     struct cli_columns *columns_out);

/** Count the parts of the columns of a mask, and let those keep some that do not. */
int cli_parts_begin(struct capstan_session *session, const struct inode *inode,
                    uint64_t mask, struct cli_columns *columns_out);

/** Ask the home for the turn of parts. @param releases  as in PARTS_BEGIN. */
int cli_parts_turn(struct capstan_session *session, bool releases,
                   struct inode *inode);

/* A file's state as its home and its columns report it. */
struct cli_look {
    struct inode inode;
    struct origin origin;
    struct capstan_tier_stat stat;
    struct cli_columns columns;
    bool is_own;
    bool has_parts;
};

/** Ask a file's home for all but `columns`. */
int cli_look_at_home(struct capstan_session *session, uint64_t ino,
                     struct cli_look *look);

/** Check the copies of a file that may have bytes which its repository lacks. */
int cli_verify_original(struct capstan_session *session,
                        const struct cli_look *look);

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
