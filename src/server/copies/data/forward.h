/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Forwarding store: an object store over the device's engine that replicates
 * each change to the target's other copies, and completes it when all joined
 * copies have it. The checksums lie above it, so their files are copied like
 * the bytes.
 *
 * Objects hash into lanes (record/record.h), which act as locks here. Within a
 * lane, changes run together, as the checked store above keeps conflicting ones
 * apart; a sync, a cut, a removal or a step of a fill waits for what came
 * before it and holds up what comes after. So copies need not order anything.
 *
 * A change that fails here may be on the other copies, or in part here alone.
 * Either way its object is filled again from here.
 *
 * An object that is empty here may have been lost: STAT asks the other copies,
 * and fails with -ERR_BUSY if one has bytes of it, until that one has taken
 * over (size_check.h).
 *
 * Threads  the target's reactor.
 * Failure  as obj.h; a copy that fails leaves, and the change ends without it.
 */
#ifndef CAPSTAN_SERVER_COPIES_DATA_FORWARD_H
#define CAPSTAN_SERVER_COPIES_DATA_FORWARD_H

#include "server/copies/copies.h"
#include "store/obj.h"
#include "store/sums/sums.h"

/* How a holder shares its lane with others. */
enum lane_use {
    LANE_CHANGE, /* with other changes */
    LANE_LOOK,   /* with other readers */
    LANE_ALONE,
    LANE_REPAIR, /* alone; copies lack nothing if it does not end */
};

/* A request to hold a lane. The caller keeps it until lane_leave(). */
struct lane_hold {
    unsigned lane;
    enum lane_use use;
    void (*begin)(struct lane_hold *hold); /* may run within lane_enter() */
    struct lane_hold *next;
};

/**
 * Create a forwarding store over the engine.
 * @param below  owned by the store on success.
 * @return 0 or -ENOMEM.
 */
int forward_create(struct obj_store *below, struct srv_target *target,
                   struct obj_store **store_out);

/** Return the callbacks by which the checksum layer reads the other copies. */
struct sums_others forward_others(struct obj_store *store);

/** Start forwarding changes to these copies. With NULL, stop. */
void forward_attach(struct obj_store *store, struct copies *copies);

void lane_enter(struct obj_store *store, struct lane_hold *hold);
void lane_leave(struct obj_store *store, struct lane_hold *hold);
/** Withdraw a hold that still waits for its lane. */
void lane_cancel(struct obj_store *store, struct lane_hold *hold);

/* How a STAT checks the object's size on the other copies. */
enum size_use {
    SIZES_IF_EMPTY, /* as obj_submit() */
    SIZES_RESTORE,  /* whatever the size is; -ERR_CORRUPT: a copy has more, and
                       will not take over soon */
    SIZES_COMPARE,  /* nothing is restored; result 1: they differ */
};

void forward_check_size(struct obj_store *store, struct obj_io *io,
                        enum size_use sizes);

/** True if no copy is known to have the object: it is new, or was compared. */
bool forward_is_empty(struct obj_store *store, uint64_t ino);

/**
 * Forget which objects are empty on all copies: a copy that has just joined may
 * have them.
 */
void forward_doubt_empty(struct obj_store *store);

/**
 * Advance the floor of changes in flight. Called when a copy has got in sync,
 * since changes that ended without it no longer count as in flight.
 */
void forward_move_floor(struct obj_store *store);

/** Cancel the changes that are on their way to this peer. */
void forward_drop(struct obj_store *store, struct peer *peer);

/**
 * Stop waiting for any copy, because the target closes. Unfinished changes stay
 * recorded as in flight, as if the process had been killed.
 */
void forward_abandon(struct obj_store *store);

/** Return the engine below, from which a fill reads. */
struct obj_store *forward_below(struct obj_store *store);

#endif
