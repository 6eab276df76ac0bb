/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A secondary's private state, shared by secondary.c (terms, beacons, names)
 * and data/secondary_write.c (changes of objects).
 *
 * Threads  the target's reactor.
 * Failure  as secondary.h.
 */
#ifndef CAPSTAN_SERVER_COPIES_SECONDARY_PRIVATE_H
#define CAPSTAN_SERVER_COPIES_SECONDARY_PRIVATE_H

#include "base/pool.h"
#include "server/copies/election/election.h"
#include "server/copies/names/apply.h"
#include "server/copies/secondary.h"

/* One COPY_OBJECT. */
struct secondary_op {
    struct obj_io io; /* first */
    struct net_op read;
    struct secondary *secondary;
    struct rpc_request *request;
    void *buffer; /* or NULL */
    struct secondary_op *next;
};

struct secondary {
    struct srv_target *target;
    bool has_failed; /* the device */
    struct copy_record *record;
    struct election election;
    struct pool pool;
    struct net_mr *mr;
    struct obj_store *objects;
    struct names_apply *names;
    struct secondary_op *jobs_all, *jobs_free;
    struct secondary_op *lacking,
        **lacking_end; /* wait for a buffer or the net */
    unsigned njobs;
    struct names_apply_op names_op;
    struct rpc_request *names_request; /* of the part that is applied */
    uint8_t *part;
    size_t part_len, part_room;
    uint64_t part_number;
    uint64_t lead_ns;   /* when it becomes the primary; UINT64_MAX: never */
    uint64_t wanted_ns; /* another target wants it to serve, until then */
    uint64_t left_ns;   /* when it has left for a stop; 0: no stop */
};

/** True if the request is from the current primary. Otherwise refuses it. */
bool secondary_admits(struct secondary *secondary, struct rpc_request *request,
                      uint64_t term);

/** Verify and record a change's marks. @return false if it was refused. */
bool secondary_take_marks(struct secondary *secondary,
                          struct rpc_request *request, uint64_t mark,
                          uint64_t confirmed);

/** Serve COPY_OBJECT and COPY_LIST. */
void secondary_change_object(struct secondary *secondary,
                             struct rpc_request *request);
void secondary_list_objects(struct secondary *secondary,
                            struct rpc_request *request);

/** Retry the writes that wait for a buffer or the net. @return how many. */
int secondary_poll_objects(struct secondary *secondary);

#endif
