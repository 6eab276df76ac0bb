/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The primary's side of replication: keeps a target's other copies in sync.
 *
 * Results are copied, not operations. Every change of an object reaches the
 * other copies before its operation ends (data/), and every committed batch of
 * names before any result of it leaves (names/). Clients know only the primary.
 *
 * Each other copy is a peer (peer.h). A peer joins when it answers. It is
 * filled with what it may lack while the target serves (fills/), and then the
 * view in etcd lists it as in sync (record/view.h). A peer that fails, or is
 * silent for COPY_LEASE_NS, leaves: its dirty map notes the changes from then
 * on (record/record.h), and the view drops it.
 *
 * A listed copy may begin to serve by itself (election/). So the primary
 * answers nobody (copies_may_answer()) unless every listed copy has everything,
 * and has answered a beacon that was sent at most COPY_LEASE_NS ago. While etcd
 * is away, all goes on until a listed copy fails.
 *
 * A new term begins whenever a copy begins to serve. Copies refuse messages of
 * an older term. A primary stops serving when it is refused so, hears of a
 * later term, or is proved stale by a peer (record/marks.h).
 *
 * The other side, a copy that does not serve, is secondary.h.
 *
 * Units    nanoseconds, bytes.
 * Threads  the target's reactor.
 * Failure  a failed copy never fails an operation.
 */
#ifndef CAPSTAN_SERVER_COPIES_COPIES_H
#define CAPSTAN_SERVER_COPIES_COPIES_H

#include "proto/counters.h"
#include "server/copies/election/give_way.h"
#include "server/copies/election/handover.h"
#include "server/copies/peer.h"

#define COPY_STOPS "its server stops" /* the text of a copy's last answer */
#define COPY_LEASE_NS (2 * NS_PER_SEC)
#define COPY_BEACON_NS (500 * NS_PER_MS)
#define COPY_SETTLE_NS (5 * NS_PER_SEC) /* for a peer that lacks little */
#define COPY_CALL_NS (30 * NS_PER_SEC)  /* a device may take long for a sync */
#define COPY_BYTES_MAX (1u << 20)       /* in one write to a copy */

struct srv_target;

struct copies {
    struct srv_target *target;
    struct copy_record *record;
    struct names_log *log;
    struct peer peers[COPIES_MAX]; /* by number: see is_peer() */
    unsigned self;                 /* the primary's own number */
    struct view_store store;
    uint64_t look_ns;       /* when to read or change the view next */
    unsigned nfailed_looks; /* in a row */
    /* The server's count of etcd's outages when the last look began, and when
     * the last successful one did. */
    unsigned asked_outages, confirmed_outages;
    uint64_t warn_ns; /* no warning about etcd is logged before then */

    bool is_deposed;    /* the primary must stop serving */
    bool has_failed;    /* its device has */
    bool awaits_stop;   /* a peer's server stops: the view keeps the peer for a
                           moment, in case the whole cluster stops */
    bool is_ending;     /* this server stops: the view drops no peer any more */
    bool has_last_view; /* the write of the last marks has begun */
    uint64_t
        last_view_ns; /* the stop waits for that until then; 0: no longer */

    uint64_t answered_ns; /* the last turn in which answers could leave */
    uint64_t stalled_ns;  /* the last turn in which they could not */
    uint64_t settled_ns;  /* peers have until then to get in sync */
    uint64_t nrestored;   /* objects that a copy had lost */
    uint64_t nfaults;     /* a peer left, or failed to answer a comparison */
    uint64_t lost_ino;    /* the last object that was found lost here */
    struct handover handover;
    struct give_way give_way;
    const struct cluster *map; /* a new one that the peers have yet to follow */
};

/** True if the target has another copy with this number. */
static inline bool is_peer(const struct copies *copies, unsigned number)
{
    return number < COPIES_MAX && number != copies->self &&
           copies->peers[number].self != NULL;
}

