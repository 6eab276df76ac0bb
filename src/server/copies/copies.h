/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The copies of a target, seen by the one that serves it: the primary.
 *
 * Results are copied, not operations. Every change of an object goes to the
 * other copies before its operation ends (data/forward.h); so does every committed
 * batch of names, before any result of it leaves (names/log.h). Clients know
 * the primary only.
 *
 * A copy joins when it answers: it is filled with what it may lack (fills/fill.h),
 * while the target serves, and then is listed in the view (record/view.h) as in sync.
 * A copy that is silent for COPY_LEASE_NS, or that fails, leaves: what changes
 * from then on is noted in the record's lanes, and the view lists it no more.
 *
 * A listed copy may begin to serve by itself (election/election.h). So nothing is
 * answered to anybody (copies_may_answer()) unless all listed copies have
 * everything, and have answered a beacon that was sent COPY_LEASE_NS ago at
 * most. While the registry is away, all goes on until a listed copy fails.
 *
 * Each time that a copy begins to serve the target a new term begins. Copies
 * refuse messages of an older term; a primary that is refused so, or hears of a
 * later term, stops serving. So does one that a copy proves stale (record/marks.h).
 *
 * Units    nanoseconds, bytes.
 * Threads  the target's reactor.
 * Failure  a failed copy never fails an operation.
 */
#ifndef CAPSTAN_SERVER_COPIES_COPIES_H
#define CAPSTAN_SERVER_COPIES_COPIES_H

#include "proto/counters.h"
#include "server/copies/election/handover.h"
#include "server/copies/peer.h"

#define COPY_STOPS "its server stops" /* the text of a copy's last answer */
#define COPY_LEASE_NS (2 * NS_PER_SEC)
#define COPY_BEACON_NS (500 * NS_PER_MS)
#define COPY_SETTLE_NS                                                         \
    (5 * NS_PER_SEC) /* for a copy that lacks little to join */
#define COPY_CALL_NS (30 * NS_PER_SEC) /* a device may take long for a sync */
#define COPY_BYTES_MAX (1u << 20)      /* in one write to a copy */

struct srv_target;

struct copies {
    struct srv_target *target;
    struct record *record;
    struct names_log *log;
    struct peer peers[COPIES_MAX]; /* by number: see is_peer() */
    unsigned self;
    struct view_store store;
    uint64_t look_ns; /* when to look at the view, or to change it, again */
    unsigned nfailed_looks; /* in a row */
    /* The server's count of etcd's outages when the last look began, and when
     * the last successful one did. */
    unsigned asked_outages, confirmed_outages;
    uint64_t warn_ns;
    uint64_t last_view_ns; /* is_ending: the last marks are being written to the
                              view, until then at most; 0: they are not */
    bool has_last_view;    /* that has begun */
    bool is_deposed; /* another copy serves the target: end this one */
    bool has_failed; /* the device of this one */
    bool awaits_stop; /* a copy's server stops, and perhaps this one too */
    bool is_ending;  /* so do other servers, perhaps: the view stays */
    uint64_t answered_ns; /* when answers were last allowed to leave */
    uint64_t stalled_ns;  /* and when they were not */
    uint64_t settled_ns;  /* copies are given until then to get in sync */
    uint64_t nrestored;   /* objects that a copy had lost */
    uint64_t lost_ino;    /* the last object that was found lost here */
    struct handover handover;
    const struct cluster *map; /* that the peers are to follow; NULL: they do */
};

/** Is there another copy with this number? */
static inline bool is_peer(const struct copies *copies, unsigned number)
{
    return number < COPIES_MAX && number != copies->self &&
           copies->peers[number].self != NULL;
}

/** Number `nth` of the other copies; NULL: there are no more. */
static inline struct peer *copies_nth_peer(struct copies *copies, unsigned nth)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i) && nth-- == 0)
            return &copies->peers[i];
    return NULL;
}

/** @param record borrowed. @return 0 or -ENOMEM. */
int copies_create(struct srv_target *target, struct record *record,
                  struct copies **copies_out);
void copies_destroy(struct copies **copies_p);

/** The map has other copies now: some leave, and others come, while the target
 *  is served. @param next  outlives the copies. */
void copies_follow(struct copies *copies, const struct cluster *next);
/** The next step of that. @return things done. */
int copies_poll_map(struct copies *copies);

/** Let go of all calls and operations: before objects and calls are closed. */
void copies_stop(struct copies *copies);

/** Ask copies, send them names, fill them. @return things done. */
int copies_poll(struct copies *copies, uint64_t now);
uint64_t copies_next_timer(const struct copies *copies);

/** The device here failed an operation. If it is broken, and another copy is in
 * sync, that one takes over, and nobody is told. */
void copies_note_failure(struct copies *copies, int rc);

/** Has the device here failed? */
bool copies_lack_device(const struct copies *copies);

/** An object is lost here: a copy that has it is to take over.
 *  @param holders  a bit for each of them, by number. */
void copies_note_lost(struct copies *copies, uint64_t ino, unsigned holders);

/** Is a copy in sync to take over, for one of these reasons? */
bool copies_must_yield(const struct copies *copies);

/** Stop serving if another copy is to, and can (election/step_down.c). */
void copies_poll_yield(struct copies *copies, uint64_t now);

/** Has a copy answered just after the start of this one, and is about to join?
 */
bool copies_are_coming(const struct copies *copies);

/** Is a copy likely to be in sync in a moment, and not yet? One that has lost an
 *  object is awaited for as long as it answers: it may have lost more. */
bool copies_are_settling(const struct copies *copies);

/** May anybody be told anything now? */
bool copies_may_answer(const struct copies *copies);

/** Is it sure that no other copy serves? Also true while this one must yield. */
bool copies_hold_leases(const struct copies *copies);

/** Does every listed copy get all changes? Else what ends may be here alone,
 * should another one begin to serve. */
bool copies_are_together(const struct copies *copies);

/** The view, but with those alone that are in sync now. */
struct view copies_in_sync(const struct copies *copies);

/** Is a copy that had everything still to come, after this one has started? */
bool copies_are_expected(const struct copies *copies);

/** Stop serving: another copy does. */
void copies_depose(struct copies *copies, const char *why);

/** How each copy is, by number: enum proto_copy_standing. */
void copies_standings(const struct copies *copies, uint8_t at[COPIES_MAX]);

/** True if the registry has the view, as read after its last known outage. */
bool copies_view_is_confirmed(const struct copies *copies);

/** Why no other copy could take over: the registry keeps failing, answers wait
 *  for it, or it may lack the view; else "". */
const char *copies_lack(const struct copies *copies);

/** Tell how the copies are. */
void copies_count(const struct copies *copies, struct counters *counters);

/** Keep the view in the registry up to date (election/view_update.c).
 *  @return things done. */
int copies_poll_view(struct copies *copies, uint64_t now);

/** The server is to stop: the view gets the last marks, and then stays. */
void copies_end(struct copies *copies);
bool copies_have_ended(const struct copies *copies);

/** Does the view list a copy that the map does not have? It may begin to serve,
 *  and is sent no beacons. */
bool copies_list_stranger(const struct copies *copies);

#endif
