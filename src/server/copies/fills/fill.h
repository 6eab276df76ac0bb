/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fill a copy: bring it the objects of all lanes that it may lack, while the
 * target serves. Changes reach the copy meanwhile like any other
 * (data/forward.h); a step of the fill has the object's lane, so the two never
 * cross.
 *
 * Lanes are marked as done shard by shard, in the record: a fill that is
 * interrupted goes on there.
 *
 * Threads  the target's reactor.
 * Failure  a copy that fails leaves, which stops the fill. An object that
 * cannot be read here makes the copy leave, too: it would not be whole.
 */
#ifndef CAPSTAN_SERVER_COPIES_FILLS_FILL_H
#define CAPSTAN_SERVER_COPIES_FILLS_FILL_H

#include "server/copies/copies.h"

/** Start. @param fill_out  NULL without memory: try again later. */
void fill_start(struct peer *peer, struct fill **fill_out);

/** Stop, if it runs, and NULL it. */
void fill_stop(struct fill **fill_p);

/** @return things done. */
int fill_poll(struct fill *fill);

/** Nanoseconds; UINT64_MAX: it waits for no time. Allows NULL. */
uint64_t fill_next_timer(const struct fill *fill);

/** A change in this lane failed here: the object may differ, so that the lane
 * is filled once more after this. Allows NULL. */
void fill_again(struct fill *fill, unsigned lane);

/** Bytes that the copy has got, or turned out to have. Allows NULL. */
uint64_t fill_brought(const struct fill *fill);

/** Has the copy all that it lacked when this began? */
bool fill_is_over(const struct fill *fill);

#endif
