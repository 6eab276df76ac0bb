/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements batch.h. In a cluster each step is a call of the library. On this
 * machine it is a loop over the calls of file.h, and one syncfs(2) replaces all
 * fsyncs where that is as safe.
 */
#include "transfer/fs/batch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/syncfs.h"
#include "transfer/fs/file.h"
#include "console/tool.h"

void batch_begin(struct batch *batch, const struct side *side)
{
    batch->side = *side;
    batch->count = 0;
    *batch->timeout = '\0';
}

static void note_timeout(struct batch *batch, int rc)
{
    if (rc == -ETIMEDOUT && *batch->timeout == '\0')
        snprintf(batch->timeout, sizeof(batch->timeout), "%s",
                 side_shared_cause(&batch->side, rc));
}

static size_t parent_length(const char *path)
{
    return (size_t)(basename(path) - path);
}

static bool are_siblings(const char *a, const char *b)
{
    return parent_length(a) == parent_length(b) &&
           strncmp(a, b, parent_length(a)) == 0;
}

static int find_directory(struct batch *batch, size_t index)
{
    struct capstan_batch_file *file = &batch->files[index];
    char name[NAME_MAX + 1];
    int rc;

    if (*batch->timeout != '\0')
        return -ETIMEDOUT;
    rc = capstan_resolve_parent(batch->side.session, batch->paths[index],
                                &file->dir, name);
    note_timeout(batch, rc);
    return rc == 0 && (*name == '\0' || strcmp(name, file->name) != 0) ? -EAGAIN
                                                                       : rc;
}

struct capstan_batch_file *batch_add(struct batch *batch, const char *path)
{
    size_t index = batch->count++;
    struct capstan_batch_file *file = &batch->files[index];

    *file = (struct capstan_batch_file){.rc = -ENOMEM};
    batch->temporaries[index] = NULL;
    if ((batch->paths[index] = strdup(path)) == NULL)
        return file;
    file->name = basename(batch->paths[index]);
    file->rc = batch->side.session != NULL ? find_directory(batch, index) : 0;
    return file;
}

bool batch_has_timed_out(const struct batch *batch, size_t index)
{
    return batch->files[index].rc == -ETIMEDOUT && *batch->timeout != '\0';
}

bool batch_is_unsynced(const struct batch *batch, size_t index)
{
    return batch->side.session == NULL && batch->files[index].rc < 0 &&
           batch->temporaries[index] != NULL && batch->files[index].staged == 0;
}

/* Unlink a staged file, unless its target is silent: a later command sweeps
 * that one. */
void batch_discard(struct batch *batch, size_t index)
{
    if (batch->files[index].staged != 0 && !batch_has_timed_out(batch, index))
        side_unlink(&batch->side, batch->temporaries[index]);
    batch->files[index].staged = 0;
}

void batch_end(struct batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        batch_discard(batch, i);
        free(batch->paths[i]);
        free(batch->temporaries[i]);
    }
    batch->count = 0;
}

void batch_call(struct batch *batch,
                int (*call)(struct capstan_session *session,
                            struct capstan_batch_file *files, size_t count))
{
    note_timeout(batch, call(batch->side.session, batch->files, batch->count));
}

typedef int step_fn(struct batch *batch, size_t index);

static void for_each(struct batch *batch, step_fn *step)
{
    for (size_t i = 0; i < batch->count; i++)
        if (batch->files[i].rc == 0)
            batch->files[i].rc = step(batch, i);
}

static int lookup_here(struct batch *batch, size_t index)
{
    struct capstan_stat *st = &batch->files[index].stat;
    int rc = side_stat(&batch->side, batch->paths[index], false, st);

    if (rc == 0 && st->ino == 0)
        return -EAGAIN;
    if (rc == -ENOENT)
        *st = (struct capstan_stat){.ino = 0};
    return rc == -ENOENT ? 0 : rc;
}

void batch_lookup(struct batch *batch)
{
    if (batch->side.session != NULL)
        batch_call(batch, capstan_batch_lookup);
    else
        for_each(batch, lookup_here);
}

/* Read a local file, and check that it ends at the expected length: the size of
 * a file in /proc means nothing. */
static int read_here(struct batch *batch, size_t index)
{
    struct capstan_batch_file *file = &batch->files[index];
    struct side_file in;
    size_t done = 0, more = 0;
    char byte;
    int rc = file_open(&batch->side, batch->paths[index], NULL, &in);

    if (rc == 0)
        rc = file_read(&in, 0, file->bytes, file->length, &done);
    if (rc == 0)
        rc = file_read(&in, done, &byte, 1, &more);
    if (rc == 0)
        rc = side_fstat(in.fd, &file->stat);
    file_close(&in);
    return rc == 0 && (done != file->length || more != 0) ? -EAGAIN : rc;
}

