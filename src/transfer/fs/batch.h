/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads or writes many small files at once, locally or in a cluster (a "side"
 * of a copy). The calls are those of capstan/batch.h, extended to local files.
 *
 *     batch_begin(), batch_add() ...
 *     batch_read()      or      batch_lookup(), batch_stage(), batch_publish()
 *     batch_end()
 *
 * If a file fails here, the caller retries it with the calls of file.h, which
 * succeed or name the cause. Only a timeout is final, so that no file is waited
 * for twice.
 *
 * Units    bytes.
 * Threads  as the side.
 * Failure  in each file's `rc`, not printed. Later calls skip such files.
 */
#ifndef CAPSTAN_TRANSFER_FS_BATCH_H
#define CAPSTAN_TRANSFER_FS_BATCH_H

#include <capstan/batch.h>

#include "transfer/fs/side.h"

#define BATCH_FILES 512
#define BATCH_BYTES (8u << 20)
#define BATCH_FILE_MAX (512u << 10) /* a larger one is copied by itself */

#define BATCH_WAITING 1 /* as `rc`: the caller wants it skipped for now */

struct batch {
    struct side side;
    size_t count;
    struct capstan_batch_file files[BATCH_FILES];
    char *paths[BATCH_FILES];
    char *temporaries[BATCH_FILES];
    char timeout[CAPSTAN_ERROR_TEXT_MAX]; /* the cause of -ETIMEDOUT, or "" */
};

void batch_begin(struct batch *batch, const struct side *side);

/** Add a file to the batch, at most BATCH_FILES times.
 *  @return the file, which may have failed already. */
struct capstan_batch_file *batch_add(struct batch *batch, const char *path);

/** End the batch, and remove files that are staged but not published. */
void batch_end(struct batch *batch);

/** Remove one staged file, before it is copied in another way. */
void batch_discard(struct batch *batch, size_t index);

/** True if the file timed out, which is final; batch->timeout has the cause. */
bool batch_has_timed_out(const struct batch *batch, size_t index);

/** True if a local file was renamed, but the sync of its name has failed. */
bool batch_is_unsynced(const struct batch *batch, size_t index);

/* Look up, read, stage or publish all files of the batch. On this machine,
 * batch_read() follows symbolic links, and of a new file's attributes only mode
 * and mtime are set. */
void batch_lookup(struct batch *batch);
void batch_read(struct batch *batch);
void batch_stage(struct batch *batch);
void batch_publish(struct batch *batch);

/** Apply another call of capstan/batch.h to a batch in a cluster. */
void batch_call(struct batch *batch,
                int (*call)(struct capstan_session *session,
                            struct capstan_batch_file *files, size_t count));

#endif
