/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Two-phase: who wants what of whom, without an array of ranks anywhere.
 *
 * A rank sends each aggregator its node and its compressed runs; aggregators do
 * not know from how many ranks they will hear. Termination is the nonblocking
 * consensus of Hoefler, Siebert and Lumsdaine, "Scalable communication
 * protocols for dynamic sparse data exchange" (PPoPP 2010): synchronous sends,
 * a nonblocking barrier entered when one's own have all been received, the end
 * when it is over.
 *
 * Units    bytes. Runs of others have no memory address.
 * Threads  as coll.h.
 * Failure  no memory for a request: its sender is kept with is_lost, to be
 *          told; no memory for one's own: nothing is asked. Only without memory
 *          to remember the sender, past the first COLL_REQUESTS_MIN, is the job
 *          aborted.
 */
#ifndef CAPSTAN_ADIO_COLL_EXCHANGE_H
#define CAPSTAN_ADIO_COLL_EXCHANGE_H

#include "adio/coll/core/op.h"
#include "adio/coll/core/route.h"

#define COLL_REQUESTS_MIN 16 /* places made before anything is sent */

#define COLL_SPARED (-2) /* WRITE: somebody else sends these bytes */

/* The round lo .. hi - 1 of an aggregator; below `valid` bytes exist. */
struct coll_round {
    int64_t code;
    uint64_t lo;
    uint64_t hi;
    uint64_t valid;
    uint64_t number;
    struct coll_route route; /* of the data; it begins at the aggregator */
    int32_t spare;
};

#define COLL_ROUND_BYTES ((int)sizeof(struct coll_round))

/* What a rank wants of this aggregator; from the end of the exchange on, where
 * the aggregator stands with it. */
struct coll_peer_request {
    int rank;
    struct coll_wire_run *wire; /* while it is received, or answered */
    int count;
    MPI_Request request; /* its arrival, later the last round's */
    struct coll_list list;
    uint64_t node;     /* of the rank */
    uint64_t hash;     /* of the list, while it is assigned */
    bool is_lost;      /* no memory for the list: the rank must be told */
    size_t first;      /* runs before it end before every round to come */
    uint64_t left;     /* bytes of rounds not yet begun */
};

struct coll_peer_requests {
    struct coll_peer_request *all;
    size_t n;
    size_t room;
};

struct coll_exchange {
    struct coll_parts parts; /* this rank's own, by aggregator */
    struct coll_wire_run *wire;
    MPI_Request *sends;
    size_t nsends;
    bool is_sent;
    bool has_met; /* the barrier is over */
    struct coll_peer_requests requests;
};

/** Made before CLASSIFY. @return 0 or -ENOMEM. */
int coll_exchange_create(struct coll_exchange **exchange_out);
void coll_exchange_free(struct coll_exchange **exchange_p);

/** Does this rank ask for what it asked for the last time, and has it memory to
 *  do so? */
bool coll_exchange_is_same(struct coll_op *op);

/** The operation is over: keep what its aggregators were asked for, if that can
 *  be used again. */
void coll_exchange_keep(struct coll_op *op);
void coll_exchange_forget(struct coll_context *context);

/** Start to receive a message of so many runs. @return their memory, owned; NULL:
 *  there is none, and the message is dropped. */
struct coll_wire_run *coll_exchange_accept(struct coll_op *op, MPI_Message *message,
                                           int count, MPI_Request *request_out);

/** True if no client's message is under way. */
bool coll_peer_requests_are_idle(struct coll_peer_requests *requests);

/** Forget all but the parts, to exchange again. */
void coll_exchange_reset(struct coll_exchange *exchange);

/** Split op->mine by realm (at the second try the parts are there) and send
 *  it. */
void coll_exchange_start(struct coll_op *op);

/** Move on. @return true when every request of every rank has arrived. */
bool coll_exchange_step(struct coll_op *op);

#endif
