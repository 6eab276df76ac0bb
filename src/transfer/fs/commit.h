/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The last commit of a checkpoint file (base/commit_record.h). Such a file holds
 * up to two checkpoints. An export copies the last one to the same offsets, and
 * zeros for the rest. The next save leaves those bytes alone.
 *
 * Units, threads and failure as fs/fs.h.
 */
#ifndef CAPSTAN_TRANSFER_FS_COMMIT_H
#define CAPSTAN_TRANSFER_FS_COMMIT_H

#include "base/commit_record.h"
#include "transfer/fs/fs.h"

struct fs_commit {
    uint64_t begin, end; /* its data and index; end 0: all bytes count */
    unsigned slot;
    bool outlives_save; /* the file may change while the record stands */
    char record[sizeof(struct commit_record)]; /* as stored */
};

/** Find the last commit. Any other file has none, nor has one that fails.
 *  @param is_any  a later commit than the entry's will do. */
struct fs_commit fs_commit_find(struct fs *repo, const struct fs_entry *entry,
                                bool is_any);

/** True if the file begins as one whose first save has not ended. */
bool fs_commit_is_pending(struct fs *repo, const struct fs_entry *entry);

/** As the operation check(), but allow the save after the commit. */
int fs_commit_check(struct fs *repo, const struct fs_entry *entry,
                    const struct fs_commit *commit);

/** The part of a chunk that has to be read; it may be empty. */
struct fs_io fs_commit_clip(const struct fs_commit *commit,
                            const struct fs_io *chunk);

/** Fill in the rest of a chunk. One at offset 0 must cover both records. */
void fs_commit_fill(const struct fs_commit *commit, const struct fs_io *chunk);

/** Compute the CRC32C that a file's export has. @return as fs_stream(). */
int fs_commit_sum(struct fs *repo, struct fs_entry *entry,
                  const struct fs_commit *commit, uint32_t *crc_out);

#endif
