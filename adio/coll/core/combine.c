/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A reduction in shared memory. The happy path:
 *
 *   1. each rank writes its operand, and counts itself in;
 *   2. the last one combines the operands. With one node, that is the result;
 *   3. else the first leader reduces that with the other nodes' leaders;
 *   4. each rank copies the result.
 *
 * Operands and result need no second copy: a rank comes to the next reduction only
 * after step 4, and the next result waits for all ranks.
 *
 * Possible failure modes: those of messages.h.
 */
#include "adio/coll/core/combine.h"

#include "adio/coll/core/ring.h"

#include <assert.h>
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

static void post_send(struct coll_context *context,
                      const struct coll_words *words, const void *data, int to)
{
    coll_isend(data, words->count, words->type, to, COLL_TAG_COMBINE, context,
               &context->tree.requests[context->tree.nrequests++]);
}

static void post_receive(struct coll_context *context,
                         const struct coll_words *words, void *data, int from)
{
    coll_irecv(data, words->count, words->type, from, COLL_TAG_COMBINE, context,
               &context->tree.requests[context->tree.nrequests++]);
}

/* Start a level: its first rank collects the operands; at the top, all do. */
static void climb(struct coll_context *context, const struct coll_words *words)
{
    struct coll_tree *tree = &context->tree;
    int rank = context->rank, size = context->nodes.size;
    int width = tree->span * COLL_FEW_RANKS, first = rank - rank % width;
    struct coll_operand *own = &tree->told[(rank - first) / tree->span];

    memcpy(own, &tree->value, size_of(words));
    tree->stage = size <= width   ? TREE_TOP
                  : rank == first ? TREE_UP
                                  : TREE_DOWN;
    if (tree->stage == TREE_DOWN) {
        post_receive(context, words, &tree->value, first);
        post_send(context, words, own, first);
        return;
    }
    for (int at = first; at < first + width && at < size; at += tree->span) {
        struct coll_operand *operand = &tree->told[tree->noperands++];

        if (at != rank)
            post_receive(context, words, operand, at);
        if (at != rank && tree->stage == TREE_TOP)
            post_send(context, words, own, at);
    }
}

/* Pass the result to the next lower level. */
static void descend(struct coll_context *context,
                    const struct coll_words *words)
{
    struct coll_tree *tree = &context->tree;
    int end = context->rank + tree->span;

    tree->stage = TREE_DOWN;
    tree->span /= COLL_FEW_RANKS;
    for (int at = context->rank + tree->span;
         at < end && at < context->nodes.size; at += tree->span)
        post_send(context, words, &tree->value, at);
}

/* @return true if a level's messages have ended; its operands are reduced then. */
static bool end_level(struct coll_tree *tree, const struct coll_words *words)
{
    int flag;

    coll_must(PMPI_Testall(tree->nrequests, tree->requests, &flag,
                           MPI_STATUSES_IGNORE));
    if (!flag)
        return false;
    if (tree->noperands > 0)
        reduce(words, tree->told, sizeof(*tree->told), (size_t)tree->noperands,
               &tree->value);
    tree->nrequests = tree->noperands = 0;
    return true;
}

static bool by_messages(struct coll_context *context,
                        const struct coll_words *words)
{
    struct coll_tree *tree = &context->tree;

    if (tree->stage == TREE_IDLE) {
        memcpy(&tree->value, words->local, size_of(words));
        tree->span = 1;
        climb(context, words);
    }
    while (end_level(tree, words)) {
        if (tree->stage == TREE_UP) {
            tree->span *= COLL_FEW_RANKS;
            climb(context, words);
        } else if (tree->span > 1) {
            descend(context, words);
        } else {
            memcpy(words->all_out, &tree->value, size_of(words));
            tree->stage = TREE_IDLE;
            return true;
        }
    }
    return false;
}

bool coll_barrier(struct coll_context *context)
{
    uint64_t none = 0;

    return by_messages(
        context,
        &(struct coll_words){&none, &none, 0, MPI_UINT64_T, MPI_BOR, NULL});
}

/* True if fewer ranks of a job's only node are late than it has cores. Waiting
 * ranks then poll, so that nobody has to be woken when the last one comes. */
static bool is_near(const struct coll_context *context, uint64_t narrived)
{
    const struct coll_ring *ring = context->ring;

    return context->nodes.nnodes == 1 &&
           narrived + (unsigned)context->nodes.cores >
               ring->nreductions * ring->ranks;
}

static void arrive(struct coll_op *op, const struct coll_words *words)
{
    struct coll_ring *ring = op->context->ring;
    struct ring_shared *shared = ring->shared;
    bool is_alone = op->context->nodes.nnodes == 1;
    struct coll_operand *out = is_alone ? &shared->all : &shared->node;
    uint64_t n = ++ring->nreductions, narrived;

    memcpy(&shared->operands[ring->rank], words->local, size_of(words));
    narrived = ring_count(&shared->narrived);
    if (narrived < n * ring->ranks) {
        if (is_near(op->context, narrived))
            coll_ring_event(ring, RING_ALL);
        return;
    }
    reduce(words, shared->operands, sizeof(*out), ring->ranks, out);
    if (words->revise != NULL)
        words->revise(op, out);
    ring_store(is_alone ? &shared->nreduced : &shared->ngathered, n);
    coll_ring_event(ring, is_alone ? RING_ALL : RING_LEADERS);
}

/* Advance the reduction between the nodes. */
static void lead(struct coll_op *op, struct coll_words words)
{
    struct coll_context *context = op->context;
    struct coll_ring *ring = context->ring;

    words.local = &ring->shared->node;
    words.all_out = &ring->shared->all;
    ring->is_leading = !by_messages(
        context->leaders != NULL ? context->leaders : context, &words);
    if (ring->is_leading)
        return;
    ring_store(&ring->shared->nreduced, ring->nreductions);
    coll_ring_event(ring, RING_ALL);
}

bool coll_combine(struct coll_op *op, const struct coll_words *words)
{
    struct coll_context *context = op->context;
    struct coll_ring *ring = context->ring;

    assert(op->is_entered || context->tree.stage == TREE_IDLE);
    if (ring == NULL)
        return by_messages(context, words);
    if (!op->is_entered)
        arrive(op, words);
    if (ring->leader == 0 &&
        ring_load(&ring->shared->ngathered) == ring->nreductions)
        lead(op, *words);
    if (ring_load(&ring->shared->nreduced) == ring->nreductions) {
        memcpy(words->all_out, &ring->shared->all, size_of(words));
        return true;
    }
    context->is_at_ring = !ring->is_leading;
    context->is_near = ring->is_leading ||
                       is_near(context, ring_load(&ring->shared->narrived));
    return false;
}
