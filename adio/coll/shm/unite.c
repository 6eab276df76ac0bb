/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path:
 *
 *   1. each rank publishes as many of its next runs as it has room for;
 *   2. the node's last rank to come merges them, up to the first run that some
 *      rank has left out. A node without holes needs no merge;
 *   3. the nodes combine the summaries of their segments.
 *
 * Possible failure modes: none.
 */
#include "adio/coll/shm/unite.h"

#include "adio/coll/core/combine.h"
#include "adio/coll/shm/stream.h"
#include "base/number.h"

#define ENTRIES_MIN 1024 /* of a table, however small cb_buffer_size is */

/* Count the entries of a table that fit into a quarter of cb_buffer_size. */
static size_t room_for(const struct coll_op *op, size_t size, size_t most)
{
    return least(greatest(op->all.buffer_size / 4 / size, ENTRIES_MIN), most);
}

static size_t runs_of_rank(const struct coll_op *op)
{
    size_t all = room_for(op, sizeof(struct coll_wire_run), RING_RUNS);

    return least(greatest(all / op->context->ring->ranks, 1), op->all.runs);
}

/* Publish this rank's runs, and describe them in *sum. */
static void publish(const struct coll_op *op, struct coll_summary *sum)
{
    const struct coll_ring *ring = op->context->ring;
    const struct coll_list *mine = &op->mine;
    size_t first = coll_list_find(mine, op->stream->reached);
    size_t room = runs_of_rank(op), n = least(mine->n - first, room);

    *sum = op->local;
    sum->runs = n;
    if (first + n < mine->n)
        sum->reach = mine->runs[first + n].offset;
    if (n > 0)
        coll_list_encode(&(struct coll_list){&mine->runs[first], n, 0},
                         &ring->shared->runs[ring->rank * room]);
}

/* @return the offset up to which the segments are complete. */
static uint64_t merge(const struct coll_op *op, const struct coll_summary *node,
                      struct segments *segments)
{
    struct coll_ring *ring = op->context->ring;
    struct segment_merge how = {
        .sources = ring->sources,
        .nsources = node->is_alike ? 1 : ring->ranks,
        .lo = op->stream->reached,
        .hi = node->reach,
        .room = room_for(op, sizeof(struct segment), RING_SEGMENTS),
    };

    if (node->bytes == 0 || coll_has_no_holes(node)) {
        segments_span(segments, greatest(node->begin, how.lo), node->end);
        return UINT64_MAX;
    }
    for (size_t i = 0; i < how.nsources; i++) {
        struct segment_source *source = &how.sources[i];

        source->run = &ring->shared->runs[i * runs_of_rank(op)];
        source->end = source->run + ring->shared->boards[i].summary.runs;
    }
    return segments_merge(segments, &how);
}

/* Turn the summary of a node's ranks into that of their union. */
static void unite_node(struct coll_op *op, void *node_inout)
{
    struct ring_shared *shared = op->context->ring->shared;
    struct segments segments = {shared->segments, 0};
    struct coll_summary *node = node_inout;

    shared->reach = merge(op, node, &segments);
    shared->nsegments = segments.n;
    coll_summary_clear(node);
    for (const struct segment *at = segments.all; at->offset < UINT64_MAX; at++)
        coll_summary_add(node,
                         &(struct run){.offset = at->offset,
                                       .length = at[1].position - at->position,
                                       .count = 1});
    node->reach = shared->reach;
}

bool coll_unite(struct coll_op *op)
{
    struct coll_context *context = op->context;
    struct ring_shared *shared = context->ring->shared;
    struct coll_stream *stream = op->stream;

    if (context->nodes.nnodes == 1 && coll_has_no_holes(&op->all)) {
        stream->segments.all = stream->span;
        segments_span(&stream->segments, op->all.begin, op->all.end);
        stream->nodes.bytes = op->all.end - op->all.begin;
        stream->nodes.reach = stream->reach = UINT64_MAX;
        return true;
    }
    if (!op->is_entered)
        publish(op, &stream->nodes);
    if (!coll_combine(op, &(struct coll_words){&stream->nodes, &stream->nodes,
                                               1, context->summary_type,
                                               context->combine, unite_node}))
        return false;
    stream->segments = (struct segments){shared->segments, shared->nsegments};
    stream->reach = shared->reach;
    return true;
}