/** Return the `nth` of the other copies, or NULL if there are fewer. */
static inline struct peer *copies_nth_peer(struct copies *copies, unsigned nth)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && nth-- == 0)
            return &copies->peers[i];
    return NULL;
}

/**
 * Create the primary's state. @param record  borrowed. @return 0 or -ENOMEM.
 */
int copies_create(struct srv_target *target, struct copy_record *record,
                  struct copies **copies_out);
void copies_destroy(struct copies **copies_p);

/**
 * Switch to a map with other copies, while the target is served.
 * @param next  must outlive `copies`.
 */
void copies_follow(struct copies *copies, const struct cluster *next);
/** Add and remove peers for the map of copies_follow(). @return things done. */
int copies_poll_map(struct copies *copies);

/** Cancel all calls and operations, before the store and rpc are closed. */
void copies_stop(struct copies *copies);

/** Poll the view and each peer once. @return things done. */
int copies_poll(struct copies *copies, uint64_t now);
uint64_t copies_next_timer(const struct copies *copies);

/**
 * Record a failed operation of the local device. After -EIO or -EROFS a copy in
 * sync, if there is one, takes over, and clients do not see the error.
 */
void copies_note_failure(struct copies *copies, int rc);

/** True if the local device has failed. */
bool copies_lack_device(const struct copies *copies);

/**
 * Record that an object is lost here, so that a copy which has it takes over.
 * @param holders  the copies that have it, a bit for each number.
 */
void copies_note_lost(struct copies *copies, uint64_t ino, unsigned holders);

/** True if a peer in sync must take over: failed device or lost object. */
bool copies_must_yield(const struct copies *copies);

/** Step down if a peer should take over, and can (election/step_down.c). */
void copies_poll_yield(struct copies *copies, uint64_t now);

/** Assert what holds between any two turns (election/invariants.c). */
void copies_assert_invariants(const struct copies *copies);

/** True if a peer is about to join, just after the primary has started. */
bool copies_are_coming(const struct copies *copies);

/**
 * True if a copy is not in sync yet, but probably will be in a moment. One that
 * has lost an object is awaited for as long as it answers: it may have lost
 * more.
 */
bool copies_are_settling(const struct copies *copies);

/** True if the primary may send replies now. */
bool copies_may_answer(const struct copies *copies);

/**
 * True if every listed copy is in sync and has answered within the lease, so
 * that no other can be serving. Also true while this one must yield.
 */
bool copies_hold_leases(const struct copies *copies);

/**
 * True if every listed copy gets all changes. Otherwise a finished change may
 * exist only here, should another copy begin to serve.
 */
bool copies_are_together(const struct copies *copies);

/** Return the view as it should be, with the peers that are in sync now. */
struct view copies_in_sync(const struct copies *copies);

/**
 * True if a listed peer is still expected to join after the primary's start.
 */
bool copies_are_expected(const struct copies *copies);

/** Stop serving the target, in favour of another copy; logs `why`. */
void copies_depose(struct copies *copies, const char *why);

/** Report each copy's state by number, as enum proto_copy_standing. */
void copies_standings(const struct copies *copies, uint8_t at[COPIES_MAX]);

/** True if the registry has the view, as read after its last known outage. */
bool copies_view_is_confirmed(const struct copies *copies);

/**
 * Return why no other copy could take over, or "": the registry keeps failing,
 * replies wait for it, or it may lack the view.
 */
const char *copies_lack(const struct copies *copies);

/** Set the counters of copies and fills. */
void copies_count(const struct copies *copies, struct counters *counters);

/** Keep the view in the registry up to date (election/view_update.c).
 *  @return things done. */
int copies_poll_view(struct copies *copies, uint64_t now);

/**
 * Prepare for the server's stop: write the last marks to the view, and change
 * it no more.
 */
void copies_end(struct copies *copies);
bool copies_have_ended(const struct copies *copies);

/**
 * True if the view lists a copy that the map does not have. Such a copy may
 * begin to serve, and gets no beacons.
 */
bool copies_list_stranger(const struct copies *copies);

#endif
