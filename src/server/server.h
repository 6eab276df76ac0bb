/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the server's files share: the target and the tables of its operations.
 *
 * A request arrives in rpc's serve callback, op_dispatch() finds its handler,
 * and the handler takes a task of its kind from a list that was filled at
 * start: rpc admits no more than requests_max requests, so a task is there.
 *
 * Units    bytes, nanoseconds.
 * Threads  the target's reactor, except the run callbacks of names operations
 *          (exec.h), which see only their own operation, the cluster map
 *          and what is marked "names thread" below.
 * Failure  every handler answers its request exactly once.
 */
#ifndef CAPSTAN_SERVER_SERVER_H
#define CAPSTAN_SERVER_SERVER_H

#include "base/err.h"
#include "base/level.h"
#include "base/pool.h"
#include "base/spin.h"
#include "proto/counters.h"
#include "rpc/rpc.h"
#include "server/check/damage_state.h"
#include "server/copies/record/record.h"
#include "server/copies/record/unanswered.h"
#include "server/data/locks.h"
#include "server/data/space.h"
#include "server/device/disk_health.h"
#include "server/metrics/inquiry.h"
#include "server/mounts/mounts_state.h"
#include "server/names/exec.h"
#include "server/names/reply_cache.h"
#include "server/target_config.h"
#include "server/unreached.h"
#include "server/upkeep/quota.h"
#include "store/obj.h"

#include <stdatomic.h>

#define CALL_TIMEOUT_NS (5 * NS_PER_SEC) /* of a call to another target */
#define SYNC_EVERY_NS NS_PER_SEC         /* names are durable after this */

struct access;
struct secondary;
struct copies;
struct adopt;
struct data;
struct names_task;
struct listing;
struct object_task;
struct change_task;
struct changes;
struct check_page;
struct entry_leases;
struct grants;
struct op_grants;
struct reaper;
struct scrub_task;
struct verify;
struct ledger;
struct loss;
struct fetch_queue;
struct relay;
struct witness;
struct trash;
struct splits;
struct split_causes;

/* What a home remembers for coded files: server/ec/op_look.c. */
struct ec_state {
    uint64_t map_version; /* by which the last scan began, plus 1 */
    uint64_t after;       /* where the running scan goes on; 0: none runs */
    uint64_t rescan_ns;   /* 0: the last scan met no slice that must leave */
    bool is_scanning;     /* a page of it is under way */
};

/* Keeps a role from flapping: each handover for one cause quadruples the pause. */
struct give_way_pause {
    uint64_t until_ns;
    unsigned count;
};

struct srv_target {
    struct srv_target_config config;
    struct inquiry inquiry;
    int wake_fd; /* an eventfd that is never read */
    bool leads;  /* this copy serves the target */
    bool was_alone; /* it did, when there was no other */
    bool gives_way; /* it has stopped serving so that another copy does */
    bool was_forced; /* to serve, though it may lack names */
    uint64_t overruled; /* a generation that it is to outdo (witness.h), or 0 */
    uint64_t incarnation; /* of its names (map/cluster.h) */
    struct disk_health disk;
    struct disk_report disks[COPIES_MAX]; /* the other copies', as last heard */
    struct give_way_pause slow_pause, plea_pause;
    struct unanswered unanswered;
    bool has_failed;
    _Atomic(const struct cluster *) next_map; /* to go on with; or NULL */
    atomic_bool is_retired;                   /* it is not to begin to serve */

    /* Made anew when the copy begins or ends to serve. */
    const struct cluster *cluster;
    const struct clock *clock;
    uint64_t started_ns;
    bool has_failed_sync;
    int node; /* NUMA, of the device; -1: not known */
    struct net *net;
    struct net_mr *mr; /* of the pool */
    struct rpc *rpc;
    struct obj_store *objects;
    struct obj_store *unchecked; /* the local store below sums and copies */
    struct copy_record record;     /* this and below: of a target with copies */
    struct obj_store *copied; /* the forwarding store below the sums */
    struct copies *copies;    /* the others, if this one serves */
    struct secondary *secondary; /* if another one does; then nothing else is */
    struct names_exec *exec;
    unsigned level; /* base/level.h: formats of higher ones are not written */
    struct reply_cache *replies; /* names thread */
    struct entry_leases *entry_leases; /* names thread */
    struct entry_leases *dir_leases;   /* the same; see names/dir_leases.h */
    struct counters counters;
    struct data *data; /* reads and writes */
    unsigned ncorrupt_logged;
    struct spin spin; /* of the reactor */

