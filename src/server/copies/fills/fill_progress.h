/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Estimates the progress of a fill: the bytes that are left, and the rate.
 *
 * The sizes of the objects here are added up, shard by shard, while the fill is
 * at work. Until all are known the rest is taken to be like them.
 *
 * Units    bytes of objects, without their sums; nanoseconds.
 * Threads  the target's reactor.
 * Failure  an object whose size cannot be read is left out.
 */
#ifndef CAPSTAN_SERVER_COPIES_FILLS_FILL_PROGRESS_H
#define CAPSTAN_SERVER_COPIES_FILLS_FILL_PROGRESS_H

#include "proto/proto.h"
#include "server/copies/record/dirty_map.h"
#include "store/obj.h"

struct fill_progress {
    struct obj_store *objects; /* the engine; NULL: it does not run */
    struct dirty_map lanes;    /* that the copy may lack, at the beginning */
    unsigned shard;            /* OBJ_SHARDS: all are known */
    uint64_t inos[PROTO_COPY_INOS_MAX];
    unsigned ninos, next;
    bool is_last_page;
    struct obj_io io;
    bool is_asking; /* a STAT is under way */
    bool is_stale;  /* that STAT belongs to an earlier fill */
    uint64_t found; /* bytes of the objects counted so far */

    /* The speed. */
    uint64_t mark_ns;     /* time of the last sample */
    uint64_t mark_filled; /* bytes filled by then */
    uint64_t rate;        /* bytes a second; 0: not known */
};

/** Start a new estimate, for a fill of these lanes. */
void fill_progress_start(struct fill_progress *progress,
                         struct obj_store *objects,
                         const struct dirty_map *lanes, uint64_t now);

/**
 * Stop the estimate. A running STAT still completes, so the struct must stay.
 */
void fill_progress_stop(struct fill_progress *progress);

/**
 * Count the next object, and update the rate.
 * @param filled  bytes that the copy has got, or had already.
 * @return things done.
 */
int fill_progress_poll(struct fill_progress *progress, uint64_t filled,
                       uint64_t now);

/** Estimate the bytes that the copy has yet to get. */
uint64_t fill_progress_left(const struct fill_progress *progress,
                            uint64_t filled);

#endif
