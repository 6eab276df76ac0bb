/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The process's pinned host buffers, through which GPU memory is staged. Pinning
 * takes longer than a copy, so they are kept. The pages are ours and not the
 * vendor's: they stay valid if the program resets its GPU.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a buffer beyond the limits is not pinned.
 */
#ifndef CAPSTAN_ADIO_GPU_BUFFERS_H
#define CAPSTAN_ADIO_GPU_BUFFERS_H

#include "gpu.h"

/** Take a buffer for copies to or from this memory. @return NULL: no memory. */
void *gpu_buffer_get(const struct gpu_memory *memory, uint64_t size);

/** Give a buffer back. NULL is allowed. */
void gpu_buffer_put(void *buffer);

#endif
