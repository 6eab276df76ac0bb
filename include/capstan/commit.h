/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Commits: `capstan run` and `capstan sync --watch` export a directory as whole
 * states, and the next job sees the last one. They choose moments at which the
 * directory rests. A program can name the moment itself:
 *
 *     save_everything("/run/step-7");
 *     capstan_commit(session, "/run", 0, NULL);
 *
 * Units    bytes.
 * Threads  as the session.
 * Failure  as the session; calls name what they add.
 */
#ifndef CAPSTAN_COMMIT_H
#define CAPSTAN_COMMIT_H

#include <capstan/inode.h>

#ifdef __cplusplus
extern "C" {
#endif

enum capstan_commit_flags {
    CAPSTAN_COMMIT_WAIT = 1, /* return when the commit is in the repository */
    /* Return at once. A cut follows when the directory has rested for a moment
     * and no file is half written. */
    CAPSTAN_COMMIT_SOON = 2,
};

/**
 * Have each export that contains `path` take a cut, and wait for the cut alone.
 * It has all writes that returned before the call. If the program overwrites a
 * file of the cut before that is exported, a later cut may take its place.
 *
 * @param number_out  may be NULL. With WAIT, the commit's number in the
 *                    repository of the innermost export; else 0.
 * @return 0, -ENOENT (nothing exports the path), -EIO (the export has failed,
 *         and its log says why), -ESRCH (its process has ended or is silent),
 *         -EACCES (the caller may not write the exported directory), -EINVAL.
 */
int capstan_commit(struct capstan_session *session, const char *path,
                   unsigned flags, uint64_t *number_out);

/*
 * Write marks, for programs that copy a file while others write it. Servers keep
 * some thousand marks in memory, and forget the least recently used.
 */

struct capstan_byte_range {
    uint64_t begin, end;
};

/** Have the servers note the file's writes and truncations from now on.
 *  @param mark  a random number that the caller chooses. */
int capstan_write_mark_set(struct capstan_file *file, uint64_t mark);

/**
 * Get ranges that cover all bytes that have changed since the mark was set. They
 * may overlap, and cover more.
 *
 * @param ranges_out  sorted by `begin`; free() it.
 * @return 0, -ENODATA (the mark is forgotten), -ENOTSUP, -ENOMEM.
 */
int capstan_write_mark_get(struct capstan_file *file, uint64_t mark,
                           struct capstan_byte_range **ranges_out,
                           size_t *count_out);

/** Let the servers forget a mark. @return as capstan_write_mark_set(). */
int capstan_write_mark_drop(struct capstan_file *file, uint64_t mark);

#ifdef __cplusplus
}
#endif

#endif
