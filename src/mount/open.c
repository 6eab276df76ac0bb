/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open files, by inode number. One lock guards the table, the lists and the
 * counts of users; no call of the library is made under it.
 *
 * When the last user leaves, the calling thread closes the file of its own
 * session and leaves the others to their threads. None of these closes brings
 * anything to the device: that was done when the program closed (file.c).
 */
#include "mount/open.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/table.h"
#include "mount/lock_leases.h"

#include <capstan/mount.h>

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <utlist.h>

#define NAME_MAX_LEN 255
#define SEEN_SLOTS 256u

/* The name under which an inode was last seen. */
struct seen {
    uint64_t ino;
    uint64_t dir; /* 0: not known */
    char name[NAME_MAX_LEN + 1];
};

struct open_node {
    uint64_t ino; /* key */
    uint64_t opened_ns;
    struct seen seen;
    struct open_file *files;
    UT_hash_handle hh;
};

struct opens {
    struct handles *handles;
    pthread_mutex_t lock;
    struct open_node *nodes;
    /* What was looked up is often opened next: by its number modulo this. */
    struct seen seen[SEEN_SLOTS];
};

int opens_create(struct handles *handles, struct opens **opens_out)
{
    struct opens *opens = mem_calloc(1, sizeof(*opens));

    if (opens == NULL)
        return -ENOMEM;
    opens->handles = handles;
    pthread_mutex_init(&opens->lock, NULL);
    *opens_out = opens;
    return 0;
}

static void file_free(struct open_file *file)
{
    capstan_opened_free(&file->opened);
    free(file->more_files);
    free(file);
}

/* Return the place of a worker's handle, or NULL without memory. */
static struct capstan_file **handle_of(struct open_file *file, unsigned index)
{
    struct capstan_file **more, **none = NULL;

    if (index < WORKERS_USUAL)
        return &file->files[index];
    if (file->more_files == NULL) {
        more = mem_calloc(WORKERS_MAX, sizeof(*more));
        if (more == NULL)
            return NULL;
        if (!atomic_compare_exchange_strong(&file->more_files, &none, more))
            free(more);
    }
    return &file->more_files[index];
}

static void drop_node(struct opens *opens, struct open_node *node)
{
    HASH_DEL(opens->nodes, node);
    free(node);
}

void opens_destroy(struct opens **opens_p)
{
    struct opens *opens = *opens_p;
    struct open_node *node, *next;
    struct open_file *file, *next_file;

    if (opens == NULL)
        return;
    *opens_p = NULL;
    /* sessions are gone by now, and the files of theirs with them */
    HASH_ITER(hh, opens->nodes, node, next)
    {
        DL_FOREACH_SAFE(node->files, file, next_file)
        file_free(file);
        drop_node(opens, node);
    }
    pthread_mutex_destroy(&opens->lock);
    free(opens);
}

static struct seen *seen_slot(struct opens *opens, uint64_t ino)
{
    return &opens->seen[(ino ^ (ino >> 48)) % SEEN_SLOTS];
}

static struct open_node *find(struct opens *opens, uint64_t ino)
{
    struct open_node *node;

    HASH_FIND(hh, opens->nodes, &ino, sizeof(ino), node);
    return node;
}

static struct open_node *need_node(struct opens *opens, uint64_t ino)
{
    struct open_node *node = find(opens, ino);

    if (node != NULL)
        return node;
    node = mem_calloc(1, sizeof(*node));
    if (node == NULL)
        return NULL;
    node->ino = ino;
    node->opened_ns = clock_now(clock_real());
    if (seen_slot(opens, ino)->ino == ino)
        node->seen = *seen_slot(opens, ino);
    HASH_ADD(hh, opens->nodes, ino, sizeof(node->ino), node);
    if (node->hh.tbl != NULL)
        return node;
    free(node);
    return NULL;
}

/* @return false: there is no memory. */
static bool enter(struct opens *opens, struct open_file *file, bool is_old)
{
    struct open_node *node;

    file->ino = file->record->ino;
    file->flags = file->record->flags;
    file->users = 1;
    pthread_mutex_lock(&opens->lock);
    node = need_node(opens, file->ino);
    if (node != NULL)
        DL_APPEND(node->files, file);
    if (node != NULL && is_old)
        node->opened_ns = 0;
    pthread_mutex_unlock(&opens->lock);
    return node != NULL;
}

