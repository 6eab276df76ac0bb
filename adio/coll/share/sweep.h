/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Partitions the bytes requested from an aggregator by the exact set of ranks
 * that wants them. Replicas give one set for each group; halos give one for
 * each rank's own bytes and one for each border.
 *
 * Units    bytes. Runs have no memory address.
 * Threads  pure; any.
 * Failure  see sweep_sets().
 */
#ifndef CAPSTAN_ADIO_COLL_SWEEP_H
#define CAPSTAN_ADIO_COLL_SWEEP_H

#include "adio/coll/twophase/exchange.h"

#define HASH_NONFATAL_OOM 1
#include <uthash.h>

/* A set of ranks, and the bytes that exactly these ranks request. */
struct rank_set {
    uint64_t key;
    struct coll_list list;
    UT_hash_handle hh; /* hh.next: the set with the next higher first byte */
    size_t n;
    struct coll_member members[]; /* by node; index: of the request */
};

/**
 * Split the requested bytes into rank sets. This reorders the requests
 * (`requests`), whose runs must ascend and not overlap.
 *
 * @param most      ranks times runs, over all sets.
 * @param sets_out  the first one, or NULL; ended by rank_sets_free(), also
 * after a failure.
 * @return 0, -E2BIG (more than `most`) or -ENOMEM.
 */
int sweep_sets(struct coll_peer_requests *requests, uint64_t most,
               struct rank_set **sets_out);
void rank_sets_free(struct rank_set **sets_p);

#endif
