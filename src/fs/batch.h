/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Many small files on one side of a copy, as capstan/batch.h has them: on this
 * machine or in a cluster, in the same words.
 *
 *     batch_begin(), batch_add() ...
 *     batch_read()      or      batch_lookup(), batch_stage(), batch_publish()
 *     batch_end()
 *
 * A file that fails here is left to the calls of file.h, which succeed or name
 * the cause. Only a timeout is final, so that nobody waits twice.
 *
 * Units    bytes.
 * Threads  as the side.
 * Failure  in each file's `rc`, and not said. Calls pass over such files.
 */
#ifndef CAPSTAN_FS_BATCH_H
#define CAPSTAN_FS_BATCH_H

#include <capstan/batch.h>

#include "fs/side.h"

#define BATCH_FILES 512
#define BATCH_BYTES (8u << 20)
#define BATCH_FILE_MAX (512u << 10) /* a larger one is copied by itself */

#define BATCH_WAITING 1 /* as `rc`: the caller has the file passed over for now */

struct batch {
    struct side side;
    size_t count;
    struct capstan_batch_file files[BATCH_FILES];
    char *paths[BATCH_FILES];
    char *temporaries[BATCH_FILES];
    char timeout[CAPSTAN_ERROR_TEXT_MAX]; /* the cause of -ETIMEDOUT, or "" */
};

void batch_begin(struct batch *batch, const struct side *side);

/** At most BATCH_FILES times. @return the file, which may have failed. */
struct capstan_batch_file *batch_add(struct batch *batch, const char *path);

/** Remove what is staged and not published. */
void batch_end(struct batch *batch);

/** The same for one file, before it is copied in another way. */
void batch_discard(struct batch *batch, size_t index);

/** True if the file has failed for good: `timeout` says why. */
bool batch_has_timed_out(const struct batch *batch, size_t index);

/** True if the file has got its name here, and only the sync of that has failed. */
bool batch_is_unsynced(const struct batch *batch, size_t index);

/* On this machine, batch_read() follows symbolic links, and of a new file only
 * the mode and the time of modification count. */
void batch_lookup(struct batch *batch);
void batch_read(struct batch *batch);
void batch_stage(struct batch *batch);
void batch_publish(struct batch *batch);

/** In a cluster: another call of capstan/batch.h. */
void batch_call(struct batch *batch,
                int (*call)(struct capstan_session *session,
                            struct capstan_batch_file *files, size_t count));

#endif