int opens_add(struct opens *opens, struct capstan_file *file, uint64_t ino,
              unsigned flags, struct open_file **file_out)
{
    struct handle_record *record = handles_take(opens->handles, ino);
    struct open_file *opened = mem_calloc(1, sizeof(*opened));
    struct capstan_file **handle =
        opened != NULL ? handle_of(opened, worker_self()->index) : NULL;

    if (record != NULL && handle != NULL &&
        capstan_file_opened(file, &opened->opened) == 0) {
        record->flags = flags;
        capstan_opened_save(opened->opened, &record->file);
        opened->record = record;
        opened->pool = worker_self()->pool;
        *handle = file;
        capstan_file_share(file, &record->unsynced);
        if (enter(opens, opened, false)) {
            *file_out = opened;
            return 0;
        }
    }
    if (opened != NULL)
        file_free(opened);
    capstan_file_close(&file);
    handles_give(opens->handles, record);
    return record != NULL ? -ENOMEM : -ENFILE;
}

int opens_restore(struct opens *opens, struct handle_record *record,
                  struct open_file **file_out)
{
    struct open_file *file = mem_calloc(1, sizeof(*file));
    int rc = -ENOMEM;

    if (file == NULL)
        return rc;
    file->record = record;
    rc = capstan_opened_load(&record->file, &file->opened);
    if (rc == 0 && !enter(opens, file, true))
        rc = -ENOMEM;
    if (rc != 0)
        file_free(file);
    else
        *file_out = file;
    return rc;
}

static void close_all(struct open_file *file)
{
    struct worker *self = worker_self();
    unsigned count = file->more_files != NULL ? WORKERS_MAX : WORKERS_USUAL;

    for (unsigned i = 0; i < count; i++) {
        struct capstan_file **handle = handle_of(file, i);

        if (self != NULL && i == self->index)
            capstan_file_close(handle);
        else if (*handle != NULL)
            thread_pool_close_later(file->pool, i, *handle, file->is_held);
    }
}

void opens_end(struct opens *opens, struct open_file *file)
{
    bool is_last;

    pthread_mutex_lock(&opens->lock);
    is_last = --file->users == 0;
    if (is_last) {
        struct open_node *node = find(opens, file->ino);

        DL_DELETE(node->files, file);
        if (node->files == NULL)
            drop_node(opens, node);
    }
    pthread_mutex_unlock(&opens->lock);
    if (!is_last)
        return;
    close_all(file);
    handles_give(opens->handles, file->record);
    file_free(file);
}

int opens_file(struct open_file *file, struct capstan_file **file_out)
{
    struct capstan_file **slot = handle_of(file, worker_self()->index);
    const struct lock_user *user = file->lock_user;
    int rc = 0;

    if (slot == NULL)
        return -ENOMEM;
    if (*slot == NULL) {
        rc = capstan_opened_open(worker_self()->session, file->opened,
                                 file->flags | CAPSTAN_OPEN_NOSYNC, slot);
        file->pool = worker_self()->pool;
        if (rc == 0)
            capstan_file_share(*slot, &file->record->unsynced);
    }
    if (rc == 0)
        capstan_file_write_under(*slot, user != NULL ? &user->until_ns : NULL);
    *file_out = *slot;
    return rc;
}

uint64_t *opens_list(struct opens *opens, uint64_t before_ns, size_t *count_out)
{
    const struct open_node *node;
    uint64_t *inos;

    *count_out = 0;
    pthread_mutex_lock(&opens->lock);
    inos = mem_calloc(HASH_COUNT(opens->nodes) + 1, sizeof(*inos));
    for (node = opens->nodes; /* the oldest first */
         inos != NULL && node != NULL && node->opened_ns <= before_ns;
         node = node->hh.next)
        inos[(*count_out)++] = node->ino;
    pthread_mutex_unlock(&opens->lock);
    return inos;
}

