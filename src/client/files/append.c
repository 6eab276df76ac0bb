/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Appending.
 *
 * The happy path: a lock at the file's first target, on a place that no byte of
 * a file can have, so that appenders exclude each other and nobody else; the
 * size is asked, the bytes are written there, the lock goes.
 *
 * The lock only makes appenders take turns. The writes have PROTO_FLAG_APPEND, so
 * a server refuses those that would not begin at the file's end.
 *
 * Possible failure modes are: such a refusal. If no byte of the append is in the
 * file, it begins anew. If a server has restarted, the refused write may be the
 * repeat of one that has landed, wholly or in part. The append then goes on behind
 * its own bytes, provided that its lock has kept other clients out; a restarted
 * target does that for a while (server/data/locks.h). Otherwise the bytes may be
 * another client's equal ones, or others lie in between: -ESTALE.
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "base/number.h"
#include "client/files/file.h"
#include "client/files/lock.h"
#include "client/io/io.h"
#include "client/session/journal.h"

#include <string.h>

#define APPEND_AT ((uint64_t)INT64_MAX - 1)
#define LOOK_BYTES ((size_t)64 << 10)
#define FRESH_NS NS_PER_SEC /* no restart and grace period fit into this */
#define AGAIN 1

struct append {
    struct capstan_file *file;
    const struct capstan_lock *lock; /* NULL: another session holds it */
    const char *bytes;
    size_t length;
    uint64_t offset;
    const uint64_t *wanted; /* the only offset that will do; or NULL */
    bool
        is_repeat; /* an earlier process's write of it may still be at the disk */
};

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
        if (clock_now(session->clock) >= deadline)
            rc = cli_fail(session, -ETIMEDOUT, "append to %s: lock at %s",
                          file->path,
                          cli_target_text(
                              session, file->inode.layout.targets[0], target));
        else
            cli_turn(session, deadline);
    }
    if (rc != 0)
        cli_lock_drop(lock_out);
    return rc;
}

/* Count how many of the append's first `most` bytes the file has at their place. */
static int count_equal(const struct append *append, size_t most,
                       size_t *count_out)
{
    struct capstan_file *file = append->file;
    size_t count = 0, at = 0, done = 0;
    unsigned flags = file->flags;
    char found[LOOK_BYTES];
    int rc;

    file->flags |= CAPSTAN_OPEN_READ;
    do {
        rc = capstan_file_read(file, append->offset + count, found,
                               least(most - count, sizeof(found)), &done);
        for (at = 0; rc == 0 && at < done && found[at] == append->bytes[count];
             at++)
            count++;
    } while (rc == 0 && at == sizeof(found) && count < most);
    file->flags = flags;
    *count_out = count;
    return rc;
}

static int fail_halfway(const struct append *append, const char *cause)
{
    return cli_fail_said(append->file->session, -ESTALE, cause,
                         "append to %s at offset %llu", append->file->path,
                         (unsigned long long)append->offset);
}

/* Find how much of an interrupted append has landed. A write that a kill cuts
 * short ends with a block. @return 0, AGAIN if nothing has, or an error. */
static int find_progress(const struct append *append, size_t *done_out)
{
    uint64_t size;
    size_t most;
    int rc = capstan_file_size(append->file, &size);

    if (rc != 0 || size <= append->offset)
        return rc != 0 ? rc : AGAIN;
    most = least(append->length, size - append->offset);
    rc = count_equal(append, most, done_out);
    if (rc != 0)
        return rc;
    if (*done_out < most)
        return append->offset % PROTO_FRAGMENT + *done_out < PROTO_FRAGMENT
                   ? AGAIN
                   : fail_halfway(append,
                                  "its lock was lost, and another client "
                                  "has appended behind its first bytes");
    rc = append->lock != NULL ? cli_lock_confirm(append->lock, 0) : 0;
    if (rc == -ESTALE)
        return fail_halfway(append,
                            "its lock was lost, so the equal bytes there "
                            "may be another client's");
    return rc;
}

