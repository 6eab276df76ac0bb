/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stages accesses to GPU memory through host memory, either whole or in chunks.
 * While one chunk is copied, others move to or from storage.
 *
 * Units    bytes.
 * Threads  as the file.
 * Failure  in struct adio_error: no memory, a copy that fails (-EIO), and what
 *          the driver or the collective engine say.
 */
#ifndef CAPSTAN_ADIO_GPU_STAGE_H
#define CAPSTAN_ADIO_GPU_STAGE_H

#include "adio/common/adio.h"
#include "adio/common/view.h"

#define GPU_CHUNK_BYTES (4u << 20)
#define GPU_ROUND_BYTES (32u << 20) /* a chunk of a collective */

struct gpu_stage;

/**
 * Stage an access, if its memory is on a GPU.
 *
 * An access of at most chunk_bytes is staged whole: *list_inout then names host
 * memory, filled for a write, and the caller moves it as any other. A longer
 * one is moved by gpu_stage_step() or gpu_stage_rounds(). So is one that is held,
 * unless chunk_bytes is UINT64_MAX.
 *
 * @return NULL if the memory is the host's, or with the error set. Else owned,
 *         and ended by gpu_stage_end().
 */
struct gpu_stage *gpu_stage_create(struct adio_file *adio, enum coll_verb verb,
                                   uint64_t chunk_bytes,
                                   struct run_list *list_inout,
                                   struct adio_error *error);

/**
 * True while a nonblocking access waits for earlier work of the GPU; false for NULL.
 * A whole write is not filled until then, and a whole read must not be ended.
 * @param error  set by the call that fills a write.
 */
bool gpu_stage_is_held(struct gpu_stage *stage, struct adio_error *error);

/** True if the access is not staged whole; false for NULL. */
bool gpu_stage_is_chunked(const struct gpu_stage *stage);

/**
 * Advance a chunked independent access. Waits for copies, not for storage,
 * and calls no MPI.
 * @return true when it has ended; the outputs are set then.
 */
bool gpu_stage_step(struct gpu_stage *stage, uint64_t *bytes_out,
                    struct adio_error *error);

/**
 * Move the chunks of all ranks, one collective operation for each. Collective,
 * blocking.
 *
 * @param stage  NULL or whole: this rank moves its list in the first round.
 * @param error  in: why this rank moves nothing; out: the same on all ranks.
 */
int gpu_stage_rounds(struct gpu_stage *stage, struct adio_file *adio,
                     enum coll_verb verb, const struct run_list *list,
                     uint64_t *bytes_out, struct adio_error *error);

/**
 * Free a stage; first copy a read that was staged whole to the GPU. A NULL
 * *stage_p is allowed.
 */
void gpu_stage_end(struct gpu_stage **stage_p, uint64_t *bytes_inout,
                   struct adio_error *error);

#endif