void batch_read(struct batch *batch)
{
    if (batch->side.session != NULL)
        batch_call(batch, capstan_batch_read);
    else
        for_each(batch, read_here);
}

/* The files of a batch that one syncfs(2) covers: those on the first file's
 * file system. */
struct group {
    int dir_fd; /* -1: each is synced by itself */
    dev_t device;
    bool has[BATCH_FILES];
};

static void group_begin(struct group *group, const struct batch *batch)
{
    const char *path = NULL;
    char parent[PATH_MAX];
    unsigned count = 0;
    struct stat st;

    *group = (struct group){.dir_fd = -1};
    for (size_t i = batch->count; i-- > 0;)
        if (batch->files[i].rc == 0) {
            path = batch->paths[i];
            count++;
        }
    if (path == NULL || !syncfs_pays(count))
        return;
    tool_path(parent, "%.*s.", (int)parent_length(path), path);
    group->dir_fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (group->dir_fd < 0)
        return;
    if (syncfs_is_reliable(group->dir_fd) && fstat(group->dir_fd, &st) == 0) {
        group->device = st.st_dev;
    } else {
        close(group->dir_fd);
        group->dir_fd = -1;
    }
}

static void group_end(struct group *group, struct batch *batch)
{
    int rc = group->dir_fd >= 0 ? syncfs_run(group->dir_fd, group->dir_fd) : 0;

    for (size_t i = 0; i < batch->count; i++)
        if (group->has[i] && batch->files[i].rc == 0)
            batch->files[i].rc = rc;
    if (group->dir_fd >= 0)
        close(group->dir_fd);
}

static int stage_here(struct batch *batch, size_t index, struct group *group)
{
    struct capstan_batch_file *file = &batch->files[index];
    struct output out = {.is_stream = false};
    struct stat st;
    int rc =
        output_create(&out, &batch->side, batch->paths[index], &file->layout);

    if (rc == 0)
        rc = file_write(&out.file, 0, file->bytes, file->length);
    if (rc == 0 && (file->change.valid & CAPSTAN_SET_MTIME))
        rc = output_set_time(&out, file->change.mtime_ns);
    group->has[index] = rc == 0 && group->dir_fd >= 0 &&
                        fstat(out.file.fd, &st) == 0 &&
                        st.st_dev == group->device;
    if (rc == 0)
        rc = output_finish(&out, !group->has[index]);
    if (rc == 0 && (batch->temporaries[index] = strdup(out.temporary)) == NULL)
        rc = -ENOMEM;
    if (rc != 0)
        output_discard(&out);
    file->staged = rc == 0;
    return rc;
}

static int name_temporary(struct batch *batch, size_t index)
{
    struct capstan_batch_file *file = &batch->files[index];
    char path[PATH_MAX];
    int rc =
        file_name_temporary(&batch->side, batch->paths[index], file->dir, path);

    if (rc != 0 || (batch->temporaries[index] = strdup(path)) == NULL)
        return rc != 0 ? rc : -ENOMEM;
    file->temporary = basename(batch->temporaries[index]);
    return 0;
}

void batch_stage(struct batch *batch)
{
    struct group group;

    if (batch->side.session != NULL) {
        for_each(batch, name_temporary);
        batch_call(batch, capstan_batch_stage);
        return;
    }
    group_begin(&group, batch);
    for (size_t i = 0; i < batch->count; i++)
        if (batch->files[i].rc == 0)
            batch->files[i].rc = stage_here(batch, i, &group);
    group_end(&group, batch);
}

static int rename_here(struct batch *batch, size_t index)
{
    struct capstan_batch_file *file = &batch->files[index];
    int rc = file_rename(&batch->side, batch->temporaries[index],
                         batch->paths[index], file->stat.ino == 0);

    file->staged &= rc != 0;
    return rc;
}

/* Make the new names durable, with one sync for each directory. */
static void sync_names_here(struct batch *batch)
{
    bool is_synced[BATCH_FILES] = {false};

    for (size_t i = 0; i < batch->count; i++) {
        int rc;

        if (batch->files[i].rc != 0 || is_synced[i])
            continue;
        rc = file_sync_name(&batch->side, batch->paths[i]);
        for (size_t k = batch->count; k-- > i;)
            if (batch->files[k].rc == 0 && !is_synced[k] &&
                are_siblings(batch->paths[i], batch->paths[k])) {
                batch->files[k].rc = rc;
                is_synced[k] = true;
            }
    }
}

void batch_publish(struct batch *batch)
{
    if (batch->side.session != NULL) {
        batch_call(batch, capstan_batch_publish);
        return;
    }
    for_each(batch, rename_here);
    sync_names_here(batch);
}
