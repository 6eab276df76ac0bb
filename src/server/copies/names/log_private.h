/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The private state of the names log, and the calls that gate.c makes.
 *
 * Threads  the reactor, except what log_entry.h says.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_LOG_PRIVATE_H
#define CAPSTAN_SERVER_COPIES_NAMES_LOG_PRIVATE_H

#include "server/copies/names/log_entry.h"
#include "server/names/exec.h"

struct names_copy {
    bool is_joined;
    bool has_answered;  /* to a part, since it joined */
    bool is_filling;    /* some ranges are yet to be read */
    uint64_t join;      /* differs at each names_log_join() */
    uint64_t fill_end;  /* the batch that came with the last range; 0: none */
    uint64_t caught_at; /* the newest batch at the time it rejoined */
    bool counts;        /* results wait for it */
    uint64_t whole_at; /* the last batch whose results left without this copy */
    struct names_position at; /* of its store, as it acknowledged */
    uint64_t synced;          /* the last batch that is durable there */
    struct names_entry *next; /* the first that is in no part yet */
    uint64_t behind;          /* bytes that it has not acknowledged */
    uint64_t filling;         /* of these, bytes of its fill */

    struct names_part part;   /* under way, unless its bytes are NULL */
    struct names_position to; /* where that takes its store */
    size_t part_filling;      /* bytes of its fill in that part */

    uint8_t from[KV_KEY_MAX]; /* it has all keys up to this one */
    size_t from_len;
    int failure;
};

/* A step of a fill, in the executor. */
struct names_step {
    struct names_op op; /* first */
    struct names_log *log;
    struct names_exec *exec;
    bool is_under_way;
    uint64_t join; /* of the copy */
    uint8_t from[KV_KEY_MAX + 1];
    size_t from_len;
};

struct names_log {
    struct names_feed feed;
    bool is_open;
    struct names_position last;   /* the last batch from the feed */
    struct names_entries entries; /* that a copy needs, or may ask for */
    size_t kept;                  /* bytes of them */
    size_t keep_max;              /* bytes kept for copies that may rejoin */
    uint64_t forgotten;           /* the last batch that was freed */
    struct names_copy copies[NAMES_LOG_COPIES];
    uint64_t njoins;
    uint64_t nparts;
    uint64_t sync_wanted; /* copies are to sync up to this batch */
    struct names_step step;
    int logged_failure; /* the last error of a fill, which is not logged again */
};

/** Move newly committed batches from the feed into the log. */
void names_log_gather(struct names_log *log);

/**
 * Return the last batch whose results may be sent. With is_synced, for results
 * that need the batch to be durable at the copies.
 */
uint64_t names_log_passed(struct names_log *log, bool is_synced);

/** Request that batches up to this one become durable at the copies. */
void names_log_want_sync(struct names_log *log, uint64_t number);

/** Let the copies start a sync now, because an operation will want one. */
void names_log_expect_sync(struct names_log *log);

/** Submit the next step of a fill, if a copy can take it. */
void names_log_fill(struct names_log *log, struct names_exec *exec);

#endif
