/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The queue of absent files that are wanted, and the movers that serve it. In
 * memory only: readers and movers ask again and again, which fills it anew after
 * a restart. Correctness rests on the turn in the inode, not on anything here.
 *
 * A want is queued once for all readers. It is AWAITED while a reader asks, and
 * those go first. A mover's claim holds under a lease. A failure is kept for
 * some seconds, for the readers that were waiting then.
 *
 * Units    bytes, nanoseconds of the monotonic clock.
 * Threads  the target's reactor.
 * Failure  the queue and the list of movers are bounded; said at each call.
 */
#ifndef CAPSTAN_SERVER_TIERS_WANTS_H
#define CAPSTAN_SERVER_TIERS_WANTS_H

#include "base/clock.h"
#include "rpc/rpc.h"

#include <uthash.h>

struct wants;

enum want_state { WANT_AWAITED, WANT_AHEAD, WANT_CLAIMED, WANT_FAILED };

struct want {
    uint64_t ino;
    uint64_t size;
    uint64_t repository; /* origin_repository() */
    uint32_t uid;
    enum want_state state;
    uint64_t queued_ns;
    uint64_t awaited_until_ns;
    uint64_t until_ns;  /* CLAIMED: the lease; FAILED: it is forgotten */
    uint64_t client;    /* CLAIMED: the mover, and the number of its claim */
    uint64_t id;
    uint32_t turn;      /* CLAIMED; 0: not issued yet */
    uint64_t failed_ns; /* of the last failure */
    char *failure;      /* its text, or NULL */
    struct want *prev, *next; /* of the same state */
    UT_hash_handle hh;
};

/* A mover, and what it takes. */
struct taker {
    uint64_t client;
    uint32_t uid;
    uint64_t repository; /* 0: any */
    uint64_t ahead_bytes;
};

/** @param holds_max  requests that wants_hold() keeps. @return 0, -ENOMEM. */
int wants_create(const struct clock *clock, unsigned holds_max,
                 struct wants **wants_out);
/** Held requests get no answer. NULLs; allows NULL. */
void wants_destroy(struct wants **wants_p);

/** End leases and holds that are over. @return things done. */
int wants_poll(struct wants *wants, uint64_t now);
uint64_t wants_next_timer(const struct wants *wants);

struct want *wants_find(const struct wants *wants, uint64_t ino);

/** Queue a file if it is not. One that has failed lately is queued again only
 *  for a reader that waits. @return NULL: the queue is full. */
struct want *wants_add(struct wants *wants, const struct inode *inode,
                       const struct origin *origin, bool waits);

/** Has a mover been seen lately that would take it? */
bool wants_has_mover(const struct wants *wants, const struct want *want);

/** After a start or a takeover, a reader may find the target before a mover
 *  does. That has a lease's time to be heard. */
bool wants_know_all_movers(const struct wants *wants);

bool want_is_awaited(const struct wants *wants, const struct want *want);

/** Answer a FETCH_WAIT when there is work, or after hold_ns. */
void wants_hold(struct wants *wants, const struct taker *taker,
                struct rpc_request *request, uint64_t hold_ns);

/** Lease the most urgent file, or find that of an earlier try with this id.
 *  @return NULL: there is none. */
struct want *wants_claim(struct wants *wants, const struct taker *taker,
                         uint64_t id);

/* The ends of a claim; each allows NULL. */
void wants_renew(struct wants *wants, struct want *want, uint32_t turn);
void wants_put_back(struct wants *wants, struct want *want);
void wants_fail(struct wants *wants, struct want *want, const char *text);
void wants_remove(struct wants *wants, struct want *want, bool is_fetched);

/** There is no space for a request. Movers learn of it from the counters, and may
 *  release files; meanwhile its client repeats it.
 *  @return -ERR_BUSY; -ENOSPC without a mover, or after seconds in vain. */
int wants_ask_room(struct wants *wants, uint64_t bytes);

/** The least that a request has asked for just now; 0: none has. */
uint64_t wants_room_asked(const struct wants *wants);

/** A file was released: those who ask for room have their time anew. */
void wants_room_made(struct wants *wants);

/** Texts are told to their file's owner and to user 0; they point into wants. */
void wants_summary(const struct wants *wants, uint32_t user,
                   struct proto_rep_tier_summary *rep_out);

#endif
