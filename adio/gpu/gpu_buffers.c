/* SPDX-License-Identifier: BSD-3-Clause */
#include "gpu_buffers.h"

#include "gpu_stage.h"

#include "base/mem.h"

#include <stdatomic.h>

/* A buffer's place in the table sets its size: at most 144 MiB in all. */
#define SMALL_BYTES (256u << 10)
#define SMALL_END 64u
#define CHUNKS_END (SMALL_END + 16u)
#define ROUNDS_END (CHUNKS_END + 2u)

static struct {
    atomic_bool is_taken;
    void *_Atomic pages; /* NULL until the first use */
} buffers[ROUNDS_END];

static uint64_t size_at(uint64_t place)
{
    return place < SMALL_END    ? SMALL_BYTES
           : place < CHUNKS_END ? GPU_CHUNK_BYTES
                                : GPU_ROUND_BYTES;
}

/* Return the pages of a place that the caller has taken, or give it up. */
static void *pages_at(const struct gpu_memory *memory, unsigned place)
{
    void *pages = buffers[place].pages;

    if (pages != NULL)
        return pages;
    buffers[place].pages = pages = mem_pages(size_at(place));
    if (pages != NULL)
        gpu_pin(memory, pages, size_at(place));
    else
        buffers[place].is_taken = false;
    return pages;
}

void *gpu_buffer_get(const struct gpu_memory *memory, uint64_t size)
{
    unsigned first = 0;

    while (first < ROUNDS_END && size_at(first) < size)
        first++;
    for (unsigned i = first; i < ROUNDS_END && size_at(i) == size_at(first);
         i++)
        if (!atomic_exchange(&buffers[i].is_taken, true))
            return pages_at(memory, i);
    return mem_pages(size);
}

void gpu_buffer_put(void *buffer)
{
    for (unsigned i = 0; buffer != NULL && i < ROUNDS_END; i++)
        if (buffers[i].pages == buffer) {
            buffers[i].is_taken = false;
            return;
        }
    free(buffer);
}
