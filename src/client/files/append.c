/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Appending.
 *
 * The happy path: a lock at the file's first target, on a place that no byte of
 * a file can have, so that appenders exclude each other and nobody else; the
 * size is asked, the bytes are written there, the lock goes.
 *
 * Possible failure modes are: the lock was lost, as its server was started anew
 * or another copy serves the target. Then it is taken once more, and the bytes
 * are compared. If others are there, another client has appended at the same
 * place (-ESTALE).
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "base/number.h"
#include "client/files/file.h"
#include "client/io/io.h"
#include "client/session/journal.h"

#include <string.h>

#define APPEND_AT ((uint64_t)INT64_MAX - 1)
#define LOOK_BYTES ((size_t)64 << 10)

int capstan_file_lock_appends(struct capstan_file *file,
                              struct capstan_lock **lock_out)
{
    struct capstan_session *session = file->session;
    uint64_t deadline = cli_deadline(session);
    char target[CLI_TARGET_TEXT_MAX];
    bool is_held = false;
    int rc = capstan_file_lock_start(file, APPEND_AT, 1, false, lock_out);

    if (rc != 0)
        return rc;
    while (rc == 0 && !is_held) {
        rc = capstan_lock_test(*lock_out, &is_held);
        if (rc != 0 || is_held)
            break;
        if (clock_now(session->clock) > deadline)
            rc = cli_fail(session, -ETIMEDOUT, "append to %s: lock at %s",
                          file->path,
                          cli_target_text(
                              session, file->inode.layout.targets[0], target));
        else
            cli_turn(session, deadline);
    }
    if (rc != 0)
        capstan_lock_end(lock_out);
    return rc;
}

/* Are these bytes there? */
static int compare(struct capstan_file *file, uint64_t offset,
                   const char *bytes, size_t length)
{
    unsigned flags = file->flags;
    char found[LOOK_BYTES];
    size_t part, done;
    int rc = 0;

    file->flags |= CAPSTAN_OPEN_READ;
    for (; rc == 0 && length > 0; bytes += part, offset += part) {
        part = length < sizeof(found) ? length : sizeof(found);
        rc = capstan_file_read(file, offset, found, part, &done);
        if (rc == 0 && (done != part || memcmp(found, bytes, part) != 0))
            rc = cli_fail(file->session, -ESTALE,
                          "append to %s: another client appended there",
                          file->path);
        length -= part;
    }
    file->flags = flags;
    return rc;
}

/* Let a repeated append keep its place, if the file has nothing else there. */
static int find_place(struct capstan_file *file, uint64_t *offset,
                      const void *memory, size_t length)
{
    const struct cli_journal *journal = file->session->journal;
    uint64_t at = journal->append_end - length;
    int rc;

    if (journal->append_end == 0 || at >= *offset)
        return 0;
    rc = compare(file, at, memory, least(length, *offset - at));
    if (rc == 0)
        *offset = at;
    return rc == -ESTALE ? 0 : rc;
}

static int add(struct capstan_file *file, uint64_t *offset, const void *memory,
               size_t length)
{
    struct cli_journal *journal = file->session->journal;
    int rc = capstan_file_size(file, offset);

    if (rc == 0 && journal != NULL &&
        (rc = find_place(file, offset, memory, length)) == 0)
        journal->append_end = *offset + length;
    if (rc == 0)
        rc = cli_write_in_order(file, *offset, memory, length);
    if (rc == 0 && journal != NULL)
        journal->is_appended = true;
    return rc;
}

/* True if an earlier process has made this very append. */
static bool is_made(const struct capstan_file *file)
{
    return file->session->journal != NULL && file->session->journal->is_appended;
}

int capstan_file_append_locked(struct capstan_file *file, const void *memory,
                               size_t length)
{
    uint64_t offset;

    return is_made(file) ? 0 : add(file, &offset, memory, length);
}

int capstan_file_append(struct capstan_file *file, const void *memory,
                        size_t length, uint64_t *end_out)
{
    struct capstan_lock *lock;
    bool is_written = false;
    uint64_t size = 0;
    int rc, unlocked;

    if (!(file->flags & CAPSTAN_OPEN_WRITE))
        return cli_fail(file->session, -EBADF, "append to %s", file->path);
    if (is_made(file)) {
        if (end_out != NULL)
            *end_out = file->session->journal->append_end;
        return 0;
    }
    do {
        rc = capstan_file_lock_appends(file, &lock);
        if (rc != 0)
            return rc;
        rc = is_written ? compare(file, size, memory, length)
                        : add(file, &size, memory, length);
        is_written = true;
        unlocked = capstan_lock_end(&lock);
    } while (rc == 0 && unlocked == -ESTALE); /* the lock was lost meanwhile */
    if (rc == 0)
        rc = unlocked;
    if (rc == 0 && end_out != NULL)
        *end_out = size + length;
    return rc;
}
