/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Private state of src/server/trash: expiry, measuring, eviction, undelete.
 *
 * Units, threads and failure as trash.h. A run() on the names thread uses only
 * the part that its operation belongs to.
 */
#ifndef CAPSTAN_SERVER_TRASH_PRIVATE_H
#define CAPSTAN_SERVER_TRASH_PRIVATE_H

#include "meta/names_ec.h"
#include "meta/names_trash.h"
#include "server/names/task.h"
#include "server/trash/trash.h"

#define TRASH_LOOK_NS NS_PER_SEC
#define TRASH_BATCH 256u /* records that one transaction drops */
#define TRASH_GAUGES 32u /* files that are measured side by side */
#define TRASH_CURSORS 256u
#define TRASH_SET_SIZE 128u /* bytes of a set of targets in TRASH_EVICT_FOR */

/* Records of one queue that go together, and the files that end with them. */
struct trash_batch {
    bool has_mounts; /* as the reactor saw it */
    unsigned count;
    struct names_queued items[TRASH_BATCH];
    struct names_dropped dropped[TRASH_BATCH];
};

/* One file that is being measured, column after column. */
struct trash_gauge {
    struct obj_io io; /* first */
    struct rpc_call call;
    struct proto_req_obj_usage req;
    struct trash *trash;
    struct names_queued record;
    struct inode inode;      /* without columns if it needs no measuring */
    struct ec_layout slices; /* of a coded file; they stand for its columns */
    unsigned column;
    uint64_t size, bytes;
};

/* The look that measures and expires (expiry.c). */
struct trash_look {
    struct names_op op; /* first */
    uint64_t due_ns;    /* UINT64_MAX while it runs, or if there is no trash */
    bool is_running;
    bool is_kicked;
    struct names_trash_state state;
    uint64_t oldest_ns;              /* removal time; 0: the trash is empty */
    bool has_entries;                /* some queue does */
    bool has_failed;                 /* for some item */
    uint64_t tick_ns;                /* when the uptime was last stored */
    uint64_t swept_ns[NAMES_QUEUES]; /* where the sweep of each queue goes on */
    unsigned turn;                   /* of the queue that expires first */
    enum names_queue_kind queue;
    struct trash_batch expired;
    struct trash_gauge gauges[TRASH_GAUGES];
    unsigned ngauges, nwaiting;
};

/* No record up to this time frees room on a set of targets. */
struct trash_cursor {
    uint32_t set; /* its checksum */
    uint64_t after_ns;
};

/* The answer to TRASH_EVICT (op_evict.c). */
struct trash_eviction {
    struct trash_cursor cursors[TRASH_CURSORS]; /* the names thread's */
    uint64_t freeing_bytes; /* of orphans that the reaper may not have freed */
    uint64_t last_ino;      /* the last of them; 0: none */
    uint64_t until_ns;      /* nobody waits longer for it */
    /* Of the request that is running: */
    bool is_running;
    uint64_t awaited_bytes, awaited_ino; /* those two at its start */
    bool is_freed;                       /* that orphan is gone */
    struct trash_batch batch;
};

/* The rounds of TRASH_EVICT that a full disk sends (pressure.c). */
struct trash_pressure {
    uint64_t due_ns; /* UINT64_MAX during a round */
    struct proto_req_trash_evict_for req;
    uint8_t targets[TRASH_SET_SIZE]; /* those that may share the full disk */
    unsigned nlocal;                 /* their copies on this server */
    uint64_t share_bytes;            /* the trash of those, if it lies evenly */
    struct rpc_call *calls;          /* one for each target */
    unsigned nwaiting;
    /* From the answers: */
    uint64_t until_ns;   /* for the next round; 0: no home has files */
    uint64_t room_bytes; /* in the trash of all homes */
    uint8_t sharing[TRASH_SET_SIZE]; /* `targets` for the next round */
    unsigned nfound;                 /* likewise, `nlocal` */
    bool is_pending; /* some home is measuring or freeing files */
    /* Of requests that lack room: */
    uint64_t asked_until_ns; /* some may be waiting until then */
    uint64_t asked_bytes;    /* the smallest since the round began; 0: none */
    bool is_for_requests;    /* the round began while they waited */
    bool is_known;           /* such a round has ended, with this result: */
    uint64_t known_bytes;    /* the most room that the trash could give */
    bool may_grow;           /* that is not final */
};

/* The requests that wait for the room of removed files (removals.c). */
struct trash_removals {
    struct trash_waiter *waiters;
    struct rpc_call *calls; /* one for each target */
    unsigned nwaiting;
    bool is_pending;        /* in this round, some home is freeing files */
    uint64_t round;         /* the number of the last that has begun */
    uint64_t settled_round; /* the last in which none was */
    uint64_t next_ns;       /* no round begins earlier */
    uint64_t patient_ns;    /* until then, requests wait only briefly */
};

/* A directory that is being made anew (op_undelete_dir.c). */
struct trash_remake {
    struct rpc_request *request; /* NULL: none */
    struct rpc_call call;
    struct proto_req_trash_stat req;
    int rc; /* of that call */
    struct inode inode;
    uint32_t xattrs_len;
    uint8_t xattrs[PROTO_TRASH_XATTRS_MAX];
};

struct trash {
    struct trash_look look; /* first */
    struct srv_target *target;
    bool is_used; /* the trash is on, or has been */
    struct trash_eviction eviction;
    struct trash_pressure pressure;
    struct trash_removals removals;
    struct trash_remake remake;
    bool is_sending_xattrs;
    uint8_t xattrs[PROTO_TRASH_XATTRS_MAX]; /* of a reply to TRASH_STAT */
};

/** Set target->trash_due_ns from the parts' timers. */
static inline void trash_schedule(struct trash *trash)
{
    trash->target->trash_due_ns = trash->look.due_ns < trash->pressure.due_ns
                                      ? trash->look.due_ns
                                      : trash->pressure.due_ns;
}

static inline bool trash_set_has(const uint8_t *set, uint16_t id)
{
    return set[id / 8 % TRASH_SET_SIZE] >> id % 8 & 1;
}

/** Schedule the next pass of measuring and expiry as soon as possible. */
void trash_kick(struct trash *trash);

/** Drop a trash record, on the names thread. A file that somebody may be using
 *  keeps its inode for as long as its orphan. */
int trash_drop(struct names *names, const struct names_queued *record,
               bool has_mounts, struct names_dropped *dropped_out);

/** Give the orphans of a batch to the reaper, once it is committed. */
void trash_reap(struct trash *trash, const struct trash_batch *batch);

/** True if an item of a batch has failed. A lack of memory also breaks the whole
 *  operation, since the item may be half written. */
bool trash_has_failed(struct names_op *op, int rc);

/** Let eviction see a record that may have come to free room. */
void trash_evict_rewind(struct trash_eviction *eviction, uint64_t removed_ns);

/** Return the free bytes on this copy's own disk. */
uint64_t trash_disk_left(struct srv_target *target);

/** Find the files to measure, on the names thread. */
int trash_measure_find(struct trash_look *look, struct names *names);
/** Get those files' sizes from their columns; then call trash_look_store(). */
void trash_measure_start(struct trash *trash);
void trash_look_store(struct trash *trash);

/** Send TRASH_EVICT to all homes if the disk is too full or requests wait. */
void trash_pressure_look(struct trash *trash, uint64_t now);

/** Record a request for room. @return true if it is to be repeated. */
bool trash_removals_may_give(struct trash *trash,
                             const struct rpc_request *request);
void trash_removals_fini(struct trash_removals *removals);

#endif
