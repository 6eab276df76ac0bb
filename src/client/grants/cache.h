/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The tables behind grants.h: what is known of each target, and the answers by
 * subject.
 *
 * Units    bytes, nanoseconds.
 * Threads  the caller holds the mutex in all calls.
 * Failure  without memory nothing is stored.
 */
#ifndef CAPSTAN_CLIENT_GRANTS_CACHE_H
#define CAPSTAN_CLIENT_GRANTS_CACHE_H

#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "base/table.h"
#include "client/grants/grants.h"
#include "client/session/routing.h"
#include "proto/grants.h"

#include <pthread.h>

#define GRANTS_CHANGE_SLOTS 4096u
#define NEAR_SLOTS 32u

/* The latest uses of files in one group of inodes. */
struct near_uses {
    uint64_t last;
    unsigned count;
};

struct grant_target {
    uint16_t id; /* key */
    UT_hash_handle hh;
    uint64_t token; /* 0: the target does not know this mount yet */
    uint64_t known; /* revocations that were applied */
    uint64_t lease_ns;
    uint64_t
        meeting_ns; /* until then, grants may be missing for want of a token */
    uint64_t epoch; /* of its last answer */
    /* A change without an answer may yet happen, and would recall nothing. */
    bool is_doubted;
    uint64_t doubt_ns; /* its end; 0: the target has not answered since */
    bool wants_confirm;
    bool is_confirming;
    struct rpc_call confirm; /* the listener's, as these two are */
    struct proto_req_grant_confirm confirm_req;
    uint8_t *confirm_bytes;
    struct lent_entry { /* leases that the kernel has got from the cache */
        uint64_t key, until_ns;
    } *lent;
};

/* The lookups in a directory that had to ask, and found their name. */
struct found_names {
    uint64_t low_place, high_place;
    uint32_t count;
};

/* The cached answers about one subject at one target. */
struct grant_node {
    struct node_id {
        uint64_t subject;
        uint64_t target;
    } id;
    UT_hash_handle hh;
    struct grant_node *prev, *next; /* by age */
    struct grant_answer *answers;   /* those to lookups come last */
    bool is_used;                   /* since it was the oldest */
    bool was_read;                  /* a file's bytes, or fetched ahead */
    struct found_names found;
    uint64_t listed; /* the place up to which attributes were fetched ahead */
    uint8_t nmisses; /* lookups that found nothing */
    /* Hashes of all names that the directory may have here; NULL: not known. */
    uint32_t *names;
    uint32_t nnames, names_room;
    uint64_t first_place, end_place; /* of the part that they belong to */
};

struct grant_answer {
    UT_hash_handle hh;
    struct grant_answer *prev, *next;
    struct grant_node *node;
    uint64_t serial; /* differs for each answer */
    uint16_t opcode;
    int rc;
    uint64_t
        found; /* a lookup's inode, if its attributes are the rest of the answer */
    uint64_t asked_ns; /* when it was asked for */
    uint32_t key_len, len;
    uint8_t bytes[]; /* its key, then the reply */
};

struct capstan_grants {
    pthread_mutex_t lock; /* guards all */
    size_t bytes, bytes_max;
    int event_fd;  /* wakes the listener; -1: nothing does */
    bool has_work; /* for the listener */
    unsigned nconfirming;
    /* These four are for a session's own cache. The first becomes the session's. */
    bool (*answer)(struct capstan_session *session, struct cli_call *call);
    bool has_ended;
    unsigned nlookups; /* since `counted_ns` */
    uint64_t counted_ns;
    unsigned
        full_pages; /* listings that may yet bring attributes: prefetch.c */
    unsigned early_lists;      /* that may yet go with a state: prefetch.c */
    _Atomic uint64_t made_dir; /* the last one that this mount has made */
    void (*ended)(void *ctx, uint64_t first, uint64_t count); /* or NULL */
    void *ended_ctx;
    uint64_t lease_ns; /* the latest of all targets' */
    struct grant_target *targets;
    struct grant_node *nodes, *oldest;
    struct grant_answer *answers;
    struct routing_hints hints; /* needs no lock */
    uint64_t nanswers;          /* that were stored so far */
    struct near_uses lookups_near[NEAR_SLOTS], reads_near[NEAR_SLOTS];
    uint64_t nchanges; /* of this mount that have ended */
    struct change_slot {
        unsigned under_way;
        uint64_t last;              /* nchanges at the end of the last one */
    } changes[GRANTS_CHANGE_SLOTS]; /* by a hash of target and subject */
};

/** Find or make a target's record. @return NULL without memory. */
struct grant_target *cache_target(struct capstan_grants *grants, uint16_t id);

/** Find a node, or with `may_add` make it. Adding can evict others. */
struct grant_node *cache_node(struct capstan_grants *grants, uint16_t target,
                              uint64_t subject, bool may_add);

struct grant_answer *cache_find(struct capstan_grants *grants,
                                struct grant_node *node,
                                const struct proto_req_grant_read *read);

/** Store an answer in place of an older one. @return it, or NULL. */
struct grant_answer *cache_store(struct capstan_grants *grants,
                                 struct grant_node *node,
                                 const struct proto_req_grant_read *read,
                                 int rc, const struct proto_bytes *reply);

/** Find the entry of a file, which is kept with that file's inode. */
struct grant_answer *cache_find_entry(struct capstan_grants *grants,
                                      uint16_t target, uint64_t dir,
                                      const struct proto_bytes *name);

/** Store such an entry in the file's node. */
void cache_store_entry(struct capstan_grants *grants, struct grant_node *file,
                       uint64_t dir, const struct proto_bytes *name);

void cache_drop_answer(struct capstan_grants *grants,
                       struct grant_answer *answer);

/** Evict nodes until the cache is within its size. */
void cache_make_room(struct capstan_grants *grants);

/** Count a use of a file. @return the recent uses in its group. */
unsigned cache_count_near(struct near_uses uses[NEAR_SLOTS], uint64_t ino);

static inline const uint8_t *cache_reply(const struct grant_answer *answer)
{
    return answer->bytes + answer->key_len;
}

/** Remember that a directory has no names here but those of a complete page. */
void cache_set_names(struct capstan_grants *grants, struct grant_node *node,
                     const struct proto_rep_readdir *page);

/** True if the directory is known not to have this name. */
bool cache_lacks_name(const struct grant_node *node,
                      const struct proto_bytes *name);

/** Forget what a change of this mount is about to outdate. */
void cache_change(struct capstan_grants *grants, uint16_t target,
                  const struct grant_change *change, bool is_data);

/** Forget the subjects of a revoked key. */
void cache_revoke(struct capstan_grants *grants, uint16_t target, uint64_t key);

/** Forget all of a target. */
void cache_revoke_all(struct capstan_grants *grants, uint16_t target);

/** Have the listener send GRANT_CONFIRM to a target. */
void listener_call(struct capstan_grants *grants, struct grant_target *target);

/** Call the function of capstan_grants_on_end(), if the subject is an inode. */
void listener_tell(const struct capstan_grants *grants, uint64_t subject,
                   uint64_t count);

/** Wake the listener's thread. */
void listener_wake(const struct capstan_grants *grants);

/** Lend the kernel a lease on an entry, within the target's.
 *  @return its length in milliseconds; 0: none. */
unsigned listener_lend(struct grant_target *target, uint64_t key, unsigned ms,
                       uint64_t now);

#endif
