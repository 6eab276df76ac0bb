/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A new set is written whole before the old one goes. So a daemon that dies meanwhile
 * leaves one that is complete.
 */
#include "mount/lock_records.h"

#include "base/mem.h"
#include "base/number.h"
#include "mount/lock_leases.h"
#include "mount/lock_ops.h"

#include <errno.h>
#include <stdlib.h>

static void give_all(struct lock_records *all, struct lock_record **records,
                     size_t count)
{
    for (size_t i = 0; i < count; i++)
        records_give(&all->records, records[i]);
}

void lock_records_drop(struct lock_records *all, struct lock_set *set)
{
    give_all(all, set->records, set->nrecords);
    free(set->records);
    set->records = NULL;
    set->nrecords = 0;
}

void lock_records_lose(struct lock_records *all, const struct lock_set *set)
{
    for (size_t i = 0; i < set->table.count; i++) {
        struct handle_record *handle =
            handles_record(&all->fs->handles, set->table.locks[i].user->fh);

        if (handle != NULL)
            handle->has_lost_locks = true;
    }
}

static void fill(struct lock_record *record, const struct held_lock *lock)
{
    record->fh = lock->user->fh;
    record->stamp = lock->user->stamp;
    record->is_unchecked = lock->user->lapses != lock->user->checked;
    record->owner = lock->owner;
    record->first = lock->range.first;
    record->last = lock->range.last;
    record->flags = lock->range.flags;
    record->pid = lock->pid;
}

void lock_records_save(struct lock_records *all, struct lock_set *set)
{
    size_t count = greatest(set->table.count, 1), done = 0;
    struct lock_record **records = mem_calloc(count, sizeof(*records)), *record;

    all->serial++;
    while (records != NULL && done < count &&
           (record = records_take(&all->records)) != NULL) {
        record->serial = all->serial;
        record->count = count;
        record->until_ns = set->until_ns;
        if (set->table.count > 0)
            fill(record, &set->table.locks[done]);
        record->ino = set->ino;
        records[done++] = record;
    }
    if (done < count)
        lock_records_lose(all, set);
    lock_records_drop(all, set);
    set->records = records;
    set->nrecords = done;
}

void lock_records_renew(const struct lock_set *set)
{
    for (size_t i = 0; i < set->nrecords; i++)
        set->records[i]->until_ns = set->until_ns;
}

/*
 * Loading.
 */

/* By file, and the newest set first. */
static int by_set(const void *left, const void *right)
{
    const struct lock_record *a = *(struct lock_record *const *)left;
    const struct lock_record *b = *(struct lock_record *const *)right;

    if (a->ino != b->ino)
        return a->ino < b->ino ? -1 : 1;
    return (a->serial < b->serial) - (a->serial > b->serial);
}

/* A lock whose open file has been closed meanwhile is left out. */
static int add_lock(struct fuse_fs *fs, struct lock_set *set,
                    const struct lock_record *record)
{
    struct open_file *file = handles_find(&fs->handles, record->fh);
    struct lock_user *user;

    if (file == NULL || file->record->has_lost_locks)
        return 0;
    user = fs_locks_user(fs, file);
    if (user == NULL)
        return -ENOMEM;
    user->until_ns = set->until_ns;
    user->stamp = record->stamp;
    user->uid = UINT32_MAX;
    user->lapses = record->is_unchecked;
    set->table.locks[set->table.count++] =
        (struct held_lock){{record->first, record->last, record->flags},
                           record->owner,
                           user,
                           record->pid};
    return 0;
}

static int load_set(struct lock_records *all, struct lock_record **records,
                    size_t count, struct lock_set *set)
{
    int rc = 0;

    *set = (struct lock_set){
        .ino = records[0]->ino,
        .table.locks = mem_calloc(count, sizeof(*set->table.locks)),
        .until_ns = records[0]->until_ns,
        .records = mem_calloc(count, sizeof(*set->records))};
    if (set->table.locks == NULL || set->records == NULL)
        rc = -ENOMEM;
    for (; rc == 0 && set->nrecords < count; set->nrecords++) {
        set->records[set->nrecords] = records[set->nrecords];
        rc = add_lock(all->fs, set, records[set->nrecords]);
    }
    if (rc != 0) {
        free(set->table.locks);
        free(set->records);
    }
    return rc;
}

int lock_records_init(struct lock_records *all, struct fuse_fs *fs,
                      int (*take)(void *ctx, const struct lock_set *set),
                      void *ctx)
{
    struct lock_record **list, *record = NULL;
    struct lock_set set = {.ino = 0};
    size_t total = 0, count;
    int rc = records_init(&all->records, fs->state->parts[PART_LOCKS]);

    all->fs = fs;
    if (rc != 0 ||
        (list = mem_calloc(all->records.pool.count + 1, sizeof(*list))) == NULL)
        return -ENOMEM;
    while ((record = records_next(&all->records.place, record)) != NULL) {
        all->serial = greatest(all->serial, record->serial);
        list[total++] = record;
    }
    qsort(list, total, sizeof(*list), by_set);
    for (size_t at = 0; rc == 0 && at < total; at += count) {
        for (count = 1;
             at + count < total && by_set(&list[at], &list[at + count]) == 0;
             count++)
            ;
        if (list[at]->ino == set.ino || list[at]->count != count)
            give_all(all, list + at, count);
        else if ((rc = load_set(all, list + at, count, &set)) == 0)
            rc = take(ctx, &set);
    }
    free(list);
    return rc;
}
