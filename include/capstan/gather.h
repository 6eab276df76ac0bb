/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reading pieces of many files at once, such as a shuffled batch of a dataset.
 *
 * A gather costs its bytes and about one request for each target, however many
 * files the pieces are of. Each piece gets what capstan_file_read() would give.
 *
 *     rc = capstan_file_open_many(session, paths, count, files, &failed);
 *     ...                  pieces[i] = (struct capstan_piece){...}
 *     rc = capstan_gather_read(session, pieces, npieces);
 *
 * Units    bytes.
 * Threads  as the session.
 * Failure  as the session; the text names the file. A piece beyond the end of
 *          its file is short, not an error.
 */
#ifndef CAPSTAN_GATHER_H
#define CAPSTAN_GATHER_H

#include <capstan/file.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_gather;

struct capstan_piece {
    struct capstan_file *file;
    uint64_t offset;
    uint64_t length;
    void *memory;
    uint64_t done; /* set on success: bytes below the end of the file */
};

/* A checksum that the caller knows of a piece, as from a dataset's index. */
struct capstan_piece_sum {
    uint64_t length; /* leading bytes that the sum covers; 0: no sum is known */
    uint32_t crc32c;
    bool has_matched; /* set on success: those bytes were found to have it */
};

/**
 * Open files for reading, with their look-ups under way at the same time.
 *
 * @param paths       each as for capstan_file_open().
 * @param count       their number.
 * @param files_out   `count` of them; each is ended by capstan_file_close(). On
 *                    failure none is open, and all are NULL.
 * @param failed_out  set on failure: the number of the path that failed.
 * @return as capstan_file_open().
 */
int capstan_file_open_many(struct capstan_session *session,
                           const char *const *paths, size_t count,
                           struct capstan_file **files_out, size_t *failed_out);

/**
 * Return the target that stores a byte of a file. Pieces of one target arrive
 * fastest if they are also adjacent in memory, which saves a memcpy.
 *
 * @param offset  of that byte.
 */
unsigned capstan_file_target(const struct capstan_file *file, uint64_t offset);

/**
 * Read pieces, and wait for them.
 *
 * @param pieces  best with those of one file in a row. Each gets its `done`.
 * @param count   their number.
 * @return as capstan_file_readv(), and -ENOMEM.
 */
int capstan_gather_read(struct capstan_session *session,
                        struct capstan_piece *pieces, size_t count);

/**
 * Start to read pieces.
 *
 * @param pieces      borrowed, as their memory, until the gather has ended.
 * @param count       their number.
 * @param gather_out  set on success only; ended by capstan_gather_wait(), or by
 *                    capstan_gather_test() when that says done.
 * @return 0, -EBADF (a file is not open for reading in this session), -EFBIG,
 *         -ENOMEM.
 */
int capstan_gather_start(struct capstan_session *session,
                         struct capstan_piece *pieces, size_t count,
                         struct capstan_gather **gather_out);

/**
 * As capstan_gather_start(), but cheaper for pieces whose CRC32C is known: one
 * comparison replaces the block checksums at both client and server.
 *
 * A piece without has_matched was read as capstan_file_read() would, which also
 * mends damaged blocks. The caller must compare it with the known sum itself.
 * Of a piece with has_matched, bytes that the sum does not cover may be
 * damaged: they are for padding.
 *
 * @param sums  one for each piece, borrowed as they are; NULL: none is known.
 * @return as capstan_gather_start(), and -EINVAL (a sum is longer than its piece).
 */
int capstan_gather_start_summed(struct capstan_session *session,
                                struct capstan_piece *pieces,
                                struct capstan_piece_sum *sums, size_t count,
                                struct capstan_gather **gather_out);

/**
 * Advance the session, and test whether a gather has ended. Then no server
 * accesses its memory any more.
 *
 * @param gather_p  freed and set to NULL if it has.
 * @param done_out  gets whether it has.
 * @return 0 (also: not yet), or as capstan_file_readv().
 */
int capstan_gather_test(struct capstan_gather **gather_p, bool *done_out);

/**
 * Wait for a gather to end.
 *
 * @param gather_p  freed and set to NULL, also if it has failed.
 * @return as capstan_file_readv().
 */
int capstan_gather_wait(struct capstan_gather **gather_p);

#ifdef __cplusplus
}
#endif

#endif
