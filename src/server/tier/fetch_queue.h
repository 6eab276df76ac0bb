/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The queue of absent files to fetch from their repositories, and the movers
 * (fetching clients) that serve it. It lives in memory only: readers and movers
 * repeat their requests, which rebuilds it after a restart. Correctness rests
 * on the turn in the inode, not on this queue.
 *
 * A file is queued once for all readers. Files for which a reader waits go
 * before prefetches. A mover claims a file under a lease. A failure is kept for
 * some seconds, for the readers that were waiting then.
 *
 * Units    bytes, nanoseconds of the monotonic clock.
 * Threads  the target's reactor.
 * Failure  the queue and the list of movers are bounded; said at each call.
 */
#ifndef CAPSTAN_SERVER_TIER_FETCH_QUEUE_H
#define CAPSTAN_SERVER_TIER_FETCH_QUEUE_H

#include "base/clock.h"
#include "rpc/rpc.h"

#include <uthash.h>

struct fetch_queue;

enum fetch_state { FETCH_AWAITED, FETCH_AHEAD, FETCH_CLAIMED, FETCH_FAILED };

struct fetch {
    uint64_t ino;
    uint64_t size;
    uint64_t repository; /* origin_repository() */
    uint32_t uid;
    enum fetch_state state;
    bool is_whole_wanted; /* else only by readers that would take pieces */
    bool is_touched;      /* a reader pulls pieces of it */
    bool is_joined;       /* CLAIMED: in the turn of its parts */
    uint64_t queued_ns;
    uint64_t awaited_until_ns; /* a reader is taken to wait until then */
    uint64_t until_ns;  /* end of the lease (CLAIMED) or entry (FAILED) */
    uint64_t client;    /* CLAIMED: the mover's client id */
    uint64_t id;        /* CLAIMED: its number for this claim */
    uint32_t turn;      /* CLAIMED: the inode's turn; 0 until it is issued */
    uint64_t failed_ns; /* time of the last failure */
    char *failure;      /* its text, or NULL */
    struct fetch *prev, *next; /* in the list of its state */
    UT_hash_handle hh;
};

/* A mover's identity, and the files that it accepts. */
struct mover_filter {
    uint64_t client;
    uint32_t uid;
    uint64_t repository;  /* 0: any */
    uint64_t ahead_bytes; /* size of the largest prefetch that it accepts */
};

/**
 * Create an empty queue.
 * @param holds_max  requests that fetch_queue_hold() keeps.
 * @return 0 or -ENOMEM.
 */
int fetch_queue_create(const struct clock *clock, unsigned holds_max,
                       struct fetch_queue **queue_out);
/** Free *queue_p, if not NULL, and clear it. Held requests get no answer. */
void fetch_queue_destroy(struct fetch_queue **queue_p);

/** End leases and holds that are over. @return things done. */
int fetch_queue_poll(struct fetch_queue *queue, uint64_t now);
uint64_t fetch_queue_next_timer(const struct fetch_queue *queue);

struct fetch *fetch_queue_find(const struct fetch_queue *queue, uint64_t ino);

/** True if a mover fetches a small file by itself. That is over in a moment, so
 *  readers wait for it, and ask for no pieces. */
bool fetch_queue_is_coming(const struct fetch_queue *queue, uint64_t ino);

/** Queue a file unless it is queued. After a recent failure, only a waiting
 *  reader queues it again. @return NULL: the queue is full. */
struct fetch *fetch_queue_add(struct fetch_queue *queue,
                              const struct inode *inode,
                              const struct origin *origin, bool waits);

/** Note that a reader pulls pieces of a file: its prefetch comes last. */
void fetch_queue_touch(struct fetch_queue *queue, struct fetch *fetch);

/** True if a live mover serves this file's owner and repository. */
bool fetch_queue_has_mover(const struct fetch_queue *queue,
                           const struct fetch *fetch);

/**
 * True once movers have had time to register: one lease after a start or a
 * takeover. Readers may find the target before movers do.
 */
bool fetch_queue_knows_movers(const struct fetch_queue *queue);

bool fetch_is_awaited(const struct fetch_queue *queue,
                      const struct fetch *fetch);

/** Answer a FETCH_WAIT when there is work, or after hold_ns. */
void fetch_queue_hold(struct fetch_queue *queue,
                      const struct mover_filter *filter,
                      struct rpc_request *request, uint64_t hold_ns);

/** Lease the most urgent file, or find that of an earlier try with this id.
 *  @return NULL: there is none. */
struct fetch *fetch_queue_claim(struct fetch_queue *queue,
                                const struct mover_filter *filter, uint64_t id);

/* Renew, requeue, fail or remove a claimed file. Each allows a NULL fetch. */
void fetch_queue_renew(struct fetch_queue *queue, struct fetch *fetch,
                       uint32_t turn);
void fetch_queue_put_back(struct fetch_queue *queue, struct fetch *fetch);
void fetch_queue_fail(struct fetch_queue *queue, struct fetch *fetch,
                      const char *text);
void fetch_queue_remove(struct fetch_queue *queue, struct fetch *fetch);

/* Count for the summary: what movers have brought, and a failure. */
void fetch_queue_count(struct fetch_queue *queue, unsigned files,
                       uint64_t bytes);
void fetch_queue_count_failure(struct fetch_queue *queue, uint32_t uid,
                               const char *text);

/**
 * Record a request that lacks space. Movers learn of it from the counters, and
 * may release files; meanwhile its client repeats it.
 * @return -ERR_BUSY; -EINPROGRESS while room is promised; -ENOSPC without a mover,
 *         or after seconds without a release or promise.
 */
int fetch_queue_ask_room(struct fetch_queue *queue, uint64_t bytes);

/** The size of the smallest request that waits for space; 0 if none does. */
uint64_t fetch_queue_room_asked(const struct fetch_queue *queue);

/** True if a request has lacked space within so long a time. */
bool fetch_queue_lacked_room(const struct fetch_queue *queue, uint64_t ns);

/** Restart the deadline of requests that wait for space, after a release. */
void fetch_queue_room_made(struct fetch_queue *queue);

/** The same, for an export that will make files evictable. */
void fetch_queue_promise_room(struct fetch_queue *queue);

/**
 * Summarize the queue for TIER_SUMMARY. Only a file's owner and user 0 get its
 * texts, which point into the queue.
 */
void fetch_queue_summary(const struct fetch_queue *queue, uint32_t user,
                         struct proto_rep_tier_summary *rep_out);

#endif
