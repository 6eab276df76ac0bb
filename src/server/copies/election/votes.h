/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A round of votes: a copy that may have to serve its target asks all other
 * copies for their state (COPY_ASK), and waits VOTE_NS at most.
 *
 * Threads  the target's reactor.
 * Failure  a copy that does not answer is one of the results.
 */
#ifndef CAPSTAN_SERVER_COPIES_ELECTION_VOTES_H
#define CAPSTAN_SERVER_COPIES_ELECTION_VOTES_H

#include "rpc/rpc.h"

#define VOTE_NS NS_PER_SEC

struct srv_target;

/* The answer of one other copy. */
struct vote {
    struct votes *votes;
    const struct cluster_target *self;
    struct rpc_call call;
    union proto_req req;
    bool is_asking;
    bool has_answered;              /* in this round */
    struct proto_rep_copy_ask said; /* its byte fields are gone */
    uint64_t confirmed;             /* the asker's mark, as it remembers it */
};

struct votes {
    struct srv_target *target;
    struct vote list[COPIES_MAX];
    unsigned count;
    bool has_begun; /* a round is open, and has not been counted */
    uint64_t begun_ns;
    bool has_news; /* its last answer has come */
};

/** Initialize `votes` with an entry for each other copy in the target's map. */
void votes_open(struct votes *votes, struct srv_target *target);
/** Cancel the pending calls. Zeroed votes are allowed. */
void votes_close(struct votes *votes);

/** Begin a round, unless one has begun lately. */
void votes_begin(struct votes *votes);

/** Discard the current round as out of date. */
void votes_forget(struct votes *votes);

/**
 * Begin a round as votes_begin() does, and check whether it is over.
 * @return true if all have answered or timed out; the next call begins a new
 *         round.
 */
bool votes_count(struct votes *votes);

/** True if a round has ended since the last call. */
bool votes_take_news(struct votes *votes);

/** Return the highest term that any copy has reported. */
uint64_t votes_latest_term(const struct votes *votes);

#endif
