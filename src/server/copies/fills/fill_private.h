/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The private state of a fill: fill.c walks over the objects, fill_pace.c
 * limits the rate, and fill_step.c copies.
 *
 * An object has two files, its bytes and its sums. Each is an item of its own,
 * which goes through the stages below. A step is one operation of a stage, with
 * a buffer; several steps may bring the bytes of one item.
 *
 * Threads  the target's reactor.
 * Failure  as fill.h.
 */
#ifndef CAPSTAN_SERVER_COPIES_FILLS_FILL_PRIVATE_H
#define CAPSTAN_SERVER_COPIES_FILLS_FILL_PRIVATE_H

#include "server/copies/data/forward.h"
#include "server/copies/data/size_check.h"
#include "server/copies/fills/fill.h"
#include "server/data/fair.h"
#include "store/obj.h"

#define STEPS 8u      /* under way at once */
#define ITEMS STEPS   /* so that each step may have one of its own */
#define ITEM_PARTS 2u /* of an object */

enum fill_stage {
    FILL_VERIFY, /* leave the object alone, if it is lost here */
    FILL_BEGIN,  /* remove the copy's file, if there is none here */
    FILL_BYTES,
    FILL_END,     /* set size and time */
    FILL_RESERVE, /* after the size is set, which frees storage beyond it */
    FILL_SYNC,
};

struct fill_item {
    uint64_t ino; /* 0: idle */
    uint8_t part;
    bool is_removal; /* the copy's file is removed, or cut to the size here */
    enum fill_stage stage;
    uint64_t offset; /* of the next piece, or reserved range */
    uint64_t size;   /* at the beginning: later changes reach the copy anyway */
    uint64_t unsynced; /* bytes sent since the last sync began */
    uint64_t npieces;  /* begun */
    unsigned nsteps;   /* under way */
    bool is_new;       /* the copy's file was found empty */
    bool may_pack;     /* as in store/obj.h */
    bool
        has_skipped; /* some bytes were not sent, so may have no storage there */
};

struct fill_step {
    struct lane_hold hold; /* first */
    struct fill *fill;
    struct fill_item *item; /* NULL: idle */
    struct obj_io io;
    struct rpc_call call;
    struct proto_req_copy_object req;
    struct proto_req_copy_read question;
    char *buffer;
    struct net_mr *mr; /* of the bytes that it is sending, or NULL */
    struct fair_ticket ticket;
    uint64_t began_ns;
    uint64_t bytes;  /* of its piece, or 0 */
    uint64_t queued; /* bytes under way when it began, its own included */
    bool is_waiting; /* for the lane */
    bool has_lane;
    bool is_reading;
    bool is_sending;
    /* Before a piece is sent, its data is read through the checksum layer. */
    struct obj_io piece;
    uint64_t check_end;
    bool is_checking;
    bool is_checked;
    struct size_check sizes; /* is_reading is set meanwhile */
};

struct fill_pace {
    uint64_t users;       /* count of clients' requests at the last look */
    uint64_t users_ns;    /* when that count last rose; 0: never */
    uint64_t rest_ns;     /* nothing begins before this */
    bool is_resting;      /* a step waits for rest_ns */
    uint64_t under_way;   /* bytes of all steps */
    uint64_t window;      /* no step begins while so many are */
    struct rpc_call call; /* for the rate of repairs */
    struct proto_req_record_get req;
    bool is_asking;
    uint64_t ask_ns;
};

struct fill {
    struct peer *peer; /* NULL: it was stopped, and waits for the device */
    struct srv_target *target;
    char *buffers;
    struct fill_item items[ITEMS];
    struct fill_step steps[STEPS];
    unsigned nsteps;  /* under way */
    uint64_t brought; /* bytes sent, or found to be there already */

    /* The walk. */
    unsigned shard;          /* OBJ_SHARDS: all were listed */
    unsigned settled;        /* the copy has all of the shards below this */
    unsigned empty_until;    /* the copy had no objects from `shard` to this */
    bool has_missed;         /* it missed a change since, so it may have some */
    struct dirty_map wanted; /* the lanes to be filled */
    bool is_copying;         /* the walk lists our objects; else the copy's */
    uint64_t after;          /* the last object listed */
    uint64_t inos[PROTO_COPY_INOS_MAX];
    unsigned ninos, next;
    uint8_t part; /* of the next object */
    bool is_last_page;
    struct rpc_call list;
    struct proto_req_copy_list list_req;
    bool is_listing;

    struct fill_pace pace;
};

/** Begin the next step of an item. */
void fill_step_start(struct fill_step *step, struct fill_item *item);

/** Cancel the step's call and its wait for the lane, and release the lane. */
void fill_step_cancel(struct fill_step *step);

void fill_pace_start(struct fill *fill);
void fill_pace_stop(struct fill *fill);

/** True if another step may begin now. */
bool fill_pace_allows(struct fill *fill, uint64_t now);

/** Return the most bytes that the next step may send. */
size_t fill_pace_piece(const struct fill *fill);

/** Account for the start of a step of so many bytes, or for its end. */
void fill_pace_begin(struct fill *fill, struct fill_step *step, uint64_t bytes);
void fill_pace_end(struct fill *fill, const struct fill_step *step);

/** Free a stopped fill, once none of its reads is running. */
void fill_free(struct fill *fill);

#endif
