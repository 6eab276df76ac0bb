/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Two-phase, the side of every rank: takes from (gives to) aggregators what it
 * asked for in the exchange.
 *
 * An aggregator begins each of its rounds that concern this rank with a
 * coll_round message. On a read the data follows it, from the aggregator or
 * from another rank that wants the same, and may have to be passed on; on a
 * write it is the permission to send. Both sides know the rank's runs, so the
 * round's bounds say exactly which bytes, in which order: nothing else travels.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  a round with a code is the last one of that aggregator.
 */
#ifndef CAPSTAN_ADIO_COLL_CLIENT_H
#define CAPSTAN_ADIO_COLL_CLIENT_H

#include "adio/coll/twophase/exchange.h"

/** Made before CLASSIFY. @return 0 or -ENOMEM. */
int coll_client_create(struct coll_client **client_out);
void coll_client_free(struct coll_client **client_p);

/** Forget the peers. */
void coll_client_reset(struct coll_client *client);

/** Append the runs of a read that have not come. @return 0 or -ENOMEM. */
int coll_client_missing(const struct coll_client *client,
                        struct coll_list *out);

/** Take all memory this side needs for op->exchange->parts. */
int coll_client_reserve(struct coll_op *op);

/** Begin to wait for rounds of the aggregators asked. */
void coll_client_start(struct coll_op *op);

/** Move on. @return true when nothing is awaited any more. */
bool coll_client_step(struct coll_op *op);

#endif