void opens_mark_set_id(struct opens *opens, uint64_t ino)
{
    struct open_node *node;

    pthread_mutex_lock(&opens->lock);
    node = find(opens, ino);
    for (struct open_file *file = node != NULL ? node->files : NULL; file != NULL;
         file = file->next)
        file->is_set_id = true;
    pthread_mutex_unlock(&opens->lock);
}

void opens_mark_changed(struct opens *opens, uint64_t ino)
{
    struct open_node *node;

    pthread_mutex_lock(&opens->lock);
    node = find(opens, ino);
    for (struct open_file *file = node != NULL ? node->files : NULL;
         file != NULL; file = file->next) {
        if (file->first_write == FIRST_ONLY)
            file->is_dirty = true;
        opens_pass_first(file);
    }
    pthread_mutex_unlock(&opens->lock);
}

void opens_note_error(struct opens *opens, uint64_t ino, int rc)
{
    const struct open_node *node;

    pthread_mutex_lock(&opens->lock);
    node = find(opens, ino);
    for (const struct open_file *file = node != NULL ? node->files : NULL;
         file != NULL; file = file->next)
        if (file->flags & CAPSTAN_OPEN_WRITE)
            file->record->error = rc;
    pthread_mutex_unlock(&opens->lock);
}

static void see(struct seen *seen, uint64_t ino, uint64_t dir, const char *name)
{
    seen->ino = ino;
    seen->dir = dir;
    memcpy(seen->name, name, strlen(name) + 1);
}

void opens_named(struct opens *opens, uint64_t ino, uint64_t dir,
                 const char *name)
{
    struct open_node *node;

    if (strlen(name) > NAME_MAX_LEN)
        return;
    pthread_mutex_lock(&opens->lock);
    node = find(opens, ino);
    see(node != NULL ? &node->seen : seen_slot(opens, ino), ino, dir, name);
    pthread_mutex_unlock(&opens->lock);
}

/* Might the name be that of an open file? Several may have been seen under it,
 * of which all but one have lost it since. */
static bool is_named(struct opens *opens, uint64_t dir, const char *name)
{
    struct open_node *node, *next;
    bool is_one = false;

    pthread_mutex_lock(&opens->lock);
    HASH_ITER(hh, opens->nodes, node, next)
    {
        is_one = node->seen.dir == 0 ||
                 (node->seen.dir == dir && strcmp(node->seen.name, name) == 0);
        if (is_one)
            break;
    }
    pthread_mutex_unlock(&opens->lock);
    return is_one;
}

/* An opening of an inode, with us among its users; NULL: it is not open. */
static struct open_file *get(struct opens *opens, uint64_t ino)
{
    struct open_file *file = NULL;
    struct open_node *node;

    pthread_mutex_lock(&opens->lock);
    node = find(opens, ino);
    if (node != NULL) {
        file = node->files;
        file->users++;
    }
    pthread_mutex_unlock(&opens->lock);
    return file;
}

/* The next one of the same inode, with us among its users. */
static struct open_file *get_next(struct opens *opens, struct open_file *file)
{
    struct open_file *next;

    pthread_mutex_lock(&opens->lock);
    next = file->next;
    if (next != NULL)
        next->users++;
    pthread_mutex_unlock(&opens->lock);
    return next;
}

/* All that are open, for any of them may be the last to be closed; the session
 * holds the inode as long as it has one of them. Which inode the name stands
 * for is asked, and the session then believes that too. */
int opens_hold(struct opens *opens, struct capstan_session *session,
               uint64_t dir, const char *name)
{
    struct open_file *file, *next;
    struct capstan_file *ours;
    struct capstan_stat stat;
    int rc;

    if (!is_named(opens, dir, name))
        return 0;
    rc = capstan_lookup_at(session, dir, name, CAPSTAN_LOOKUP_QUICK, &stat);
    if (rc != 0)
        return rc == -ETIMEDOUT ? rc : 0;
    for (file = get(opens, stat.ino); file != NULL; file = next) {
        /* one that cannot be held is as if it had been opened too late */
        (void)opens_file(file, &ours);
        file->is_held = true;
        next = get_next(opens, file);
        opens_end(opens, file);
    }
    return 0;
}