    struct names_task *names_all, *names_free;
    struct names_task *names_held; /* their answers wait for dir_leases */
    struct object_task *objects_all, *objects_free;
    struct object_task *grows; /* see op_object.c */
    struct listing *listings_all, *listings_free;
    struct access *access; /* NULL: all callers may act for others */
    struct adopt *adopt; /* until the store has a list of targets; else NULL */
    struct witness *witness; /* NULL: the configuration has none */
    struct changes *changes;
    struct change_task *changes_free;
    struct splits *splits;
    struct split_causes *split_causes;
    uint64_t *leader_terms; /* the latest in steps of changes, by target id */
    struct check_page *check_page;
    struct reaper *reaper;
    struct trash *trash;
    uint64_t trash_due_ns; /* of trash_poll() */
    struct scrub_task *scrub;
    struct verify *verify; /* NULL until the first VERIFY */
    unsigned verify_steps; /* that are running */
    struct loss *loss;     /* NULL unless it was promoted by force */
    struct ledger *ledger; /* NULL at a slice target */
    struct damage damage;
    struct locks *locks;
    struct mounts mounts;
    struct grants *grants; /* names thread too */
    struct op_grants *op_grants;
    bool has_new_parked; /* since op_grants_poll() */
    struct fetch_queue *fetch_queue;
    struct relay *relay;
    struct ec_state ec;
    struct unreached unreached;
    struct quota quota;
    uint64_t repair_rate; /* of `capstan upkeep`, as last heard; 0: no limit */
    unsigned upkeep_sign; /* what it has added to *config.upkeep */

    struct names_op sync_op; /* once a second while there is something new */
    bool is_syncing;
    uint64_t sync_due_ns; /* UINT64_MAX: nothing to sync */

    struct space space; /* is_low: names thread too */
    bool takes_any_memory; /* to write from: aligned or not */
    int identity_fd;       /* locked while we run, or -1 */
    bool is_closing; /* callbacks only let go of what they hold */
};

/** Find the handler of a request and call it: rpc's serve callback. */
void op_dispatch(void *ctx, struct rpc_request *request);

/** Check the caller's rights and quota, and go on: first, and after a wait for those. */
void op_admit(struct srv_target *target, struct rpc_request *request);

/** The second half of that, for a request that was admitted. */
void op_handle(struct srv_target *target, struct rpc_request *request);

/** The rest of op_handle(), after a wait for a split. */
void op_handle_unparked(struct srv_target *target, struct rpc_request *request);

/** One handler an opcode. */
typedef void op_fn(struct srv_target *target, struct rpc_request *request);

op_fn op_scrub;                                             /* op_scrub.c */
op_fn op_verify;                                             /* verify.c */
op_fn op_list_columns, op_loss_bound; /* op_list_columns.c */
op_fn op_ping, op_stats, op_origin;                          /* op_misc.c */
op_fn op_is_linked;
op_fn op_lookup, op_getattr, op_setattr, op_dir_state;       /* op_names.c */
op_fn op_create, op_mkdir, op_make, op_import;               /* op_create.c */
op_fn op_use_columns;                                        /* op_columns.c */
op_fn op_unlink, op_rmdir, op_link, op_rename;               /* op_change.c */
op_fn op_undelete;
op_fn op_part;                                               /* change_part.c */
op_fn op_xattr_get, op_xattr_set;                            /* op_xattr.c */
op_fn op_acl_set;                                            /* acls.c */
op_fn op_check, op_repair;                                   /* op_check.c */
op_fn op_record_get, op_record_put, op_over_quota;           /* op_records.c */
op_fn op_quota_refuse;
op_fn op_usage;                                              /* op_usage.c */
op_fn op_raise_level;                                        /* op_level.c */
op_fn op_file_locks, op_keep_open;                           /* mounts.c */
op_fn op_hold;                                               /* op_hold.c */
op_fn op_readdir;                                            /* op_readdir.c */
op_fn op_gather;                                           /* op_gather.c */
op_fn op_read;                                               /* op_read.c */
op_fn op_write;                                              /* op_write.c */
op_fn op_obj_stat, op_obj_truncate, op_obj_allocate, op_obj_sync,
    op_obj_destroy;                                          /* op_object.c */
/** Sync the object of a WRITE that has succeeded, and the names; then answer it. */
void object_sync_then_reply(struct srv_target *target,
                            struct rpc_request *request, uint64_t bytes);
op_fn op_obj_next_data;                                  /* op_next_data.c */
op_fn op_obj_state, op_obj_parts, op_obj_version, op_obj_writes;
op_fn op_obj_verify;                                    /* op_obj_verify.c */
op_fn op_tier_get, op_tier_set, op_tier_list, op_parts_begin; /* op_tier.c */
op_fn op_stamp;                                               /* op_tier.c */
op_fn op_pull;                                                /* op_pull.c */
op_fn op_piece_take, op_piece_put, op_tier_traffic;           /* relay.c */
op_fn op_want, op_fetch_wait, op_fetch_claim, op_fetch_step,
    op_tier_summary;                                         /* op_fetch.c */
