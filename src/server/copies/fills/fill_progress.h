/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * How much a copy that is filled is still to get, and how long that takes.
 *
 * The sizes of the objects here are added up, shard by shard, while the fill is
 * at work. Until all are known the rest is taken to be like them.
 *
 * Units    bytes of objects, without their sums; nanoseconds.
 * Threads  the target's reactor.
 * Failure  what cannot be looked at counts for nothing.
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
    bool is_asking;
    bool is_stale;  /* the answer is for the survey before this one */
    uint64_t found; /* bytes */

    /* How fast it is filled. */
    uint64_t mark_ns;
    uint64_t mark_filled;
    uint64_t rate; /* bytes a second; 0: not known */
};

/** Begin anew. */
void fill_progress_start(struct fill_progress *progress,
                         struct obj_store *objects,
                         const struct dirty_map *lanes, uint64_t now);

/** Let go. A look that is under way ends by itself, while the survey lives. */
void fill_progress_stop(struct fill_progress *progress);

/** @param filled  so many bytes the copy has got, or has had all along.
 *  @return things done. */
int fill_progress_poll(struct fill_progress *progress, uint64_t filled,
                       uint64_t now);

/** @return bytes that the copy is still to get. */
uint64_t fill_progress_left(const struct fill_progress *progress,
                            uint64_t filled);

#endif
