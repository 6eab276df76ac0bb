/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One step of a scrub (op_scrub.c): read objects from a place on, compare them
 * with their checksums and with the other copies, and mend what differs.
 * Several scrubs of a target may run at once.
 *
 * Units    bytes.
 * Threads  the target's reactor.
 * Failure  -ERR_BUSY: a copy is being restored; or the code of a listing.
 */
#ifndef CAPSTAN_SERVER_CHECK_SCRUB_H
#define CAPSTAN_SERVER_CHECK_SCRUB_H

#include "server/check/census.h"
#include "server/check/mender.h"
#include "server/data/fair.h"

#define SCRUB_BAD_MAX (PROTO_SCRUB_BAD_MAX / 16)

struct scrub_place {
    uint32_t shard;
    uint64_t ino;    /* the object that is read, or the last that was */
    uint64_t offset; /* in it; 0 between two */
};

struct scrub {
    struct obj_io io; /* first */
    struct srv_target *target;
    void (*done)(struct scrub *scrub, int rc); /* may run in scrub_start() */
    unsigned end_shard;                        /* the first that is left out */

    struct scrub_place place;
    uint64_t objects, bytes;
    uint64_t bad[2 * SCRUB_BAD_MAX]; /* inode and offset, little-endian */
    unsigned nbad;

    uint64_t left;        /* of the budget; private from here */
    uint64_t size;        /* of the object */
    uint64_t single;      /* up to here blocks are read one by one */
    uint64_t hole_end;    /* of the bytes, while their sums are looked at */
    struct census census; /* of the shard */
    unsigned at;
    struct fair_ticket ticket; /* for the extent that is being read */
    char *buffer;
    struct mender mender;
    struct holes holes;
};

/** Prepare a zeroed scrub of all shards. @return 0 or -ENOMEM. */
int scrub_init(struct scrub *scrub, struct srv_target *target,
               void (*done)(struct scrub *scrub, int rc));
void scrub_fini(struct scrub *scrub);

/** Start a step that scrubs about `budget` bytes, beginning at `from`. */
void scrub_start(struct scrub *scrub, struct scrub_place from, uint64_t budget);

#endif
