/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A meeting at the ring. The happy path:
 *
 *   1. each rank writes its board, and counts itself in;
 *   2. the last one combines the boards. With one node, that is the result;
 *   3. else the first leader reduces that with the other nodes' leaders;
 *   4. each rank copies the result.
 *
 * Boards and result need no second copy: a rank comes to the next meeting only
 * after step 4, and the next result waits for all ranks.
 *
 * Possible failure modes: none; the communicator's errors are fatal.
 */
#include "adio/coll/core/combine.h"

#include "adio/coll/core/ring.h"

#include <string.h>

static size_t size_of(const struct coll_words *words)
{
    int size;

    PMPI_Type_size(words->type, &size);
    return (size_t)size * (size_t)words->count;
}

/* Do what MPI_Reduce_local does. Open MPI 5 crashes in that call if the program
 * has only sessions, and so no MPI_COMM_SELF. */
static void reduce_pair(const struct coll_words *words, const void *left,
                        void *right_inout)
{
    const int64_t *in = left;
    int64_t *inout = right_inout;
    int count = words->count;

    if (words->how == MPI_MAX) {
        for (int i = 0; i < count; i++)
            inout[i] = in[i] > inout[i] ? in[i] : inout[i];
    } else if (words->how == MPI_BOR) {
        for (int i = 0; i < count; i++)
            inout[i] |= in[i];
    } else {
        coll_summary_combine((void *)(uintptr_t)left, right_inout, &count,
                             NULL);
    }
}

/* Combine n operands that lie `stride` bytes apart. */
static void reduce(const struct coll_words *words, const void *first,
                   size_t stride, size_t n, void *out)
{
    const char *at = (const char *)first + (n - 1) * stride;

    memcpy(out, at, size_of(words));
    while (at != first) {
        at -= stride;
        reduce_pair(words, at, out);
    }
}

static bool by_messages(struct coll_op *op, const struct coll_words *words,
                        MPI_Comm comm, bool is_first)
{
    struct coll_board *told = op->context->told;
    int size;

    PMPI_Comm_size(comm, &size);
    if (is_first && size > COLL_FEW_RANKS)
        PMPI_Iallreduce(words->local, words->all_out, words->count, words->type,
                        words->how, comm, &op->request);
    else if (is_first)
        PMPI_Iallgather(words->local, words->count, words->type, told,
                        words->count, words->type, comm, &op->request);
    if (!coll_request_done(op))
        return false;
    if (size <= COLL_FEW_RANKS)
        reduce(words, told, size_of(words), (size_t)size, words->all_out);
    return true;
}

/* True if fewer ranks of a job's only node are late than it has cores. Waiting
 * ranks then poll, so that nobody has to be woken when the last one comes. */
static bool is_near(const struct coll_context *context, uint64_t narrived)
{
    const struct coll_ring *ring = context->ring;

    return context->nodes.nnodes == 1 &&
           narrived + (unsigned)context->nodes.cores >
               ring->nmeetings * ring->ranks;
}

static void arrive(struct coll_op *op, const struct coll_words *words)
{
    struct coll_ring *ring = op->context->ring;
    struct ring_shared *shared = ring->shared;
    bool is_alone = op->context->nodes.nnodes == 1;
    struct coll_board *out = is_alone ? &shared->all : &shared->node;
    uint64_t n = ++ring->nmeetings, narrived;

    memcpy(&shared->boards[ring->rank], words->local, size_of(words));
    narrived = ring_count(&shared->narrived);
    if (narrived < n * ring->ranks) {
        if (is_near(op->context, narrived))
            coll_ring_event(ring, RING_ALL);
        return;
    }
    reduce(words, shared->boards, sizeof(*out), ring->ranks, out);
    if (words->revise != NULL)
        words->revise(op, out);
    ring_store(is_alone ? &shared->nmet : &shared->ngathered, n);
    coll_ring_event(ring, is_alone ? RING_ALL : RING_LEADERS);
}

/* Advance the reduction between the nodes. */
static void lead(struct coll_op *op, struct coll_words words)
{
    struct coll_context *context = op->context;
    struct coll_ring *ring = context->ring;
    MPI_Comm comm =
        context->leaders != NULL ? context->leaders->comm : context->comm;

    words.local = &ring->shared->node;
    words.all_out = &ring->shared->all;
    ring->is_leading = !by_messages(op, &words, comm, !ring->is_leading);
    if (ring->is_leading)
        return;
    ring_store(&ring->shared->nmet, ring->nmeetings);
    coll_ring_event(ring, RING_ALL);
}

bool coll_combine(struct coll_op *op, const struct coll_words *words)
{
    struct coll_context *context = op->context;
    struct coll_ring *ring = context->ring;

    if (ring == NULL)
        return by_messages(op, words, context->comm, !op->is_entered);
    if (!op->is_entered)
        arrive(op, words);
    if (ring->leader == 0 &&
        ring_load(&ring->shared->ngathered) == ring->nmeetings)
        lead(op, *words);
    if (ring_load(&ring->shared->nmet) == ring->nmeetings) {
        memcpy(words->all_out, &ring->shared->all, size_of(words));
        return true;
    }
    context->is_at_ring = !ring->is_leading;
    context->is_near = ring->is_leading ||
                       is_near(context, ring_load(&ring->shared->narrived));
    return false;
}
