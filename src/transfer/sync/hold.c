/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file that is renamed, replaced or removed stays readable by its inode, which
 * is kept open as a mount does it. One that is rewritten in place needs a copy:
 * a small marker in memory, any other as a snapshot, a nameless file of the
 * cluster. A clone would not do, since its seal makes the next save fail.
 *
 * All of this is leased, so a killed watcher leaves nothing. While the cluster
 * lacks room for another save, snapshots are emptied and no lease is renewed.
 */
#include "transfer/sync/hold.h"

#include <errno.h>
#include <time.h>

#include <capstan/cache.h>
#include <capstan/inode.h>
#include <capstan/mount.h>

#include "base/mem.h"
#include "transfer/sync/helpers.h"
#include "transfer/sync/watch.h"

#define MARKER_MAX (64u << 10)
#define TIMEOUT_SEC 3 /* a silent target must not cost the others' leases */

struct inodes {
    uint64_t *inos;
    size_t count, room;
};

struct holds {
    pthread_t thread;
    pthread_mutex_t lock; /* over the rest, and the use of the session */
    pthread_cond_t has_ended;
    struct capstan_session *session;
    struct inodes kept, snapshots;
    uint64_t bytes; /* the held files', which stand for the size of a save */
    uint64_t free_bytes;
    bool is_over;
};

static void add(struct inodes *list, uint64_t ino)
{
    if (mem_reserve(&list->inos, &list->room, list->count + 1, sizeof(ino)) ==
        0)
        list->inos[list->count++] = ino;
}

/* Free the snapshots' room at once, rather than when their leases end. */
static void empty_snapshots(struct holds *holds)
{
    while (holds->snapshots.count > 0) {
        struct capstan_file *file;
        int rc = capstan_inode_open(
            holds->session, holds->snapshots.inos[--holds->snapshots.count],
            CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_TRUNCATE, &file, NULL);

        if (rc == 0)
            capstan_file_close(&file);
        else if (rc == -ETIMEDOUT)
            holds->snapshots.count = 0;
    }
}

/* Renew the leases if there is room. Asking for that also makes each target
 * keep removed files until the next renewal. */
static void renew(struct holds *holds)
{
    struct capstan_lease_call *call;
    struct capstan_statfs space;

    if (capstan_statfs(holds->session, &space) == 0)
        holds->free_bytes = space.free_bytes;
    if (holds->free_bytes < holds->bytes + holds->bytes / 2)
        empty_snapshots(holds);
    else if (capstan_keep_open_start(holds->session, holds->kept.inos,
                                     holds->kept.count, &call) == 0)
        while (capstan_lease_call_test(&call, NULL) == -EINPROGRESS)
            capstan_session_wait(holds->session, 100000);
}

static void *keep(void *arg)
{
    struct holds *holds = arg;
    struct timespec due;

    pthread_mutex_lock(&holds->lock);
    while (!holds->is_over) {
        clock_gettime(CLOCK_MONOTONIC, &due);
        due.tv_sec++;
        if (pthread_cond_clockwait(&holds->has_ended, &holds->lock,
                                   CLOCK_MONOTONIC, &due) != 0)
            renew(holds);
    }
    empty_snapshots(holds);
    pthread_mutex_unlock(&holds->lock);
    return NULL;
}

static struct holds *holds_create(struct tool_place place)
{
    struct holds *holds = mem_calloc(1, sizeof(*holds));

