/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the mount knows of each file that the kernel has, for pages.c, refresh.c,
 * refresh_job.c and parked.c.
 *
 * Units    bytes, nanoseconds.
 * Threads  any, under the table's lock.
 * Failure  none.
 */
#ifndef CAPSTAN_MOUNT_PAGES_NODE_H
#define CAPSTAN_MOUNT_PAGES_NODE_H

#include "base/table.h"
#include "mount/pages.h"

#include <capstan/cache.h>

#define SPARE_SESSIONS 8u
#define LOOK_NS (NS_PER_SEC / 10)  /* between two looks at an open file */
#define PATIENCE_MS 500u           /* until a server counts as silent */
#define SILENT_NS (3 * NS_PER_SEC) /* until it is asked again */

/* The last call of a kind, whose answer the kernel takes when that thread runs. */
struct last_call {
    pid_t thread;
    uint64_t answered_ns;
};

struct pages_node {
    uint64_t ino; /* key */
    UT_hash_handle hh;
    struct pages_node *prev, *next; /* of those with `opened` */
    struct capstan_opened *opened;  /* while it is open or has users */
    struct coherence kernel;
    struct last_call write, imposing;
    /* Requests are parked for these jobs; 0: none. */
    uint64_t round, next_round, lowering;
    uint64_t failed;     /* the last such job that has failed, with failed_rc */
    uint64_t lowered_ns; /* the running lowering fails then; or 0 */
    uint64_t stamp;      /* unique; each recall gives a new one */
    uint64_t granted_version;   /* until the next recall; or unknown */
    _Atomic uint64_t silent_ns; /* until then, a server counts as silent */
    uint64_t look_ns;           /* of its next look */
    uint64_t lent_ns;           /* a loan ends by then; 0: it was taken back */
    uint64_t used_ns;    /* when servers last heard of a read; 0: never */
    uint64_t fetched;    /* bytes, for pages or past the mount */
    uint64_t bypass_ns;  /* the end of the leases of ATTR_BYPASS */
    uint64_t no_caps_ns; /* until then, it lacks capabilities */
    unsigned opens, cached_opens, writers;
    unsigned updaters; /* openings for both reading and writing */
    unsigned users;    /* threads that have let go of the lock */
    pid_t raiser;      /* the job's thread */
    int failed_rc;
    int error; /* of a write-back, for the next close of an updater */
    bool is_forgotten;
    bool is_too_large;    /* its last lowering has failed */
    atomic_bool is_quick; /* cached reads mostly ask nobody */
};

struct pages {
    pthread_mutex_t lock; /* no server is asked under it */
    struct pages_node *nodes, *open_nodes;
    uint64_t stamp; /* the last one that a node has got */
    struct capstan_session *spares[SPARE_SESSIONS]; /* for jobs */
    unsigned nspares, nborrowed;
    /* The rest is for parked.c. */
    struct parked *parked;
    uint64_t njobs; /* so far */
    unsigned nthreads;
    pthread_cond_t resumed; /* a job has ended, or may go on */
    pthread_cond_t watcher_due, looker_due, stopped, returned;
    bool is_running, is_watcher_idle, is_looker_idle;
};

struct pages_node *pages_find(struct pages *pages, uint64_t ino);

/** Take the lock. @return the inode's node, or NULL. */
struct pages_node *pages_lock(struct pages *pages, uint64_t ino);

/** Take the lock, and find or make a node. @return NULL without memory. */
struct pages_node *pages_need(struct pages *pages, uint64_t ino);

/** Free what a node no longer needs, and perhaps the node. */
void pages_let_go(struct pages *pages, struct pages_node *node);

/** Take a step, with what the node and its twins add to the event. */
struct coherence_work pages_step(struct fuse_fs *fs, struct pages_node *node,
                                 struct coherence_event event);

static inline struct coherence_work pages_tell(struct fuse_fs *fs,
                                               struct pages_node *node,
                                               enum coherence_event_kind kind,
                                               uint64_t size)
{
    return pages_step(fs, node, (struct coherence_event){.kind = kind, size});
}

#define ANY_THREAD (-1)

/** Tell the step of the calls whose answers the kernel has taken.
 *  @param thread  has made a new request; ANY_THREAD: look at the callers in /proc. */
void pages_settle(struct fuse_fs *fs, struct pages_node *node, pid_t thread);

#endif
