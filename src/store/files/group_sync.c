/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Group commit of SYNCs: when many wait at once, one syncfs(2) serves them all.
 *
 * The happy path: the SYNCs of one poll gather in a line. If they are few, each
 * syncs its own file and directory (verbs.c). Else they become the group, and
 * those that come meanwhile wait for its end.
 *
 * Possible failure modes are: the group's sync fails, perhaps for a file that is
 * none of its own. Each member then syncs by itself and gets its own result. So
 * do all later ones, since the kernel tells syncfs(2) of an error only once.
 */
#include "store/files/verbs.h"

#include "base/syncfs.h"

void group_init(struct files_store *store)
{
    obj_line_init(&store->syncs.waiting);
    obj_line_init(&store->syncs.group);
    store->syncs.may_group = syncfs_is_reliable(store->dir_fd);
}

static void group_send(struct files_store *store)
{
    struct sync_lines *syncs = &store->syncs;

    while (syncs->waiting.n > 0)
        obj_line_add(&syncs->group, obj_line_take(&syncs->waiting));
    add_task(store,
             &(struct task){.kind = TASK_SYNC_ALL,
                            .fd = store->dir_fd,
                            .file_fd = op_of(syncs->group.head)->file->fd,
                            .tag = TAG_GROUP});
}

void group_start(struct files_store *store, group_ended_fn *ended)
{
    struct sync_lines *syncs = &store->syncs;

    if (syncs->waiting.n == 0 || syncs->group.n > 0)
        return;
    if (syncs->may_group && syncfs_pays(syncs->waiting.n + syncs->nalone))
        group_send(store);
    while (syncs->group.n == 0 && syncs->waiting.n > 0) {
        struct obj_io *io = obj_line_take(&syncs->waiting);
        struct file *file = op_of(io)->file;

        verb_sync_alone(store, io);
        ended(store, file);
    }
}

void group_end(struct files_store *store, int result, group_ended_fn *ended)
{
    struct sync_lines *syncs = &store->syncs;

    syncs->may_group = result == 0;
    while (syncs->group.n > 0) {
        struct obj_io *io = obj_line_take(&syncs->group);
        struct shard *shard = &store->shards[file_shard(io->ino)];
        struct file *file = op_of(io)->file;

        if (result != 0) {
            obj_line_add(&syncs->waiting, io);
            continue;
        }
        if (shard->synced < op_of(io)->changed)
            shard->synced = op_of(io)->changed;
        end_op(store, io, 0);
        ended(store, file);
    }
}
