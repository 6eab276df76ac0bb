/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Hands the target over to another copy, as for an upgrade. New requests are
 * refused for a moment ("busy"), running ones finish, and everything is written
 * on all copies. Then the other copy is told to serve, and this one stops.
 * Clients turn to the new primary and repeat what was refused.
 *
 * Threads  the target's reactor.
 * Failure  the reply says why, and this copy serves on, perhaps after a moment.
 */
#ifndef CAPSTAN_SERVER_COPIES_ELECTION_HANDOVER_H
#define CAPSTAN_SERVER_COPIES_ELECTION_HANDOVER_H

#include "rpc/rpc.h"

struct copies;
struct peer;

enum handover_stage {
    HANDOVER_NONE,
    HANDOVER_DRAIN,  /* running requests finish */
    HANDOVER_WRITE,  /* checksums and names are written, and on all copies */
    HANDOVER_TELL,   /* the other copy is told */
    HANDOVER_ANSWER, /* the answer goes out */
};

struct handover {
    enum handover_stage stage;
    struct peer *heir;
    struct rpc_request *request; /* NULL: the primary has decided by itself */
    struct rpc_call call;
    union proto_req req;
    uint64_t until_ns; /* deadline of the stage */
    bool has_failed;
};

/** Start a handover, for a COPY_LEAD that names another copy. */
void copies_hand_over(struct copies *copies, struct rpc_request *request);

/** The same for a peer in sync, while no handover runs. @param request  or NULL. */
void handover_begin(struct peer *heir, struct rpc_request *request);

/** Advance the handover to its next stage if it can. @return things done. */
int handover_poll(struct copies *copies, uint64_t now);

void handover_stop(struct copies *copies);

#endif
