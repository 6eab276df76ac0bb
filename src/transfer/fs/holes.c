/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Holes are found by their zeros, since a mount does not tell where they are, nor
 * does a cluster tell of all. Asking only spares reading them.
 */
#include "transfer/fs/holes.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>

#include "base/array.h"
#include "base/mem.h"

#define BLOCK 4096u

bool holes_are_possible(const char *bytes, size_t length)
{
    for (size_t at = 0; at + BLOCK <= length; at += BLOCK)
        if (array_is_zero(bytes + at, BLOCK))
            return true;
    return false;
}

bool holes_may_follow(const char *bytes, size_t length)
{
    return length >= BLOCK && array_is_zero(bytes + length - BLOCK, BLOCK);
}

bool holes_are_in(const struct side *side, const char *path, uint64_t ino,
                  uint64_t size)
{
    uint64_t bytes;
    struct stat st;

    if (side->session != NULL)
        return capstan_inode_allocated(side->session, ino, &bytes) != 0 ||
               bytes < size;
    return stat(path, &st) == 0 && st.st_blocks * 512 < st.st_size;
}

/* After any failure the bytes are read, which names the cause. */
static uint64_t skip_remote(struct side_file *file, uint64_t offset,
                            uint64_t size)
{
    uint64_t data;

    if (offset >= size ||
        capstan_inode_next_data(file->side.session,
                                capstan_file_ino(file->remote), offset,
                                &data) != 0)
        return offset;
    return data < size ? data : size - 1;
}

uint64_t holes_skip(struct side_file *file, uint64_t offset, uint64_t size)
{
    struct stat st;
    off_t data;

    if (file->remote != NULL)
        return skip_remote(file, offset, size);
    if (fstat(file->fd, &st) != 0)
        return offset;
    if ((uint64_t)st.st_size < size)
        size = (uint64_t)st.st_size;
    data = lseek(file->fd, (off_t)offset, SEEK_DATA);
    if (data >= 0)
        file->position = (uint64_t)data;
    if (offset >= size || (data < 0 && errno != ENXIO))
        return offset;
    return data < 0 || (uint64_t)data >= size ? size - 1 : (uint64_t)data;
}

/* Turn the blocks that are not zeros into runs. @return their number. */
static size_t find_runs(const struct fs_io *io, struct capstan_run *runs)
{
    size_t count = 0;
    bool is_joined = false;

    for (size_t at = 0; at < io->length; at += BLOCK) {
        size_t length = io->length - at < BLOCK ? io->length - at : BLOCK;
        bool is_data = !array_is_zero(io->bytes + at, length);

        if (is_data && !is_joined) {
            runs[count] = (struct capstan_run){.offset = io->offset + at,
                                               .count = 1,
                                               .memory = io->bytes + at};
            count++;
        }
        if (is_data)
            runs[count - 1].length += length;
        is_joined = is_data;
    }
    return count;
}

int holes_start_write(struct side_file *file, struct fs_io *io)
{
    struct capstan_run *runs =
        mem_calloc(io->length / BLOCK / 2 + 1, sizeof(*runs));
    size_t count = runs != NULL ? find_runs(io, runs) : 0;
    int rc = runs != NULL ? 0 : -ENOMEM;

    io->request = NULL;
    if (file->remote != NULL && count > 0)
        rc = capstan_file_writev_start(file->remote, runs, count, &io->request);
    for (size_t i = 0; file->remote == NULL && rc == 0 && i < count; i++)
        rc = lseek(file->fd, (off_t)runs[i].offset, SEEK_SET) < 0
                 ? -errno
                 : file_write(file, runs[i].offset, runs[i].memory,
                              (size_t)runs[i].length);
    free(runs);
    return rc;
}

int holes_finish(struct side_file *file, uint64_t size)
{
    if (file->remote != NULL)
        return capstan_file_truncate(file->remote, size);
    return ftruncate(file->fd, (off_t)size) == 0 ? 0 : -errno;
}
