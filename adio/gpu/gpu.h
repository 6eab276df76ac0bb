/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Memory on a GPU, by the CUDA or ROCm library that the program has loaded.
 * Capstan links neither, and loads neither.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a copy returns NULL, or the vendor's name of the error.
 */
#ifndef CAPSTAN_ADIO_GPU_H
#define CAPSTAN_ADIO_GPU_H

#include "base/run.h"

/* An allocation: who made it, and where. */
struct gpu_memory {
    bool is_hip;
    void *context; /* CUDA's; NULL for memory of pools and of cuMemMap() */
    int device;
    uint64_t begin, end; /* its addresses; all, if the vendor does not tell */
};

/** Is this address on a GPU? Pinned host memory is not. Managed memory is with
 *  CUDA; with HIP, memory that the processor can read is the host's. */
bool gpu_find(uint64_t address, struct gpu_memory *memory_out);

/** Copy between the blocks of a run, at run->mem on the GPU, and packed host
 *  memory. The blocks may lie in several allocations and on several GPUs. After
 *  copies to the GPU call gpu_wait().
 *  @param memory_inout  the allocation that was used last. */
const char *gpu_copy(struct gpu_memory *memory_inout, const struct run *run,
                     void *host, bool is_to_gpu);

/** Wait until the copies to the GPU have arrived. */
const char *gpu_wait(const struct gpu_memory *memory);

#endif
