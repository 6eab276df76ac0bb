/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open files, in lists by a hash of their inode. One lock guards the lists and the
 * counts of users; no call of the library is made under it.
 *
 * When the last user leaves, the calling thread closes the file of its own
 * session and leaves the others to their threads. None of these closes brings
 * anything to the device: that was done when the program closed (file.c).
 */
#include "mount/open.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "mount/lock_leases.h"

#include <capstan/mount.h>

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <utlist.h>

#define SLOTS 256u

struct opens {
    struct handles *handles;
    pthread_mutex_t lock;
    size_t count;
    struct open_slot {
        struct open_file *files;
        uint64_t ino,
            name; /* the last lookup, whose file is often opened next */
    } slots[SLOTS];
};

struct opens *opens_create(struct handles *handles)
{
    struct opens *opens = mem_calloc(1, sizeof(*opens));

    if (opens != NULL)
        *opens = (struct opens){handles, .lock = PTHREAD_MUTEX_INITIALIZER};
    return opens;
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

static struct open_slot *lock_slot(struct opens *opens, uint64_t ino)
{
    pthread_mutex_lock(&opens->lock);
    return &opens->slots[(ino ^ (ino >> 48)) % SLOTS];
}

/* Return the first opening of an inode from `file` on, or NULL. */
static struct open_file *seek(struct open_file *file, uint64_t ino)
{
    while (file != NULL && file->ino != ino)
        file = file->next;
    return file;
}

static void enter(struct opens *opens, struct open_file *file)
{
    struct open_slot *slot = lock_slot(opens, file->record->ino);

    file->ino = file->record->ino;
    file->flags = file->record->flags;
    file->users = 1;
    file->name = slot->ino == file->ino ? slot->name : 0;
    DL_APPEND(slot->files, file);
    opens->count++;
    pthread_mutex_unlock(&opens->lock);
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
        opened->opened_ns = mount_now();
        enter(opens, opened);
        *file_out = opened;
        return 0;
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
    int rc = file != NULL ? capstan_opened_load(&record->file, &file->opened)
                          : -ENOMEM;

    if (rc != 0) {
        free(file);
        return rc;
    }
    file->record = record;
    enter(opens, file);
    *file_out = file;
    return 0;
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
    struct open_slot *slot = lock_slot(opens, file->ino);
    bool is_last = --file->users == 0;

    if (is_last)
        DL_DELETE(slot->files, file);
    opens->count -= is_last;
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
    struct open_file *file;
    uint64_t *inos;

    *count_out = 0;
    pthread_mutex_lock(&opens->lock);
    inos = mem_calloc(opens->count + 1, sizeof(*inos));
    for (unsigned i = 0; inos != NULL && i < SLOTS; i++)
        DL_FOREACH (opens->slots[i].files, file) /* the oldest first */
            if (file->opened_ns <= before_ns &&
                file == seek(opens->slots[i].files, file->ino))
                inos[(*count_out)++] = file->ino;
    pthread_mutex_unlock(&opens->lock);
    return inos;
}

void opens_mark(struct opens *opens, uint64_t ino, struct open_marks marks)
{
    for (struct open_file *file = seek(lock_slot(opens, ino)->files, ino);
         file != NULL; file = seek(file->next, ino)) {
        if (marks.is_changed && file->first_write == FIRST_ONLY)
            file->is_dirty = true;
        if (marks.is_changed)
            opens_pass_first(file);
        if (marks.is_set_id)
            file->is_set_id = true;
        if (marks.error != 0 && (file->flags & CAPSTAN_OPEN_WRITE))
            file->record->error = marks.error;
    }
    pthread_mutex_unlock(&opens->lock);
}

void opens_named(struct opens *opens, uint64_t ino, uint64_t dir,
                 const char *name)
{
    struct open_slot *slot = lock_slot(opens, ino);

    slot->ino = ino;
    slot->name = hash_name(dir, name, strlen(name));
    for (struct open_file *file = seek(slot->files, ino); file != NULL;
         file = seek(file->next, ino))
        file->name = slot->name;
    pthread_mutex_unlock(&opens->lock);
}

/* True if a name may be that of an open file. Several may have been seen under it,
 * of which all but one have lost it since. */
static bool is_named(struct opens *opens, uint64_t name)
{
    const struct open_file *file = NULL;

    pthread_mutex_lock(&opens->lock);
    for (unsigned i = 0; opens->count > 0 && file == NULL && i < SLOTS; i++)
        DL_FOREACH (opens->slots[i].files, file)
            if (file->name == 0 || file->name == name)
                break;
    pthread_mutex_unlock(&opens->lock);
    return file != NULL;
}

/* Return an inode's next opening, or NULL, with the caller among its users.
 * @param file  NULL: the first one. */
static struct open_file *get_next(struct opens *opens, uint64_t ino,
                                  struct open_file *file)
{
    const struct open_slot *slot = lock_slot(opens, ino);

    file = seek(file != NULL ? file->next : slot->files, ino);
    if (file != NULL)
        file->users++;
    pthread_mutex_unlock(&opens->lock);
    return file;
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

    if (!is_named(opens, hash_name(dir, name, strlen(name))))
        return 0;
    rc = capstan_lookup_at(session, dir, name, CAPSTAN_LOOKUP_QUICK, &stat);
    if (rc != 0)
        return rc == -ETIMEDOUT ? rc : 0;
    for (file = get_next(opens, stat.ino, NULL); file != NULL; file = next) {
        /* one that cannot be held is as if it had been opened too late */
        (void)opens_file(file, &ours);
        file->is_held = true;
        next = get_next(opens, stat.ino, file);
        opens_end(opens, file);
    }
    return 0;
}
