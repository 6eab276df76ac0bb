/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Resynchronizes a copy while the target serves: sends it the objects of all
 * lanes that it may lack. Changes reach the copy meanwhile as usual
 * (data/forward.h); a step of the fill holds the object's lane, so the two
 * never race.
 *
 * Lanes are marked as done shard by shard, in the copy record, so an
 * interrupted fill resumes there.
 *
 * Threads  the target's reactor.
 * Failure  a copy that fails leaves, which stops the fill. An object that
 *          cannot be read here makes the copy leave, too: it would be
 *          incomplete.
 */
#ifndef CAPSTAN_SERVER_COPIES_FILLS_FILL_H
#define CAPSTAN_SERVER_COPIES_FILLS_FILL_H

#include "server/copies/copies.h"

/** Start filling a peer. @param fill_out  NULL without memory: retry later. */
void fill_start(struct peer *peer, struct fill **fill_out);

/** Stop the fill, if one runs, and set *fill_p to NULL. */
void fill_stop(struct fill **fill_p);

/** Start as many steps as the pace allows. @return things done. */
int fill_poll(struct fill *fill);

/** Return the time of the next step in ns, or UINT64_MAX. Allows NULL. */
uint64_t fill_next_timer(const struct fill *fill);

/**
 * Leave this lane dirty for the next fill, because a change in it failed here
 * and the object may differ. Allows NULL.
 */
void fill_again(struct fill *fill, unsigned lane);

/** Return the bytes sent to the copy, or found there already. Allows NULL. */
uint64_t fill_brought(const struct fill *fill);

/** True if the copy has everything that it lacked when the fill began. */
bool fill_is_over(const struct fill *fill);

#endif
