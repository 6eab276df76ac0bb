/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The pool lends its first free buffer, so a program that runs one collective at a
 * time touches only one.
 *
 * Possible failure modes: those of shared_memory.c.
 */
#include "adio/coll/core/ring.h"

#include "base/clock.h"
#include "base/mem.h"
#include "base/numa_pin.h"

#include <assert.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define POOL_BUFFERS 4

static size_t file_bytes(unsigned ranks)
{
    return sizeof(struct ring_shared) + ranks * sizeof(struct coll_operand);
}

/* A container's /dev/shm may be small, and the MPI needs it too. */
void coll_pool_init(struct ring_pool *pool, MPI_Comm comm,
                    const struct coll_nodes *nodes)
{
    static const struct ring_pool tries[] = {{NULL, POOL_BUFFERS, COLL_BY_PROC},
                                             {NULL, 1, COLL_BY_NAME}};
    int rank;

    pool->buffers = NULL;
    for (int i = 0; i < 2 && pool->buffers == NULL; i++) {
        *pool = tries[i];
        pool->buffers = coll_map_shared(
            comm, nodes, pool->nbuffers * sizeof(*pool->buffers), pool->way);
    }
    PMPI_Comm_rank(comm, &rank);
    for (unsigned k = 0; pool->buffers != NULL && k < pool->nbuffers; k++)
        for (size_t i = coll_nodes_place(nodes, rank); i < RING_SLOTS;
             i += (unsigned)nodes->ranks_here)
            numa_prefer_here(pool->buffers[k].data + i * RING_SLOT_BYTES,
                             RING_SLOT_BYTES);
}

void coll_pool_fini(struct ring_pool *pool)
{
    if (pool->buffers != NULL)
        munmap(pool->buffers, pool->nbuffers * sizeof(*pool->buffers));
    pool->buffers = NULL;
}

struct coll_ring *coll_ring_create(const struct coll_context *context,
                                   const struct ring_pool *pool)
{
    const struct coll_nodes *nodes = &context->nodes;
    struct coll_ring *ring, self = {.pool = pool,
                                    .ranks = (unsigned)nodes->ranks_here,
                                    .leader = coll_nodes_place(nodes, context->rank)};

    if (pool->buffers != NULL)
        self.shared = coll_map_shared(context->comm, nodes,
                                      file_bytes(self.ranks), pool->way);
    if (self.shared == NULL)
        return NULL;
    while (nodes->locals[self.rank] != context->rank)
        self.rank++;
    ring = mem_calloc(1, sizeof(*ring) + self.ranks * sizeof(*ring->sources));
    if (ring != NULL)
        *ring = self;
    else
        munmap(self.shared, file_bytes(self.ranks));
    return ring;
}

bool coll_ring_reserve(struct coll_ring *ring)
{
    const struct ring_pool *pool = ring->pool;
    unsigned i = 0;

    while (i < pool->nbuffers &&
           !__atomic_compare_exchange_n(&pool->buffers[i].nholders,
                                        &(uint64_t){0}, ring->ranks, false,
                                        __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
        i++;
    ring->shared->reserved = i;
    return i < pool->nbuffers;
}

void coll_ring_borrow(struct coll_ring *ring)
{
    assert(ring == NULL || ring->buffer == NULL);
    if (ring != NULL && ring->shared->reserved < ring->pool->nbuffers)
        ring->buffer = &ring->pool->buffers[ring->shared->reserved];
}

void coll_ring_return(struct coll_ring *ring)
{
    if (ring == NULL || ring->buffer == NULL)
        return;
    assert(ring_load(&ring->buffer->nholders) > 0);
    __atomic_sub_fetch(&ring->buffer->nholders, 1, __ATOMIC_RELEASE);
    ring->buffer = NULL;
}

/* The waker writes nevents and reads nsleeping, and a sleeper does the reverse. Only
 * sequential consistency makes sure that one of them sees the other. */
void coll_ring_event(struct coll_ring *ring, enum ring_audience audience)
{
    __atomic_add_fetch(&ring->shared->nevents, 1, __ATOMIC_SEQ_CST);
    if (__atomic_load_n(&ring->shared->nsleeping, __ATOMIC_SEQ_CST) > 0)
        syscall(SYS_futex, &ring->shared->nevents, FUTEX_WAKE_BITSET, INT_MAX,
                NULL, NULL, audience);
}

void coll_ring_snapshot(struct coll_context *context)
{
    context->is_at_ring = false;
    context->is_near = false;
    if (context->ring != NULL)
        context->ring->nseen =
            __atomic_load_n(&context->ring->shared->nevents, __ATOMIC_SEQ_CST);
}

void coll_ring_sleep(struct coll_context *context, unsigned most_us)
{
    const struct coll_ring *ring = context->ring;
    struct ring_shared *shared = ring->shared;
    struct timespec until;

    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += (long)most_us * 1000;
    until.tv_sec += until.tv_nsec / (long)NS_PER_SEC;
    until.tv_nsec %= (long)NS_PER_SEC;
    __atomic_add_fetch(&shared->nsleeping, 1, __ATOMIC_SEQ_CST);
    syscall(SYS_futex, &shared->nevents, FUTEX_WAIT_BITSET, ring->nseen, &until,
            NULL,
            ring->leader == 0 || ring->is_moving ? RING_LEADERS : RING_OTHERS);
    __atomic_sub_fetch(&shared->nsleeping, 1, __ATOMIC_SEQ_CST);
}

void coll_ring_free(struct coll_ring **ring_p)
{
    if (*ring_p == NULL)
        return;
    munmap((*ring_p)->shared, file_bytes((*ring_p)->ranks));
    free(*ring_p);
    *ring_p = NULL;
}
