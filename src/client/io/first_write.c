/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets the only write of a new file carry its sync, so that the close needs none.
 *
 * Nobody knows whether a write is the last. A session expects of each new file what
 * the previous one did. A wrong guess costs one more sync.
 *
 * Possible failure modes are: the server has restarted since the create. The file
 * then stays dirty, and its close syncs it.
 */
#include "client/io/first_write.h"

#include "base/number.h"
#include "client/io/unsynced.h"

#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include <utlist.h>

static_assert(CAPSTAN_FIRST_WRITE_MAX <= PROTO_WRITE_INLINE_MAX, "one request");

int capstan_file_write_first(struct capstan_file *file, const void *memory,
                             size_t length, bool *is_synced_out)
{
    struct capstan_session *session = file->session;
    size_t done;
    int rc;

    file->first_write = FIRST_WRITE_NONE;
    session->synced_write = (struct cli_synced_write){0};
    if (!file->is_dirty && file->active == 0 && !file->is_set_id &&
        !file->inode.layout.is_striped &&
        length <=
            least(CAPSTAN_FIRST_WRITE_MAX, file->inode.layout.stripe_size) &&
        file->inode.layout.targets[0] == ino_target(file->inode.ino))
        session->synced_write.file = file;
    rc = capstan_file_write(file, 0, memory, length, &done);
    *is_synced_out = rc == 0 && session->synced_write.bytes == length;
    session->synced_write.file = NULL;
    if (*is_synced_out)
        file->is_dirty = false;
    return rc;
}

bool first_write_take(struct capstan_file *file, const struct rpc_call *call,
                      uint64_t bytes)
{
    bool is_synced = call->is_synced && file->unsynced != NULL &&
                     !cli_unsynced_home_lost(file->unsynced, call->epoch);

    if (is_synced)
        file->session->synced_write.bytes += bytes;
    return is_synced;
}

int first_write(struct capstan_file *file, const void *memory, size_t length)
{
    bool is_synced;
    size_t done;
    int rc;

    file->first_write = FIRST_WRITE_NONE;
    rc = file->session->syncs_first_writes
             ? capstan_file_write_first(file, memory, length, &is_synced)
             : capstan_file_write(file, 0, memory, length, &done);
    file->first_write = rc == 0 ? FIRST_WRITE_ONLY : FIRST_WRITE_MORE;
    return rc;
}

void first_write_note_change(struct capstan_file *file)
{
    if (file->first_write == FIRST_WRITE_ONLY)
        file->is_dirty = true;
    if (file->first_write != FIRST_WRITE_NONE)
        file->first_write = FIRST_WRITE_MORE;
}

void first_write_note_attributes(struct capstan_session *session, uint64_t ino)
{
    struct capstan_file *file;

    DL_FOREACH (session->files, file)
        if (file->inode.ino == ino)
            first_write_note_change(file);
}

void first_write_close(struct capstan_file *file)
{
    if (file->first_write >= FIRST_WRITE_ONLY)
        file->session->syncs_first_writes =
            file->first_write == FIRST_WRITE_ONLY;
}
