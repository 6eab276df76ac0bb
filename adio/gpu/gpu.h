/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds and copies GPU memory, through the CUDA or ROCm library that the
 * program has loaded. Capstan neither links nor loads them.
 *
 * Units    bytes.
 * Threads  any.
 * Failure  a copy returns NULL, or the vendor's name of the error.
 */
#ifndef CAPSTAN_ADIO_GPU_H
#define CAPSTAN_ADIO_GPU_H

#include "base/run.h"

/* A GPU allocation: its vendor, device and address range. */
struct gpu_memory {
    bool is_hip;
    void *context; /* CUDA's; NULL for memory of pools and of cuMemMap() */
    int device;
    void *stream;        /* of gpu_stream_open(); NULL: the default one */
    uint64_t begin, end; /* its addresses; all, if the vendor does not tell */
};

/** True if the program has loaded the library of CUDA or ROCm. */
bool gpu_is_loaded(void);

/**
 * True if the address is GPU memory; *memory_out is then its allocation. Pinned
 * host memory does not count. Managed memory counts with CUDA; with HIP, all
 * memory that the CPU can read is host memory.
 */
bool gpu_find(uint64_t address, struct gpu_memory *memory_out);

/** Copy between the blocks of a run, at run->mem on the GPU, and packed host
 *  memory. The blocks may lie in several allocations and on several GPUs. The
 *  copy has ended only after gpu_wait(), which must follow a failure too.
 *  @param memory_inout  the allocation that was used last. */
const char *gpu_copy(struct gpu_memory *memory_inout, const struct run *run,
                     void *host, bool is_to_gpu);

/** Wait until the copies have arrived. */
const char *gpu_wait(const struct gpu_memory *memory);

/**
 * Give the following copies a stream of their own, if the vendor makes one. It
 * waits for the work that the default stream has now, but not for later kernels.
 */
void gpu_stream_open(struct gpu_memory *memory);
void gpu_stream_close(struct gpu_memory *memory);

/** True while that work goes on. A failure is left to the next copy. */
bool gpu_stream_is_busy(const struct gpu_memory *memory);

/** Pin host pages for all GPUs, for good. Copies work if that fails, too. */
void gpu_pin(const struct gpu_memory *memory, void *host, uint64_t size);

#endif
