/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The fs.h driver for a directory tree, local or in the cluster.
 *
 * Units, threads and failure as fs/fs.h.
 */
#ifndef CAPSTAN_TRANSFER_FS_DIRECTORY_H
#define CAPSTAN_TRANSFER_FS_DIRECTORY_H

#include <capstan/session.h>

#include "transfer/fs/fs.h"

/** Open a directory as a repository.
 *  @param session  borrowed; NULL: the path is on this machine.
 *  @param path  NULL: keys are paths, as for cp(1); see `keys_are_paths`.
 *  @return NULL without memory. The path is not looked at yet. */
struct fs *directory_open(struct capstan_session *session, const char *path,
                          fs_stopped_fn *is_stopped);

/** Open a directory or prefix of another repository, to be closed before it.
 *  @return NULL without memory. */
struct fs *directory_open_below(const struct fs *repo, const char *key);

/** The lowest offset that was written since a write mark: UINT64_MAX if none was,
 *  and 0 if that is unknown. */
uint64_t directory_lowest_write(struct capstan_file *file, uint64_t mark);

/** Convert a stat to an entry. @param key  borrowed by the result. */
struct fs_entry directory_entry(const char *key, const struct capstan_stat *st,
                                bool is_followed);

/** True if a file of this directory should be copied with holes (holes.h). */
bool directory_is_sparse(struct fs *repo, const struct fs_entry *entry);

/** True if a new file can have holes, which a stream or a device cannot. */
bool directory_takes_holes(const struct fs_output *out);

/** The file that is open for reading; release() closes it. */
struct side_file *directory_source(struct fs *repo);

/** holes_skip() for the file that is open. */
uint64_t directory_skip_hole(struct fs *repo, uint64_t offset, uint64_t size);

#endif
