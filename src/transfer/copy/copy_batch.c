/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The steps of copy.c for many small files at once:
 *
 *   1. Read each source into memory, and see that it is the listed version.
 *   2. Stage the copies, durably. The cluster's files get their attributes.
 *   3. For those whose turn has come: see that the destination is as it was
 *      listed, and rename.
 *
 * Sparse files are left to copy.c.
 * With `overwrites`, a batch handles only a free name in the cluster, or a file
 * there that output_overwrite() would replace without further checks.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/format.h"
#include "base/mem.h"
#include "transfer/fs/batch.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/holes.h"
#include "transfer/copy/copy.h"
#include "console/tool.h"

#define SET_OWNER_AND_MODE                                                     \
    (CAPSTAN_SET_UID | CAPSTAN_SET_GID | CAPSTAN_SET_MODE)

struct copy_batch {
    struct batch from, to;
    struct copy *const *copies;
    int codes[BATCH_FILES]; /* the files' in `to`, while some wait */
};

static bool is_as_listed(const struct capstan_stat *now,
                         const struct fs_entry *listed)
{
    return now->type == CAPSTAN_FILE && !now->is_partial &&
           now->size == listed->size && now->mtime_ns == listed->mtime_ns &&
           now->token == listed->token;
}

static struct capstan_batch_file *add(struct batch *batch, struct fs *repo,
                                      const char *key)
{
    char path[PATH_MAX];
    int rc = fs_path(repo, key, path);
    struct capstan_batch_file *file = batch_add(batch, path);

    if (rc != 0)
        file->rc = rc;
    return file;
}

/* Read all sources into memory. Listed local files go through fs_read(), which
 * follows no symbolic link that has appeared since the listing. */
static void read_all(struct copier *copier, size_t count)
{
    struct copy_batch *all = copier->batch;
    struct fs *from = copier->from;
    bool is_batched = from->session != NULL || from->reads_any_version;
    char *bytes = copier->buffers;

    for (size_t i = 0; i < count; i++) {
        struct fs_entry *entry = &all->copies[i]->from;
        struct capstan_batch_file *file = add(&all->from, from, entry->key);

        file->bytes = bytes;
        file->length = (size_t)entry->size;
        bytes += file->length;
        if (file->rc == 0 && !is_batched)
            file->rc = fs_read(from, entry, 0, file->bytes, file->length);
    }
    if (is_batched)
        batch_read(&all->from);
    for (size_t i = 0; is_batched && i < count; i++) {
        struct capstan_batch_file *file = &all->from.files[i];
        struct copy *copy = all->copies[i];

        if (file->rc == 0 && from->reads_any_version)
            copy->bytes = file->bytes;
        else if (file->rc == 0 && (file->stat.ino != copy->from.ino ||
                                   !is_as_listed(&file->stat, &copy->from)))
            file->rc = -ESTALE;
    }
}

static struct capstan_change change_to(const struct capstan_stat *st,
                                       unsigned valid)
{
    return (struct capstan_change){.valid = valid,
                                   .mode = st->mode & 0777,
                                   .uid = st->uid,
                                   .gid = st->gid,
                                   .atime_ns = st->atime_ns,
                                   .mtime_ns = st->mtime_ns};
}

/* Fill in the layout and attributes that cp would give a new file.
 * @param file  has the stat of the file that it replaces.
 * @return false: it must be copied by itself. */
static bool describe_overwrite(struct copier *copier, const struct copy *copy,
                               struct capstan_batch_file *file)
{
    const struct capstan_stat *old = &file->stat;
    const struct capstan_stat *kept =
        copy->kept != NULL ? &copy->kept->source.stat : NULL;
    const struct origin_victim victim = origin_victim_of(copy->to, true, old);

    if (old->ino != 0) {
        /* Until it has its group, group and others get what both had. */
        uint32_t common = kept == NULL ? old->mode & old->mode >> 3 & 07 : 0;

        file->layout.mode =
            (old->mode & 0700) | common * 011 | CAPSTAN_MODE_EXACT;
        file->change = change_to(old, SET_OWNER_AND_MODE);
    }
    if (old->ino != 0 && file->layout.stripe_size == 0 &&
        file->layout.width == 0) {
        file->layout.stripe_size = old->stripe_size;
        file->layout.width = old->width;
    }
    if (kept != NULL)
        file->change = change_to(kept, SET_OWNER_AND_MODE | CAPSTAN_SET_ATIME |
                                           CAPSTAN_SET_MTIME);
    if (kept != NULL && ((kept->mode & ~0777u) != 0 ||
                         (kept->uid != geteuid() && geteuid() != 0) ||
                         preserve_needs_xattrs(copy->kept)))
        return false;
    return old->ino == 0 ||
           (old->type == CAPSTAN_FILE && !old->is_partial && old->nlink == 1 &&
            old->uid == geteuid() && (old->mode & 0200) != 0 &&
            old->ino != copy->from.ino &&
            origins_are_absent(&copier->guard, &victim));
}

static bool describe_listed(struct copier *copier, const struct copy *copy,
                            struct capstan_batch_file *file)
{
    struct origin_victim victim;
    char path[2 * PATH_MAX];

    file->change = (struct capstan_change){.valid = CAPSTAN_SET_MTIME,
                                           .mtime_ns = copy->from.mtime_ns};
    if (copy->there == NULL)
        return true;
    file->stat.ino = copy->there->ino;
    victim = copy_victim(copier, copy->there, path);
    return origins_are_absent(&copier->guard, &victim);
}

