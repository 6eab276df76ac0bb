/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and changes a target's view: which copy serves, and which are in sync.
 * It lies in the registry as `targets/ID`, one line of text, and is changed
 * only from the version that was read.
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

/**
 * Callback at the end of a read or a change. With 0 or -ESTALE, store->now is
 * the current view.
 */
typedef void view_done_fn(struct view_store *store, int rc);

struct view_store {
    struct registry *registry; /* NULL: not open */
    struct view now;
    uint64_t marks[COPIES_MAX]; /* of `now`, by number */
    uint64_t version;           /* of `now` in the registry; 0: there is none */
    bool is_known;              /* `now` has been read */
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

/**
 * Open the store of a target's view.
 * @param ctx  for done(), as store->ctx.
 * @return as registry_open().
 */
int view_store_open(struct view_store *store,
                    const struct registry_driver *driver,
                    const struct registry_config *config, uint16_t target,
                    void *ctx);

/**
 * Close the store. No done() runs any more, but a pending change may still take
 * effect. A zeroed store is allowed.
 */
void view_store_close(struct view_store *store);

/** Start reading the view. Only one read or change may run at a time. */
void view_store_read(struct view_store *store, view_done_fn *done);

/**
 * As view_store_change(), but only if the cluster map in the registry has the
 * version `map`, so that a copy which was removed cannot begin to serve.
 */
void view_store_claim(struct view_store *store, const struct view *wanted,
                      const uint64_t marks[COPIES_MAX], uint64_t map,
                      view_done_fn *done);

/** Start replacing store->now, which must be known, by compare-and-swap. */
void view_store_change(struct view_store *store, const struct view *wanted,
                       const uint64_t marks[COPIES_MAX], view_done_fn *done);

/**
 * Return a number that orders views: higher is newer. A registry whose view is
 * older than one that a copy knows was emptied, or restored from a backup.
 */
uint64_t view_age(const struct view_store *store);

/** Run done() of a finished read or change. @return how many ended. */
int view_store_poll(struct view_store *store);
uint64_t view_store_next_timer(const struct view_store *store);

bool view_is_same(const struct view *a, const struct view *b);

/** Parse the text of a view. @return false if it is malformed. */
bool view_parse(const char *text, struct view *view_out);

/**
 * Parse the marks in a view's text; zeros if it has none.
 */
void view_parse_marks(const char *text, uint64_t marks[COPIES_MAX]);

#endif