op_fn op_ec_get, op_ec_order, op_ec_list, op_ec_look, op_ec_claim,
    op_ec_step; /* ec/ec.h */
op_fn op_lock, op_unlock, op_renew;                           /* op_lock.c */
op_fn op_counter_step, op_counter_drop;                      /* op_counter.c */
op_fn op_copy_ask, op_copy_lead, op_copy_other;              /* op_copies.c */

/* Make and end the tasks of a kind; fini allows what init never made. Those
 * without a fini are one allocation, which the target frees. */
int names_tasks_init(struct srv_target *target);
int listings_init(struct srv_target *target);
int object_tasks_init(struct srv_target *target);
void object_tasks_fini(struct srv_target *target);
int changes_init(struct srv_target *target);
void changes_fini(struct srv_target *target);
int scrub_create(struct srv_target *target);
void scrub_destroy(struct srv_target *target);
int check_page_init(struct srv_target *target);
int lock_table_init(struct srv_target *target);

/** Settle or undo the changes that a restart interrupted. */
void changes_recover(struct srv_target *target);
/** Timers of changes that wait to try again. @return things done. */
int changes_poll(struct srv_target *target, uint64_t now);
uint64_t changes_next_timer(const struct srv_target *target);

/** Tell the net what else ends a sleep of srv_target_run(). @return 0, -errno. */
int reactor_open(struct srv_target *target);

/** Look at the disk if that is due, and act on a failure. */
void target_watch_disk(struct srv_target *target, uint64_t now);

/** Start objects that waited for the writes before them. @return how many. */
int object_tasks_poll(struct srv_target *target);
/** Is a size being set for this object, so that writes must wait? */
bool object_is_growing(const struct srv_target *target, uint64_t ino);

/** Is the record, or the directory's page, this target's? */
bool owns_name(const struct srv_target *target, uint64_t parent,
               const struct proto_bytes *text);
bool owns_directory(const struct srv_target *target, uint64_t dir);
/** Is the inode kept here? */
bool is_home(const struct srv_target *target, uint64_t ino);

/** Go on with next_map. @return true: the target gets its first other copy, and
 *  target_open_again() must follow. */
bool target_follow(struct srv_target *target);
/** Make all parts anew, as a restart of the process would, which clients and
 *  other targets survive. */
void target_open_again(struct srv_target *target, bool leads);

/** Give another thread the counters that it asked for. */
void srv_answer_inquiry(struct srv_target *target);

/** Open the target's view in the registry. @return as view_store_open(). */
static inline int target_open_view(const struct srv_target *target,
                                   struct view_store *store, void *ctx)
{
    return view_store_open(store, target->config.registry,
                           &target->config.registry_config,
                           target->config.target, ctx);
}

/** Tell the process what this copy means for upkeep. @param sign  UPKEEP_*. */
void target_sign_upkeep(struct srv_target *target, unsigned sign);

/** A record has this first value: counters show some. */
void target_count_record(struct srv_target *target, uint64_t number, uint64_t value);

/** Make names durable: is_syncing until that has ended. */
void target_sync(struct srv_target *target);
/** The same when it is time. @return things done. */
int names_sync_poll(struct srv_target *target, uint64_t now);

/** On whose behalf a request comes. */
static inline uint32_t user_of(const struct rpc_request *request)
{
    return request->caller != NULL ? request->caller->cred.uid : request->user;
}

/** Answer with a code that may be the store's -ERR_SEALED or -ERR_LOST, or the
 *  -EINPROGRESS of fetch_queue_ask_room(). */
static inline void srv_reply(struct rpc_request *request, int rc,
                             const union proto_rep *rep, const char *text)
{
    if (rc == -ERR_SEALED)
        rpc_reply(request, -EPERM, NULL, PROTO_SEALED_TEXT);
    else if (rc == -ERR_LOST)
        rpc_reply(request, -EIO, NULL, PROTO_LOST_TEXT);
    else if (rc == -EINPROGRESS)
        rpc_reply(request, -ERR_BUSY, NULL, PROTO_ROOM_TEXT);
    else
        rpc_reply(request, rc, rep, text);
}

/** A name as names.h wants it. */
static inline struct name name_of(uint64_t parent,
                                  const struct proto_bytes *text)
{
    return (struct name){parent, (const char *)text->data, text->len};
}

static inline void srv_count(struct srv_target *target,
                             enum counter_index which, uint64_t more)
{
    target->counters.value[which] += more;
}

/* names/op_parts.c */
op_fn op_dir_part, op_dir_split, op_part_put;

/* op_requests.c */
op_fn op_requests;

#endif
