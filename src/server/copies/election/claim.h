/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Claims the next term in the registry, once election.c has decided to, and turns
 * the winner's record into that of a primary.
 *
 * Threads  the target's reactor.
 * Failure  after a claim that has failed, the election reads the view again.
 */
#ifndef CAPSTAN_SERVER_COPIES_ELECTION_CLAIM_H
#define CAPSTAN_SERVER_COPIES_ELECTION_CLAIM_H

#include "server/copies/election/election.h"
#include "server/server.h"

static inline unsigned self_of(const struct election *election)
{
    return election->target->config.copy;
}

/* True if the registry was emptied, or restored from a backup. */
static inline bool is_forgotten(const struct election *election)
{
    return view_age(&election->store) < record_view_age(election->record);
}

/* True if this copy has everything, by both the view and its own record. */
static inline bool is_ready(const struct election *election)
{
    return election_is_listed(election) && !is_forgotten(election) &&
           record_is_sound(election->record);
}

/* True if this copy served last, by both its record and this view. */
static inline bool served_last(const struct election *election,
                               const struct view *view)
{
    const struct copy_state *state = &election->record->state;

    return state->leads && view->leader == self_of(election) &&
           state->view.leader == self_of(election);
}

/**
 * Claim the next term in the registry.
 * @param epoch   0: begin a new one, since unsynced data may be lost.
 * @param synced  ids of the others that are in sync, by number; NULL: none.
 */
void election_claim(struct election *election, uint64_t epoch,
                    const uint64_t *synced);

/** Answer the order to serve, if there is one. */
void election_end_order(struct election *election, int rc, const char *text);

#endif
