/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A peer: another copy of the target, as the primary sees it (copies.h).
 *
 *     AWAY -answers-> JOINING -accepts-> FILLING -> FILLED -told-> SYNCED
 *
 * A peer that fails or is silent goes back to AWAY from any of these. One that
 * the map no longer has goes from there to GONE. peer.c has the table of the
 * states.
 *
 * Whether the view in etcd lists the peer is a second matter, because etcd
 * learns of each change later. A listed copy may begin to serve by itself, so
 * it is never filled: it is taken off the view first.
 *
 * Units    nanoseconds, bytes.
 * Threads  the target's reactor.
 * Failure  a peer whose call fails leaves; the operation goes on without it.
 */
#ifndef CAPSTAN_SERVER_COPIES_PEER_H
#define CAPSTAN_SERVER_COPIES_PEER_H

#include "rpc/rpc.h"
#include "server/copies/fills/fill_progress.h"
#include "server/copies/names/log.h"
#include "server/copies/record/record.h"

struct copies;
struct fill;

enum peer_state {
    PEER_AWAY,    /* it gets beacons only; the dirty map notes what it misses */
    PEER_JOINING, /* it has answered one, and is being told the term */
    PEER_FILLING, /* it gets all changes, and what it lacks */
    PEER_FILLED,  /* it lacks nothing, and is being told so */
    PEER_SYNCED,  /* it knows that, and the view lists it or is about to */
    PEER_GONE, /* from the map; it is forgotten once the view has dropped it */
};

/* What a peer said of its data in the last beacon before it joined. */
enum peer_past {
    PEER_HAD_GAPS,
    PEER_WAS_WHOLE,
    PEER_LOST_OBJECT, /* it was whole, but stopped serving for a lost object */
};

/* A beacon (COPY_BEACON or COPY_ASK) or COPY_TELL; one at a time. */
struct peer_control {
    struct rpc_call call;
    union proto_req req;
    uint8_t bytes[PROTO_COPIES_MAX]; /* the ids or marks that `req` points to */
    bool is_busy;
    uint64_t sent_ns; /* of the last call */
    uint64_t due_ns;  /* of the next beacon */
};

enum peer_names_state {
    PEER_NAMES_OFF,     /* the names log keeps nothing for the peer */
    PEER_NAMES_IDLE,    /* it does, and no part is under way */
    PEER_NAMES_SENDING, /* COPY_NAMES is under way */
    PEER_NAMES_REFUSED, /* as OFF, and the peer's names are known to end at `at`
                         */
};

/* The stream of names to a peer (peer_names.c). */
struct peer_names {
    enum peer_names_state state;
    struct names_position at;
    struct names_part part;
    size_t sent; /* bytes of the part that the peer has acknowledged */
    struct rpc_call call;
    struct proto_req_copy_names req;
};

/* Objects that a file system has lost (data/size_check.h). */
struct peer_losses {
    bool can_restore;  /* the peer has an object that is lost here */
    bool may_lack;     /* it is not known to have all of those */
    bool has_lost_own; /* it lost one itself, and is awaited until it joins
                          again */
};

/* The peer's connectivity, from its last beacon (server/unreached.h). */
struct peer_links {
    bool is_wanted; /* another target reaches it, but not the primary */
    uint16_t
        reached; /* a target that it reaches and the primary did not; or 0 */
    uint64_t reached_ns;     /* when it first said so */
    bool has_etcd, has_plea; /* as in COPY_BEACON */
};

struct peer {
    struct copies *copies;
    const struct cluster_target *self; /* its entry in the map */
    uint64_t id;                       /* of its record */
    enum peer_state state;
    bool is_listed; /* the view may list it, so it may begin to serve */
    enum peer_past past;

    uint64_t heard_ns; /* when the last beacon that it answered was sent */
    uint64_t
        expect_ns; /* after the primary's start it stays listed until then */
    uint64_t cause_hash,
        quiet_ns;        /* its last logged leave, not repeated until then */
    uint64_t full_ns;    /* its device was full: it does not join before then */
    uint64_t space_free; /* as it last said */

    struct peer_control control;
    struct peer_names names;
    struct peer_losses losses;
    struct peer_links links;
    struct rpc_call echo; /* a large message (election/give_way.h) */
    uint64_t echo_ns; /* when the next is due; UINT64_MAX: one is under way */

    struct fill *fill; /* NULL: no fill runs */
    struct fill_progress progress;
    uint64_t refill_ns; /* no further fill begins before then */
    /* The dirty lanes in which it has every change that has ended: they differ
     * at most by changes that were in flight when the primary began to serve.
     */
    struct dirty_map nearly;
};

/** Add a peer for a copy in the map. It gets beacons until it joins. */
void peer_init(struct copies *copies, const struct cluster_target *self);

/** Cancel its calls and its fill, before the target closes. */
void peer_stop(struct peer *peer);

/** Do the work of the peer's current state. @return things done. */
int peer_poll(struct peer *peer, uint64_t now);

/** True if changes are forwarded to the peer. */
bool peer_has_joined(const struct peer *peer);

/** True if the peer gets changes, but is not in sync yet. */
static inline bool peer_is_catching_up(const struct peer *peer)
{
    return peer->state == PEER_FILLING || peer->state == PEER_FILLED;
}

/**
 * Stop forwarding to a peer that failed or was silent. Does nothing unless it
 * has joined.
 */
void peer_leave(struct peer *peer, const char *why);

/** Remove a peer that the map no longer has; it does not join again. */
void peer_retire(struct peer *peer);

/*
 * Calls.
 */

/**
 * Start a call to the peer. The caller sets req, done and ctx, and cancels the
 * call when the peer leaves.
 */
void peer_call(struct peer *peer, struct rpc_call *call, uint16_t opcode);

/** Handle the result of peer_call(): on failure the peer leaves, and the
 *  primary may be deposed. @return true if rc is 0. */
bool peer_take(struct peer *peer, int rc, const char *text);

/** Issue a message's mark, and give the peer's confirmed one (PROTO_MARKS). */
void peer_stamp(struct peer *peer, uint64_t *mark_out, uint64_t *confirmed_out);

/** Record that the peer has answered a message with this mark. */
void peer_confirm(struct peer *peer, uint64_t mark);

/*
 * Objects.
 */

/** Return the floor (record/in_flight.h) to send to the peer; 0: none. */
uint64_t peer_floor(const struct peer *peer);

/** Return the lanes that the peer may lack. */
struct dirty_map *peer_missing(const struct peer *peer);

/** Mark a lane dirty, because the peer misses a change in it. */
void peer_miss(struct peer *peer, unsigned lane);

/** Schedule a fill of an object that the peer has lost. */
void peer_restore(struct peer *peer, uint64_t ino);

/** True if any lane of the peer's dirty map is set. */
bool peer_lacks_objects(const struct peer *peer);

/*
 * Names (peer_names.c).
 */

/**
 * Add the peer to the names log, which keeps every batch for it from now on.
 * After a refusal it resumes from the position that the peer reported.
 */
void peer_names_start(struct peer *peer);

/** Cancel the part under way; the log no longer waits for the peer. */
void peer_names_stop(struct peer *peer);

/** Send the next part. The peer may leave. @return things done. */
int peer_names_poll(struct peer *peer);

/** True if the peer is so far behind that its names need a full fill. */
bool peer_lacks_names(const struct peer *peer);

#endif