static void describe(struct copier *copier, size_t index)
{
    struct copy_batch *all = copier->batch;
    struct capstan_batch_file *from = &all->from.files[index];
    struct capstan_batch_file *to = &all->to.files[index];
    struct capstan_batch_file *inside = copier->to->session != NULL ? to : from;
    struct copy *copy = all->copies[index];

    to->bytes = from->bytes;
    to->length = from->length;
    to->layout = copy_layout(copier, copy);
    to->rc = (copier->to->overwrites ? describe_overwrite(copier, copy, to)
                                     : describe_listed(copier, copy, to))
                 ? 0
                 : -EAGAIN;
    if (to->rc == 0 && holes_are_possible(from->bytes, from->length) &&
        directory_is_sparse(copier->from, &copy->from))
        to->rc = -EAGAIN;
    inside->xattr_name = copy->xattr_name;
    inside->xattr_value = copy->xattr_value;
    inside->xattr_length = copy->xattr_name ? strlen(copy->xattr_value) : 0;
    if (copier->is_summing)
        fs_sum_chunk(&copy->crc, 0, from->bytes, from->length);
    if (copy->xattr_crc != NULL)
        memcpy(copy->xattr_crc, FORMATTED("%08" PRIx32, copy->crc), 8);
    if (copy->wanted_crc != NULL && copy->crc != *copy->wanted_crc)
        to->rc = -EAGAIN;
}

/* Set the extended attribute on the sources whose copies are staged. */
static void mark_sources(struct copy_batch *all)
{
    for (size_t i = 0; i < all->to.count; i++)
        if (all->from.files[i].rc == 0 && all->to.files[i].rc != 0)
            all->from.files[i].rc = -EAGAIN;
    batch_call(&all->from, capstan_batch_xattr_set);
    for (size_t i = 0; i < all->to.count; i++)
        if (all->from.files[i].rc != 0)
            all->to.files[i].rc = -EAGAIN;
}

bool copy_batch_stage(struct copier *copier, struct copy *const *copies,
                      size_t count)
{
    struct fs *to = copier->to;
    struct copy_batch *all;

    if (copier->batch == NULL)
        copier->batch = mem_calloc(1, sizeof(*copier->batch));
    if ((all = copier->batch) == NULL ||
        copier_reserve(copier, BATCH_BYTES) != 0)
        return false;
    all->copies = copies;
    batch_begin(&all->from, &(struct side){copier->from->session});
    batch_begin(&all->to, &(struct side){to->session});
    read_all(copier, count);
    for (size_t i = 0; i < count; i++) {
        struct capstan_batch_file *file = add(&all->to, to, copies[i]->to);

        if (all->from.files[i].rc != 0 || copies[i]->is_alone ||
            tool_interrupted() || (to->overwrites && to->session == NULL))
            file->rc = -EAGAIN;
        else if (file->rc == 0 && (copies[i]->is_free || !to->overwrites))
            file->rc = BATCH_WAITING; /* the rename will tell */
    }
    batch_lookup(&all->to);
    for (size_t i = 0; i < count; i++)
        if (all->to.files[i].rc >= 0)
            describe(copier, i);
    batch_stage(&all->to);
    if (to->session == NULL && copies[0]->xattr_name != NULL)
        mark_sources(all);
    for (size_t i = 0; i < count; i++)
        all->codes[i] = all->to.files[i].rc;
    return true;
}

static void keep_codes(struct copy_batch *all)
{
    for (size_t i = 0; i < all->to.count; i++) {
        if (all->to.files[i].rc != BATCH_WAITING)
            all->codes[i] = all->to.files[i].rc;
        all->to.files[i].rc = all->codes[i];
    }
}

void copy_batch_publish(struct copier *copier)
{
    struct copy_batch *all = copier->batch;

    for (size_t i = 0; i < all->to.count; i++)
        if (all->copies[i]->there == NULL) /* it needs no lookup */
            all->to.files[i].rc = BATCH_WAITING;
    batch_lookup(&all->to);
    for (size_t i = 0; i < all->to.count; i++) {
        struct capstan_batch_file *file = &all->to.files[i];

        if (file->rc == 0 && !is_as_listed(&file->stat, all->copies[i]->there))
            file->rc = -EAGAIN;
        if (file->rc == 0 && copier->announce != NULL)
            copier->announce(copier->ctx, all->copies[i]);
    }
    keep_codes(all);
    batch_publish(&all->to);
    keep_codes(all);
}

int copy_batch_result(struct copier *copier, size_t index)
{
    struct copy_batch *all = copier->batch;
    const struct copy *copy = all->copies[index];
    int rc = all->codes[index];

    if (batch_is_unsynced(&all->to, index))
        return fs_fail(copier->failed = copier->to, rc, copy->to, "%s",
                       strerror(-rc));
    batch_discard(&all->to, index);
    if (batch_has_timed_out(&all->from, index))
        return fs_fail(copier->failed = copier->from, -ETIMEDOUT,
                       copy->from.key, "%s", all->from.timeout);
    if (batch_has_timed_out(&all->to, index))
        return fs_fail(copier->failed = copier->to, -ETIMEDOUT, copy->to, "%s",
                       all->to.timeout);
    if (rc == 0 && copier->progress != NULL)
        progress_add(copier->progress, copy->from.size);
    return rc == 0 ? 0 : -EAGAIN;
}

void copy_batch_end(struct copier *copier)
{
    batch_end(&copier->batch->from);
    batch_end(&copier->batch->to);
}
