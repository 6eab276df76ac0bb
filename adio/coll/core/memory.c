/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Messages go straight from and to the memory that runs name, the user's or a
 * collective buffer: one block is (address, bytes, MPI_BYTE), anything else a
 * struct of vectors over absolute addresses. Only lists of many small pieces
 * are packed by hand, since a datatype costs more for each piece than its copy.
 *
 * Possible failure modes: no memory. After coll_scratch_reserve(n) a list of n
 * runs cannot fail for it on our side: what cannot be packed gets a datatype.
 */
#include "adio/coll/core/memory.h"

#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define PACKED_RUNS_MIN 64    /* fewer are left to MPI */
#define PACKED_PIECE_MAX 2048 /* bytes of a piece, on average */

struct coll_packing {
    enum coll_flow flow;
    char *bytes;
    size_t nruns;
    struct run runs[]; /* only if bytes are received */
};

int coll_scratch_reserve(struct coll_scratch *scratch, size_t n)
{
    size_t each = sizeof(MPI_Aint) + sizeof(MPI_Datatype) + sizeof(int);

    if (coll_list_reserve(&scratch->list, n) != 0 ||
        mem_reserve(&scratch->displacements, &scratch->room, n, each) != 0)
        return -ENOMEM;
    scratch->types = (void *)(scratch->displacements + scratch->room);
    scratch->lengths = (void *)(scratch->types + scratch->room);
    return 0;
}

void coll_scratch_fini(struct coll_scratch *scratch)
{
    coll_list_fini(&scratch->list);
    free(scratch->displacements);
    *scratch = (struct coll_scratch){0};
}

/*
 * Single bytes, each before the one that came before it. Open MPI 4.1 takes an
 * hvector of bytes of stride -1 for one of stride 1, so the vector is made of
 * pairs, and of the byte that is left of an odd number.
 */
static MPI_Datatype backward_bytes(uint64_t count)
{
    MPI_Aint in_pair[2] = {0, -1};
    MPI_Aint places[2] = {0, -(MPI_Aint)(count - 1)};
    int lengths[2] = {1, count % 2 != 0};
    MPI_Datatype types[2] = {MPI_DATATYPE_NULL, MPI_BYTE};
    MPI_Datatype pair, type;

    PMPI_Type_create_hindexed_block(2, 1, in_pair, MPI_BYTE, &pair);
    PMPI_Type_create_hvector((int)(count / 2), 1, -2, pair, &types[0]);
    PMPI_Type_create_struct(2, lengths, places, types, &type);
    PMPI_Type_free(&types[0]);
    PMPI_Type_free(&pair);
    return type;
}

static MPI_Datatype vector(const struct run *run)
{
    MPI_Datatype type;

    if (run->length == 1 && run->mem_stride == -1)
        return backward_bytes(run->count);
    PMPI_Type_create_hvector((int)run->count, (int)run->length,
                             (MPI_Aint)run->mem_stride, MPI_BYTE, &type);
    return type;
}

static void describe(struct coll_scratch *scratch, size_t i, const struct run *run)
{
    assert(run->length <= COLL_PART_MAX && run->count <= COLL_PART_MAX);
    scratch->displacements[i] = (MPI_Aint)run->mem;
    if (run->count == 1) {
        scratch->lengths[i] = (int)run->length;
        scratch->types[i] = MPI_BYTE;
        return;
    }
    scratch->lengths[i] = 1;
    scratch->types[i] = vector(run);
}

static bool is_packed_sooner(const struct coll_list *list, uint64_t bytes)
{
    uint64_t blocks = 0;

    if (list->n < PACKED_RUNS_MIN)
        return false;
    for (size_t i = 0; i < list->n; i++)
        blocks += list->runs[i].count;
    return bytes / blocks <= PACKED_PIECE_MAX;
}

/* Copy the first bytes between the runs' memory and the buffer. */
static void copy(const struct coll_packing *packing, const struct run *runs,
                 uint64_t bytes)
{
    char *at = packing->bytes;

    for (size_t i = 0; i < packing->nruns; i++) {
        const struct run *run = &runs[i];
        uint64_t mem = run->mem;

        for (uint64_t k = 0; k < run->count && bytes > 0; k++) {
            char *piece = (char *)(uintptr_t)mem;
            uint64_t length = run->length < bytes ? run->length : bytes;

            if (packing->flow == COLL_SEND)
                memcpy(at, piece, length);
            else
                memcpy(piece, at, length);
            at += length;
            bytes -= length;
            mem += (uint64_t)run->mem_stride;
        }
    }
}

/* @return false: not worth it, or no memory. */
static bool pack(const struct coll_list *list, enum coll_flow flow,
                 struct coll_memory *out)
{
    uint64_t bytes = runs_bytes(list->runs, list->n);
    size_t runs = flow == COLL_SEND ? 0 : list->n * sizeof(struct run);
    struct coll_packing *packing;

    if (!is_packed_sooner(list, bytes))
        return false;
    packing = mem_grow(NULL, sizeof(*packing) + runs + bytes, 1);
    if (packing == NULL)
        return false;
    packing->flow = flow;
    packing->nruns = list->n;
    packing->bytes = (char *)packing->runs + runs;
    memcpy(packing->runs, list->runs, runs);
    if (flow == COLL_SEND)
        copy(packing, list->runs, bytes);
    out->packing = packing;
    out->base = packing->bytes;
    out->count = (int)bytes;
    return true;
}

/* Return a list's bytes if they follow each other in memory, else 0. */
static uint64_t contiguous_bytes(const struct coll_list *list)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < list->n; i++) {
        const struct run *run = &list->runs[i];

        if (run->mem != list->runs[0].mem + bytes ||
            (run->count > 1 && run->mem_stride != (int64_t)run->length))
            return 0;
        bytes += run_bytes(run);
    }
    return bytes;
}

int coll_memory_make(struct coll_scratch *scratch, const struct coll_list *list,
                     enum coll_flow flow, struct coll_memory *out)
{
    uint64_t bytes = contiguous_bytes(list);
    size_t i;

    *out = (struct coll_memory){.type = MPI_BYTE};
    if (list->n == 0)
        return 0;
    if (bytes > 0 && bytes <= COLL_PART_MAX) {
        out->base = (void *)(uintptr_t)list->runs[0].mem;
        out->count = (int)bytes;
        return 0;
    }
    if (pack(list, flow, out))
        return 0;
    if (coll_scratch_reserve(scratch, list->n) != 0)
        return -ENOMEM;
    for (i = 0; i < list->n; i++)
        describe(scratch, i, &list->runs[i]);
    PMPI_Type_create_struct((int)list->n, scratch->lengths,
                            scratch->displacements, scratch->types, &out->type);
    PMPI_Type_commit(&out->type);
    for (i = 0; i < list->n; i++)
        if (scratch->types[i] != MPI_BYTE)
            PMPI_Type_free(&scratch->types[i]);
    out->base = MPI_BOTTOM;
    out->count = 1;
    out->is_derived = true;
    return 0;
}

void coll_memory_free(struct coll_memory *memory)
{
    coll_memory_end(memory, UINT64_MAX);
}

void coll_memory_end(struct coll_memory *memory, uint64_t bytes)
{
    if (memory->is_derived)
        PMPI_Type_free(&memory->type);
    memory->is_derived = false;
    if (memory->packing != NULL && memory->packing->flow != COLL_SEND)
        copy(memory->packing, memory->packing->runs, bytes);
    free(memory->packing);
    memory->packing = NULL;
}
