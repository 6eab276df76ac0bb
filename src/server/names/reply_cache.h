/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Answers that survive a restart: a request that takes effect once keeps its
 * reply in the transaction of its effect, so that a retry that comes to a new
 * process is answered and not repeated.
 *
 * Only successes are kept: a failed request has done nothing, and its retry
 * may be decided anew.
 *
 * Threads  the names thread, inside the open transaction.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_SERVER_REPLY_CACHE_H
#define CAPSTAN_SERVER_REPLY_CACHE_H

#include "meta/names.h"
#include "proto/proto.h"

#include <stdint.h>

struct reply_cache;

int reply_cache_create(struct reply_cache **cache_out);
void reply_cache_destroy(struct reply_cache **cache_p);

/** A client needs no answer below `floor`, and may never come again: a later
 *  reply_keep() drops them. For the reactor. */
void reply_cache_depart(struct reply_cache *cache, uint64_t client,
                        uint64_t floor);

/* Who asks, and what. */
struct reply_key {
    uint64_t client;
    uint64_t number;
    uint64_t floor;
    unsigned opcode;
};

/**
 * Look for the answer of an earlier try.
 *
 * @return 0 (*rep_out is that answer), -ENOENT (it is new) or -EIO.
 */
int reply_recall(struct names *names, const struct reply_key *key,
                union proto_rep *rep_out);

/**
 * Keep an answer, and now and then drop those that the client needs no more.
 *
 * @return 0, or what the store said: the transaction must not commit.
 */
int reply_keep(struct reply_cache *cache, struct names *names,
              const struct reply_key *key, const union proto_rep *rep);

#endif
