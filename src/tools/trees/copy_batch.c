/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * All sources are read into memory. In a cluster, each copy is then staged beside
 * its name and renamed, so the name has its old file or all of the new one. The
 * plain cases are a free name, and a file that output_overwrite() would give a
 * successor without asking further.
 */
#include "tools/trees/copy_batch.h"

#include <assert.h>
#include <errno.h>
#include <unistd.h>

#include "tools/tool.h"
#include "tools/trees/batch.h"

#define SET_OWNER_AND_MODE (CAPSTAN_SET_UID | CAPSTAN_SET_GID | CAPSTAN_SET_MODE)

static_assert(BATCH_BYTES <= COPY_BUFFERS_BYTES, "the buffers hold a batch");

static void say_timeouts(const struct batch *batch, struct copy_job *const *jobs)
{
    for (size_t i = 0; i < batch->count; i++)
        if (jobs[i]->state == COPY_DUE && batch_has_timed_out(batch, i)) {
            tool_error(batch->paths[i], "%s", batch->timeout);
            jobs[i]->state = COPY_FAILED;
        }
}

static void read_all(struct copy *copy, struct batch *batch,
                     struct copy_job *const *jobs, size_t count)
{
    char *bytes = copy->buffers;

    for (size_t i = 0; i < count; i++) {
        struct capstan_batch_file *file = batch_add(batch, jobs[i]->from);

        file->bytes = bytes;
        file->length = (size_t)jobs[i]->stat.size;
        bytes += file->length;
    }
    batch_read(batch);
    say_timeouts(batch, jobs);
    for (size_t i = 0; i < count; i++)
        jobs[i]->bytes = batch->files[i].rc == 0 ? batch->files[i].bytes : NULL;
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

static bool is_plain_victim(struct copy *copy, const struct copy_job *job,
                            const struct capstan_stat *old)
{
    const struct origin_victim victim = origin_victim_of(job->to, true, old);

    return old->type == CAPSTAN_FILE && !old->is_partial && old->nlink == 1 &&
           old->uid == geteuid() && (old->mode & 0200) != 0 &&
           old->ino != job->stat.ino && origins_are_absent(&copy->guard, &victim);
}

/* @return 0 or -EAGAIN. */
static int describe(struct copy *copy, const struct copy_job *job,
                    struct capstan_batch_file *file)
{
    const struct capstan_stat *old = &file->stat, *source = &job->stat;

    if (old->ino != 0 && !is_plain_victim(copy, job, old))
        return -EAGAIN;
    if (copy->is_kept && ((source->mode & ~0777u) != 0 ||
                          (source->uid != geteuid() && geteuid() != 0)))
        return -EAGAIN;
    file->bytes = (void *)(uintptr_t)job->bytes;
    file->length = (size_t)source->size;
    file->layout = copy_layout(copy, source);
    if (old->ino != 0) {
        file->layout.mode = (old->mode & 0777) | CAPSTAN_MODE_EXACT;
        file->change = change_to(old, SET_OWNER_AND_MODE);
    }
    if (old->ino != 0 && copy->stripe_size == 0 && copy->width == 0) {
        file->layout.stripe_size = old->stripe_size;
        file->layout.width = old->width;
    }
    if (copy->is_kept)
        file->change = change_to(source, SET_OWNER_AND_MODE | CAPSTAN_SET_ATIME |
                                             CAPSTAN_SET_MTIME);
    return 0;
}

static void write_all(struct copy *copy, struct batch *batch,
                      struct copy_job *const *jobs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct capstan_batch_file *file = batch_add(batch, jobs[i]->to);

        if (jobs[i]->bytes == NULL)
            file->rc = -EAGAIN;
        else if (file->rc == 0 && jobs[i]->is_free) /* the rename will tell */
            file->rc = BATCH_WAITING;
    }
    batch_lookup(batch);
    for (size_t i = 0; i < count; i++)
        if (batch->files[i].rc >= 0)
            batch->files[i].rc = describe(copy, jobs[i], &batch->files[i]);
    batch_stage(batch);
    batch_publish(batch);
    say_timeouts(batch, jobs);
    for (size_t i = 0; i < count; i++)
        if (batch->files[i].rc == 0) {
            jobs[i]->state = COPY_DONE;
            progress_add(copy->progress, batch->files[i].length);
        }
}

void copy_batch(struct copy *copy, bool is_from_remote, bool is_to_remote,
                struct copy_job *const *jobs, size_t count)
{
    struct batch batch;

    batch_begin(&batch, &(struct side){is_from_remote ? copy->session : NULL});
    read_all(copy, &batch, jobs, count);
    batch_end(&batch);
    if (!is_to_remote || tool_interrupted())
        return;
    batch_begin(&batch, &(struct side){copy->session});
    write_all(copy, &batch, jobs, count);
    batch_end(&batch);
}