/* Write the append from its byte `done` on. @return 0, AGAIN or an error. */
static int write_rest(const struct append *append, size_t done)
{
    struct capstan_file *file = append->file;
    uint64_t deadline = cli_deadline(file->session);
    int rc = 0;

    while (rc == 0 && done < append->length) {
        size_t before = done;
        bool is_touched;

        file->append =
            done > 0 || append->is_repeat ? APPEND_TOUCHED : APPEND_UNTOUCHED;
        rc = cli_write_in_order(file, append->offset + done,
                                append->bytes + done, append->length - done);
        is_touched = file->append == APPEND_TOUCHED;
        file->append = APPEND_NONE;
        if (rc != -EEXIST)
            break;
        rc = is_touched ? find_progress(append, &done) : AGAIN;
        if (rc == 0 && done <= before &&
            clock_now(file->session->clock) > deadline)
            rc = fail_halfway(append, "the file's end keeps changing");
    }
    return rc;
}

/* Choose the append's place. An earlier process may have begun it. */
static int find_place(struct append *append, size_t *done_out)
{
    struct cli_journal *journal = append->file->session->journal;
    int rc = AGAIN;

    if (journal != NULL && journal->append_end != 0) {
        append->offset = journal->append_end - append->length;
        append->is_repeat = true;
        rc = find_progress(append, done_out);
    }
    if (rc != AGAIN)
        return rc;
    *done_out = 0;
    rc = capstan_file_size(append->file, &append->offset);
    if (rc == 0 && append->wanted != NULL && append->offset != *append->wanted)
        return fail_halfway(append, "another client has moved the file's end "
                                    "since the append's earlier parts");
    /* Without the lock, this may be the middle of another client's append. */
    if (rc == 0 && append->lock != NULL &&
        (rc = cli_lock_confirm(append->lock, FRESH_NS)) == -ESTALE)
        return AGAIN;
    if (rc == 0 && journal != NULL)
        journal->append_end = append->offset + append->length;
    return rc;
}

/* Try once. @return 0, AGAIN if no byte has landed, or an error. */
static int try_append(struct append *append, uint64_t deadline_ns)
{
    struct capstan_session *session = append->file->session;
    size_t done;
    int rc = find_place(append, &done);

    if (rc == 0)
        rc = write_rest(append, done);
    if (session->journal != NULL && rc == AGAIN)
        session->journal->append_end = 0;
    if (session->journal != NULL && rc == 0)
        session->journal->is_appended = true;
    if (rc == AGAIN && clock_now(session->clock) > deadline_ns)
        return cli_fail_said(session, -ETIMEDOUT,
                             "the file's end keeps changing", "append to %s",
                             append->file->path);
    return rc;
}

/* True if an earlier process has made this very append. */
static bool is_made(const struct capstan_file *file)
{
    return file->session->journal != NULL && file->session->journal->is_appended;
}

int capstan_file_append_at(struct capstan_file *file, const void *memory,
                           size_t length, uint64_t *offset_inout)
{
    struct append append = {.file = file, .bytes = memory, .length = length};
    uint64_t deadline = cli_deadline(file->session);
    int rc = is_made(file) ? 0 : AGAIN;

    if (rc == 0)
        append.offset = file->session->journal->append_end - length;
    if (*offset_inout != CAPSTAN_APPEND_ANYWHERE)
        append.wanted = offset_inout;
    while (rc == AGAIN)
        rc = try_append(&append, deadline);
    if (rc == 0)
        *offset_inout = append.offset;
    return rc;
}

int capstan_file_append_locked(struct capstan_file *file, const void *memory,
                               size_t length)
{
    return capstan_file_append_at(file, memory, length,
                                  &(uint64_t){CAPSTAN_APPEND_ANYWHERE});
}

int capstan_file_append(struct capstan_file *file, const void *memory,
                        size_t length, uint64_t *end_out)
{
    struct append append = {.file = file, .bytes = memory, .length = length};
    uint64_t deadline = cli_deadline(file->session);
    struct capstan_lock *lock;
    int rc;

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
        append.lock = lock;
        rc = try_append(&append, deadline);
        cli_lock_drop(&lock);
    } while (rc == AGAIN);
    if (rc == 0 && end_out != NULL)
        *end_out = append.offset + length;
    return rc;
}
