/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the mount knows of the kernel's cache of each file, for pages.c, refresh.c
 * and parked.c.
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

#define SPARE_SESSIONS 4u

struct pages_node {
    uint64_t ino; /* key */
    UT_hash_handle hh;
    uint64_t version; /* from before any of its pages was read */
    uint64_t spoils;
    uint64_t size, size_version; /* that the kernel was last told */
    _Atomic uint64_t cut; /* the mount's changes at its last truncation */
    uint64_t stamp;       /* unique; each recall gives a new one */
    uint64_t
        granted_version; /* the file's, until the next recall; or unknown */
    _Atomic uint64_t silent_ns; /* until then, a server counts as silent */
    /* Calls that may extend the file, and the thread of the last one. */
    _Atomic uint64_t writes_begun, writes_ended;
    _Atomic pid_t writer;
    uint64_t shown_size; /* the kernel had it when stat(2) last showed it */
    unsigned opens, cached_opens, writers;
    unsigned updaters; /* openings for both reading and writing */
    unsigned cached_updaters;
    struct capstan_opened
        *opened;    /* since its first updater; to compare pages */
    int error;      /* of a write-back, for the next close of an updater */
    bool has_pages; /* perhaps */
    bool is_kept;   /* beyond the last close */
    bool is_quick;  /* cached reads mostly ask nobody */
    bool is_refreshing;
    uint64_t job;        /* the number of the running refresh; or 0 */
    uint64_t lent_ns;    /* a loan ends by then; 0: it was taken back */
    uint64_t used_ns;    /* when servers last heard of a read; 0: never */
    uint64_t fetched;    /* bytes, for pages or past the mount */
    uint64_t bypass_ns;  /* the end of the leases of ATTR_BYPASS */
    uint64_t no_caps_ns; /* until then, it lacks capabilities */
};

struct pages {
    pthread_mutex_t lock; /* no server is asked under it */
    struct pages_node *nodes;
    uint64_t stamp; /* the last one that a node has got */
    struct capstan_session *spares[SPARE_SESSIONS]; /* to compare pages */
    unsigned nspares;
    /* The rest is for parked.c. */
    struct parked *parked;
    uint64_t njobs; /* so far */
    unsigned nthreads;
    pthread_cond_t resumed; /* a job has ended */
    pthread_t watcher;
    pthread_cond_t watcher_due;
    bool has_watcher, is_watcher_idle;
};

/** True if another client may have changed the file since its pages were read. */
static inline bool pages_have_changed(const struct pages_node *node,
                                      const struct file_state *state)
{
    return node->has_pages && (state->version == CAPSTAN_VERSION_UNKNOWN ||
                               state->version != node->version);
}

struct pages_node *pages_find(struct pages *pages, uint64_t ino);

/** Take the lock. @return the inode's node, or NULL. */
struct pages_node *pages_lock(struct pages *pages, uint64_t ino);

/** Find or make a node. @return NULL without memory. */
struct pages_node *pages_need(struct pages *pages, uint64_t ino);

/** Free a node unless it is in use, kept or lent. */
void pages_let_go(struct pages *pages, struct pages_node *node);

#endif
