/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The collective engine: all ranks of a file read or write together, so that
 * each byte leaves storage once and reaches every rank that wants it.
 *
 * An operation is a state machine that coll_step() moves on without blocking:
 * blocking calls step until done, nonblocking ones are stepped by the MPI
 * progress engine. The strategies (share, direct, two-phase) are in files of
 * their own: share.c, direct.c, twophase.c.
 *
 * Errors: a rank that cannot take part properly (bad argument, failed open,
 * no memory) passes its error to coll_start() and still takes part with
 * nothing to move. All ranks end with the same code and text. No rank ever
 * waits for what will not come: every round's message begins with a status.
 *
 * Units    bytes.
 * Threads  one thread at a time a file; operations on a file are in one order
 *          on all ranks (the MPI standard, 13.4.5).
 * Failure  see coll_finish().
 */
#ifndef CAPSTAN_ADIO_COLL_H
#define CAPSTAN_ADIO_COLL_H

#include "adio/coll/wait.h"
#include "adio/common/adio.h"

struct coll_op;

/**
 * Start. Collective; never fails: what goes wrong is told by coll_finish().
 *
 * @param runs   this rank's access, by nondecreasing file offset; borrowed,
 *               with the memory it names, until coll_finish().
 * @param local  a failure of this rank before the operation, or NULL.
 */
void coll_start(struct adio_file *file, enum coll_verb verb,
                const struct run *runs, size_t nruns,
                const struct adio_error *local, struct coll_op **op_out);

/** Start a write whose memory is not filled yet. It takes its place in the order,
 *  and moves nothing before coll_release(). */
void coll_start_held(struct adio_file *file, const struct run *runs,
                     size_t nruns, struct coll_op **op_out);

/** Let an operation go on, if it is held. @param local  a failure, or code 0. */
void coll_release(struct coll_op *op, const struct adio_error *local);

/** Move on without blocking. @return true when it is over. */
bool coll_step(struct coll_op *op);

/** True if the file's operation waits for late ranks or for storage, and so
 *  exchanges no data that frequent steps would speed up. */
bool coll_awaits_others(const struct coll_op *op);

/** True once it is known that the operation needs no more steps of other ranks.
 *  Each rank then gets its own error (alone.h). */
bool coll_ends_alone(const struct coll_op *op);

/**
 * End an operation that is over, and free it.
 *
 * @param bytes_out  what really arrived at (left) this rank's memory; below
 *                   what was asked at the end of the file or on failure.
 * @return 0, or the code that every rank returns; the text is in *error.
 */
int coll_finish(struct coll_op **op_p, uint64_t *bytes_out,
                struct adio_error *error);

/** Start, step until over, finish. */
int coll_run(struct adio_file *file, enum coll_verb verb,
             const struct run *runs, size_t nruns,
             const struct adio_error *local, uint64_t *bytes_out,
             struct adio_error *error);

/** As coll_run(), in atomic mode. @param local  not NULL. */
int coll_run_atomic(struct adio_file *file, enum coll_verb verb,
                    const struct run *runs, size_t nruns,
                    const struct adio_error *local, uint64_t *bytes_out,
                    struct adio_error *error);

/**
 * Move the runs of all ranks in the order of the ranks, in a file that cannot
 * seek (MPI_MODE_SEQUENTIAL). Collective, blocking.
 *
 * @param local  why this rank has nothing to move, or code 0. When any rank has
 *               an error nothing is moved.
 * @param bytes_out  moved for this rank; 0 when the call fails.
 * @return 0 or a negative code, the same on all ranks.
 */
int coll_move_in_order(struct adio_file *file, bool is_write,
                       const struct run *runs, size_t nruns,
                       const struct adio_error *local, uint64_t *bytes_out,
                       struct adio_error *error);

/**
 * Agree on how something went that is no transfer: adio_agree(), by way of the
 * memory that the ranks share where there is some. Collective, blocking; the
 * file has no operation under way here.
 *
 * @param word_inout  becomes the largest of what the ranks give.
 * @return 0, or the lowest failing rank's code, with its text in *error_inout.
 */
int coll_agree(struct adio_file *file, uint32_t *word_inout,
               struct adio_error *error_inout);

/** OR together up to ADIO_WRITTEN_WORDS words of all ranks. As coll_agree(). */
void coll_or(struct adio_file *file, uint64_t *words_inout, int count);

/**
 * Have what collectives on this file need, at file->coll: what an earlier file
 * with the same communicator left there, or NULL to make it. Collective and
 * blocking: adio_open() calls it, so that a nonblocking start never blocks; a
 * file without it is prepared by its first coll_start().
 *
 * @return 0 or -ENOMEM, the same on all ranks; file->coll is NULL then.
 */
int coll_prepare(struct adio_file *file);

/** True if this rank usually moves the bytes that its node has united. */
bool coll_is_leader(const struct adio_file *file);

/** Two words in memory that all ranks share, or NULL: they share none. */
int64_t *coll_shared_words(const struct adio_file *file);

/** The file is closed: file->coll is left for another one with the same
 *  communicator. Collective. */
void coll_rest(struct adio_file *file);

/** Undo coll_rest(), on this rank. @return false if the ranks' shared memory has
 *  been dropped meanwhile: all must then call coll_forget(). */
bool coll_wake(void *coll);

/** Free what closed files have left to later ones of the same ranks. */
void coll_finalize(void);

/** How many ranks would aggregate when a hint asks for `wanted` of them; for 0, in
 *  a large access to a file on `width` devices. */
uint32_t coll_aggregators(const struct adio_file *file, uint32_t wanted,
                          uint32_t width);

/** Free file->coll, which may be NULL. Collective. */
void coll_forget(struct adio_file *file);

#endif
