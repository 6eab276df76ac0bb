/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Decides when a secondary becomes the primary. It reads the view in the
 * registry, and claims the next term there, which only one copy can get:
 *
 * - The copy that served last does so again after its restart.
 *
 * - A copy in sync does so when it has heard nothing from the one that serves
 * for ELECTION_SILENCE_NS. That one has ended by then: its answers count on a
 * beacon that was answered COPY_LEASE_NS ago at most (copies.h). Nothing is
 * lost.
 *
 * - If all copies in sync have lost power, the one that is furthest goes on. A
 * new epoch tells clients that unsynced data may be lost.
 *
 * - Each of them first compares its mark with the view's and with those that
 * the other copies remember (record/marks.h). A stale copy claims nothing.
 *
 * - If the registry has no view, or an older one than a copy knows, the copy
 * that served last puts its own there, once all others have answered. Any other
 * copy also needs the answers of those that may have served after it.
 *
 * - A target that nobody has served yet is served by its own entry in the
 * cluster file. So is one that has had no other copy until now.
 *
 * - An administrator, or the copy that serves, may tell it to (COPY_LEAD).
 *
 * Possible failure modes are: the registry does not answer (it is asked for
 * ever; the log says so), another copy is faster, a copy that may know better
 * does not answer (the same).
 *
 * Threads  the target's reactor.
 */
#ifndef CAPSTAN_SERVER_COPIES_ELECTION_ELECTION_H
#define CAPSTAN_SERVER_COPIES_ELECTION_ELECTION_H

#include "rpc/rpc.h"
#include "server/copies/election/votes.h"
#include "server/copies/record/record.h"

#define ELECTION_SILENCE_NS (3 * NS_PER_SEC)

struct srv_target;

struct election {
    struct srv_target *target;
    struct copy_record *record;
    struct view_store store;
    struct votes votes;
    uint64_t seen_ns;  /* when this copy last looked at the clock */
    uint64_t heard_ns; /* when it last answered a beacon, or started; 0: it need
                          not wait for a primary */
    uint64_t begun;    /* the latest term that another copy was seen to begin */
    enum proto_copy_wait wait; /* why this copy does not serve */
    unsigned awaited;          /* number of the copy that it waits for */
    uint64_t next_ns;          /* when to read the view again */
    uint64_t warn_ns;          /* when to log again why it waits */
    uint64_t tested_ns;        /* the registry counts as reached until then */
    struct rpc_request *order; /* COPY_LEAD, until it is answered */
    struct view before;        /* the view that the last claim replaces */
    bool has_all;              /* this copy was in sync at that claim */
    bool is_claiming;          /* beacons must not be answered meanwhile */
    bool is_won; /* a claim has taken effect: this copy is to serve */
};

/** Start the election of a secondary. @return as view_store_open(). */
int election_open(struct election *election, struct srv_target *target,
                  struct copy_record *record);
/** Update the list of copies to ask, after the target's map has changed. */
void election_follow(struct election *election);
/** Close the election. A zeroed one is allowed. */
void election_close(struct election *election);

/** True if a primary was heard so recently that it may still hold its lease. */
static inline bool election_is_heard(const struct election *election,
                                     uint64_t now)
{
    return election->heard_ns != 0 &&
           now < election->heard_ns + ELECTION_SILENCE_NS;
}

/** True if the view that was read last lists this copy. */
bool election_is_listed(const struct election *election);

/**
 * Return why this copy neither serves the target nor hears a primary.
 * @param awaited_out  set with PROTO_COPY_NEWER and PROTO_COPY_SILENT.
 */
enum proto_copy_wait election_wait(const struct election *election,
                                   unsigned *awaited_out);

int election_poll(struct election *election, uint64_t now);
uint64_t election_next_timer(const struct election *election);

/** Start a test of the registry (give_way.c). @return true if one has just passed. */
bool election_test_registry(struct election *election);

/** Assert what holds between any two steps (invariants.c). */
void election_assert_invariants(const struct election *election);

/** Record a beacon of the primary. @return true if it may be answered. */
bool election_hear(struct election *election, uint64_t now);

/** Accept an order to serve (COPY_LEAD); reply once this copy does or
 *  cannot. */
void election_take_order(struct election *election,
                         struct rpc_request *request);

#endif
