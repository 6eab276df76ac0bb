/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file that is renamed, replaced or removed stays readable by its inode, which
 * is kept open as a mount does it. One that is rewritten in place needs a copy:
 * a snapshot, which is a nameless file of the cluster.
 * A clone would not do, since its seal makes the next save fail.
 *
 * All of this is leased, so a killed watcher leaves nothing. While the cluster
 * lacks room for another save, snapshots are emptied and no lease is renewed. But a
 * job's movers can make that room, so its leases end only if writers starve.
 */
#include "repository/watch/hold.h"

#include <errno.h>

#include <capstan/cache.h>
#include <capstan/inode.h>
#include <capstan/mount.h>

#include "base/mem.h"
#include "base/thread.h"
#include "repository/sync/helpers.h"
#include "repository/watch/watch.h"

#define TIMEOUT_SEC 3 /* a silent target must not cost the others' leases */

struct holds {
    pthread_t thread;
    struct thread_stop has_ended;
    pthread_mutex_t lock; /* over the rest, and the use of the session */
    struct capstan_session *session;
    const struct watch_evictor *evictor; /* may be NULL */
    struct commit_numbers kept, snapshots;
    uint64_t bytes; /* the held files', which stand for the size of a save */
    uint64_t free_bytes;
};

/* Free the snapshots' room at once, rather than when their leases end. */
static void empty_snapshots(struct holds *holds)
{
    while (holds->snapshots.count > 0) {
        struct capstan_file *file;
        int rc = capstan_inode_open(
            holds->session, holds->snapshots.all[--holds->snapshots.count],
            CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE, &file, NULL);

        if (rc == 0)
            capstan_file_close(&file);
        else if (rc == -ETIMEDOUT)
            holds->snapshots.count = 0;
    }
}

static void lease(struct holds *holds)
{
    struct capstan_lease_call *call;

    if (capstan_keep_open_start(holds->session, holds->kept.all,
                                holds->kept.count, &call) == 0)
        while (capstan_lease_call_test(&call, NULL) == -EINPROGRESS)
            capstan_session_wait(holds->session, 100000);
}

/* Renew the leases if there is room. Asking for that also makes each target
 * keep removed files until the next renewal. */
static void renew(struct holds *holds)
{
    struct capstan_statfs space;
    bool is_short;

    pthread_mutex_lock(&holds->lock);
    if (capstan_statfs(holds->session, &space) == 0)
        holds->free_bytes = space.free_bytes;
    if ((is_short = holds->free_bytes < holds->bytes + holds->bytes / 2))
        empty_snapshots(holds);
    if (!is_short || (holds->evictor != NULL && !holds->evictor->is_starved))
        lease(holds);
    pthread_mutex_unlock(&holds->lock);
}

static void *keep(void *arg)
{
    struct holds *holds = arg;

    while (!thread_stop_wait(&holds->has_ended, NS_PER_SEC))
        renew(holds);
    empty_snapshots(holds);
    return NULL;
}

static struct holds *holds_create(const struct sync *sync)
{
    struct tool_place place = sync->options.place;
    struct holds *holds = mem_calloc(1, sizeof(*holds));

    place.timeout_sec = TIMEOUT_SEC;
    if (holds != NULL &&
        tool_session_open(&place, &holds->session) == TOOL_OK) {
        capstan_session_set_mount(holds->session);
        holds->evictor = sync->evictor;
        pthread_mutex_init(&holds->lock, NULL);
        thread_stop_init(&holds->has_ended);
        if (pthread_create(&holds->thread, NULL, keep, holds) == 0)
            return holds;
        capstan_session_close(&holds->session);
    }
    free(holds);
    return NULL;
}

/* Get the version of a file that still has a name. */
static int find_version(struct capstan_session *session, struct fs_entry *entry,
                        struct capstan_stat *st)
{
    struct capstan_file *file;
    int rc =
        capstan_inode_open(session, entry->ino, CAPSTAN_OPEN_READ, &file, NULL);

    if (rc == 0) {
        rc = capstan_file_version(file, &entry->version, st);
        capstan_file_close(&file);
    }
    if (rc != 0 || st->nlink == 0)
        entry->version = CAPSTAN_VERSION_UNKNOWN;
    return rc;
}