    place.timeout_sec = TIMEOUT_SEC;
    if (holds != NULL &&
        tool_session_open(&place, &holds->session) == TOOL_OK) {
        capstan_session_set_mount(holds->session);
        pthread_mutex_init(&holds->lock, NULL);
        pthread_cond_init(&holds->has_ended, NULL);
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

/* Hold one file. @return false if its servers do not answer. */
static bool hold_item(struct sync *sync, struct item *item)
{
    struct holds *holds = sync->watch->holds;
    struct fs_entry *entry = &item->entry;
    bool is_small = entry->size <= MARKER_MAX && publish_is_marker(entry->key);
    struct held *held =
        mem_calloc(1, sizeof(*held) + is_small * (entry->size + 1));
    struct capstan_stat st;

    if (held == NULL || find_version(sync->session, entry, &st) == -ETIMEDOUT) {
        free(held);
        return false;
    }
    item->held = held;
    entry->is_held = true;
    held->source = *entry;
    if (is_small && fs_read(sync->from, entry, 0, held + 1, entry->size) == 0)
        held->bytes = (char *)(held + 1);
    pthread_mutex_lock(&holds->lock);
    add(&holds->kept, entry->ino);
    holds->bytes += entry->size;
    pthread_mutex_unlock(&holds->lock);
    return true;
}

void hold_take(struct sync *sync, enum item_state state)
{
    struct watch *watch = sync->watch;

    for (size_t i = 0; i < watch->known.count; i++) {
        struct item *item = &watch->known.items[i];

        if (item->state != state || item->entry.type != FS_FILE ||
            item->held != NULL || publish_is_log(item->entry.key) ||
            fs_is_temporary(item->entry.key))
            continue;
        if (watch->holds == NULL &&
            (watch->holds = holds_create(sync->options.place)) == NULL)
            return;
        if (!hold_item(sync, item))
            break;
    }
    if (watch->holds == NULL)
        return;
    pthread_mutex_lock(&watch->holds->lock);
    renew(watch->holds);
    pthread_mutex_unlock(&watch->holds->lock);
}

/* Copy a file to a temporary one in the source's top, and remove that name. */
static int snapshot(struct worker *worker, void *job)
{
    struct held *held = job;
    struct copy copy = {.from = held->source, .to = "snapshot"};
    struct fs_entry made = held->source;
    struct copier copier = {.delegate = helpers_copy};
    struct capstan_stat st;
    struct sync *sync;

    if (worker == NULL)
        return 0;
    copier.ctx = sync = worker->pass->sync;
    copier.from = copier.to = worker->from;
    if (held->commit.end == 0)
        held->commit = fs_commit_find(worker->from, &copy.from, false);
    copy.commit = held->commit;
    copy.from.mode = 0600;
    made.ino = copy_stage(&copier, &copy) == 0 ? copy.out.ino : 0;
    if (made.ino != 0 && find_version(worker->session, &made, &st) == 0) {
        struct holds *holds = sync->watch->holds;

        held->source = made;
        held->source.token = st.token;
        held->commit.outlives_save = false;
        pthread_mutex_lock(&holds->lock);
        add(&holds->kept, st.ino);
        add(&holds->snapshots, st.ino);
        pthread_mutex_unlock(&holds->lock);
    }
    copy_discard(&copier, &copy);
    copier_fini(&copier);
    return 0;
}

void hold_snapshot(struct pass *pass)
{
    struct watch *watch = pass->sync->watch;
    bool has_room;

    if (watch->holds == NULL)
        return;
    pthread_mutex_lock(&watch->holds->lock);
    has_room = watch->holds->free_bytes / 3 >= watch->holds->bytes;
    pthread_mutex_unlock(&watch->holds->lock);
    if (!has_room && !watch->lacks_room)
        tool_error(pass->sync->options.source,
                   "changes faster than it is exported, and the cluster has no "
                   "room for a snapshot; save less often");
    watch->lacks_room = !has_room;
    file_sweep(&(struct side){pass->sync->session},
               tool_remote(pass->sync->from->top));
    for (size_t i = 0; has_room && i < pass->source->count; i++) {
        struct item *item = &pass->source->items[i];

        if (item->state == ITEM_COPY && item->history.is_rewritten &&
            item->held != NULL && item->held->bytes == NULL)
            pass_add(pass, snapshot, item->held);
    }
    pass_wait(pass);
}

void hold_release(struct sync *sync)
{
    struct watch *watch = sync->watch;
    struct holds *holds = watch->holds;

    if (holds == NULL)
        return;
    for (size_t i = 0; i < watch->known.count; i++) {
        free(watch->known.items[i].held);
        watch->known.items[i].held = NULL;
    }
    pthread_mutex_lock(&holds->lock);
    holds->is_over = true;
    pthread_cond_signal(&holds->has_ended);
    pthread_mutex_unlock(&holds->lock);
    pthread_join(holds->thread, NULL);
    capstan_session_close(&holds->session);
    free(holds->kept.inos);
    free(holds->snapshots.inos);
    free(holds);
    watch->holds = NULL;
}
