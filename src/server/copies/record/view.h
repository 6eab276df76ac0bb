/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The view of a target: which copy serves it, and which others are in sync. It
 * lies in the registry as `targets/ID`, one line of text, and is changed only
 * from the version that was read.
 *
 * A copy in sync has all that any client was told, unless it has lost its
 * memory since, or is stale. To tell that, the text ends with a mark (marks.h)
 * that each copy has confirmed. The leader's is durable on its device, and
 * rises with each change of the view; the others' terms are durable on theirs.
 *
 * The happy path: view_store_open(); view_store_read() or view_store_change();
 * view_store_poll() until done() is called; view_store_close().
 *
 * Threads  the target's reactor.
 * Failure  as registry.h. After a failed change that may have taken effect, the
 *          next one tells what there is.
 */
#ifndef CAPSTAN_SERVER_COPIES_RECORD_VIEW_H
#define CAPSTAN_SERVER_COPIES_RECORD_VIEW_H

#include "registry/registry.h"
#include "map/cluster.h"

#include <stdbool.h>
#include <stdint.h>

#define VIEW_TEXT_MAX 256

struct view {
    uint64_t term;   /* begins with each copy that serves; 0: none did yet */
    uint64_t epoch;  /* changes when unsynced data may be lost */
    unsigned leader; /* the number of the copy that serves */
    uint64_t synced[COPIES_MAX]; /* ids of the copies in sync, the leader
                                    included, by number; 0: not in sync */
};

struct view_store;

/** A read or a change has ended: with 0 or -ESTALE store->now is what there is.
 */
typedef void view_done_fn(struct view_store *store, int rc);

struct view_store {
    struct registry *registry; /* NULL: not open */
    struct view now;
    uint64_t marks[COPIES_MAX]; /* of `now`, by number */
    uint64_t version; /* of `now` in the registry; 0: there is none */
    bool is_known;    /* `now` has been read */
    bool is_doubtful; /* a change was not answered, and may take effect until
                         another one does */
    bool is_busy;     /* a read or a change is under way */
    char error[REGISTRY_TEXT_MAX]; /* why the last one failed, or "" */

    /* Private. */
    struct registry_op op;
    char key[REGISTRY_KEY_MAX];
    char text[VIEW_TEXT_MAX];  /* to be put */
    char found[VIEW_TEXT_MAX]; /* of `now` */
    struct view wanted;
    const char *guard; /* the map's key, or NULL */
    uint64_t map;      /* the version that that key must have */
    view_done_fn *done;
    void *ctx;
};

/** @param ctx  for done(), as store->ctx. @return as registry_open(). */
int view_store_open(struct view_store *store,
                    const struct registry_driver *driver,
                    const struct registry_config *config, uint16_t target,
                    void *ctx);

/** No done() runs any more; a change may take effect yet. Zeroed: allowed. */
void view_store_close(struct view_store *store);

/** One at a time. */
void view_store_read(struct view_store *store, view_done_fn *done);

/** The same as a change, if the cluster map in the registry has this version:
 *  one that a copy is gone from must not be served by it. */
void view_store_claim(struct view_store *store, const struct view *wanted,
                      const uint64_t marks[COPIES_MAX], uint64_t map,
                      view_done_fn *done);

/** From store->now, which must be known. */
void view_store_change(struct view_store *store, const struct view *wanted,
                       const uint64_t marks[COPIES_MAX], view_done_fn *done);

/** How new store->now is. A registry whose view is older than one that a copy
 *  knows was emptied, or put back from a backup. */
uint64_t view_age(const struct view_store *store);

/** @return how many ended. */
int view_store_poll(struct view_store *store);
uint64_t view_store_next_timer(const struct view_store *store);

bool view_is_same(const struct view *a, const struct view *b);

/** @return false: it is no view. */
bool view_parse(const char *text, struct view *view_out);

/** Zeros if the text has none, as that of release 0.2. */
void view_parse_marks(const char *text, uint64_t marks[COPIES_MAX]);

#endif