void hold_find_version(struct capstan_session *session, struct item *item)
{
    struct capstan_stat st;

    if (item->held == NULL || item->entry.is_held)
        return;
    find_version(session, &item->entry, &st);
    item->entry.is_held = true;
    item->held->source = item->entry;
}

int hold_take(struct cutter *cutter, struct cut *cut)
{
    struct holds *holds = NULL;

    for (size_t i = 0; i < cut->tree.count; i++) {
        struct item *item = &cut->tree.items[i];
        const struct item *old;

        if (item->state != ITEM_DUE || item->entry.type != FS_FILE ||
            fs_is_temporary(item->entry.key))
            continue;
        if (holds == NULL &&
            (holds = cut->holds = holds_create(cutter->sync)) == NULL)
            return -1;
        if ((item->held = mem_calloc(1, sizeof(*item->held))) == NULL)
            return tool_fail_memory("--watch");
        item->held->source = item->entry;
        old = inventory_find(&cutter->last->tree, item->entry.key);
        pthread_mutex_lock(&holds->lock);
        commit_numbers_add(&holds->kept, item->entry.ino);
        holds->bytes += item->entry.size;
        if (old != NULL && old->state == ITEM_DONE &&
            old->entry.ino == item->entry.ino &&
            old->entry.size < item->entry.size && !item->history.is_rewritten)
            holds->bytes -= old->entry.size;
        pthread_mutex_unlock(&holds->lock);
    }
    if (holds != NULL)
        renew(holds);
    return 0;
}

bool hold_has_room(struct cutter *cutter, const struct cut *cut)
{
    bool has_room;

    pthread_mutex_lock(&cut->holds->lock);
    has_room = cut->holds->free_bytes / 3 >= cut->holds->bytes;
    pthread_mutex_unlock(&cut->holds->lock);
    if (!has_room && !cutter->lacks_room)
        tool_error(cutter->sync->options.source,
                   "changes faster than it is exported, and the cluster has no "
                   "room for a snapshot; save less often");
    cutter->lacks_room = !has_room;
    return has_room;
}

/* The copy is a temporary file in the source's top, whose name is then removed. It stays
 * open until it is leased: a target that is short of room gives no period of grace. */
void hold_snapshot(struct cutter *cutter, struct cut *cut, struct item *item)
{
    struct sync *sync = cutter->sync;
    struct held *held = item->held;
    struct copy copy = {
        .from = held->source, .to = "snapshot", .commit = held->commit};
    struct copier copier = {.from = sync->from,
                            .to = sync->from,
                            .delegate = helpers_copy,
                            .ctx = sync};
    struct fs_entry made = held->source;
    struct capstan_file *open = NULL;
    struct capstan_stat st;

    file_sweep(&(struct side){sync->session}, tool_remote(sync->from->top));
    copy.from.is_opened_by_ino = held->commit.end == 0;
    copy.from.mode = 0600;
    made.ino = copy_stage(&copier, &copy) == 0 ? copy.out.ino : 0;
    if (made.ino != 0 && find_version(sync->session, &made, &st) == 0 &&
        capstan_inode_open(sync->session, made.ino, CAPSTAN_OPEN_READ, &open,
                           NULL) == 0) {
        made.mark = 0;
        made.is_snapshot = true;
        held->source = made;
        held->commit.outlives_save = false;
        copy_discard(&copier, &copy);
        pthread_mutex_lock(&cut->holds->lock);
        commit_numbers_add(&cut->holds->kept, st.ino);
        commit_numbers_add(&cut->holds->snapshots, st.ino);
        lease(cut->holds);
        pthread_mutex_unlock(&cut->holds->lock);
    }
    copy_discard(&copier, &copy);
    capstan_file_close(&open);
    copier_fini(&copier);
}

void hold_release(struct cut *cut)
{
    struct holds *holds = cut->holds;

    if (holds == NULL)
        return;
    for (size_t i = 0; i < cut->tree.count; i++) {
        struct item *item = &cut->tree.items[i];

        if (item->held != NULL)
            free(item->held->bytes);
        free(item->held);
        item->held = NULL;
    }
    thread_stop_raise(&holds->has_ended);
    pthread_join(holds->thread, NULL);
    capstan_session_close(&holds->session);
    free(holds->kept.all);
    free(holds->snapshots.all);
    free(holds);
    cut->holds = NULL;
}
