/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path:
 *
 *   1. each rank publishes its next runs. If all might not fit, the ranks first
 *      meet with samples of their offsets, and find an offset below which they do;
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

#include <assert.h>

#define SAMPLES ADIO_WRITTEN_WORDS /* so many reach past RING_RUNS */
#define ENTRIES_MIN 1024 /* of a table, however small cb_buffer_size is */

/* Count the entries of a table that fit into a quarter of cb_buffer_size. */
static size_t room_for(const struct coll_op *op, size_t size, size_t most)
{
    return least(greatest(op->all.buffer_size / 4 / size, ENTRIES_MIN), most);
}

static size_t room_for_runs(const struct coll_op *op)
{
    return room_for(op, sizeof(struct coll_wire_run), RING_RUNS);
}

/* True if some node's table may lack room; the same on all ranks. */
static bool must_sample(const struct coll_op *op)
{
    const struct coll_nodes *nodes = &op->context->nodes;

    for (int i = 0; i < nodes->nnodes; i++)
        if (op->all.runs * (unsigned)nodes->nodes[i].ranks > room_for_runs(op))
            return true;
    return false;
}

/* Return the runs that this rank has yet to publish. Of equal lists, one will do. */
static struct coll_list runs_left(const struct coll_op *op)
{
    const struct coll_ring *ring = op->context->ring;
    size_t first = coll_list_find(&op->mine, op->stream->reached);

    if (first == op->mine.n || (ring->shared->is_alike && ring->rank > 0))
        return (struct coll_list){0};
    return (struct coll_list){&op->mine.runs[first], op->mine.n - first, 0};
}

/* The samples are the offsets of runs 0, 1, 2 ..., each a fifth further on. */
static size_t next_sampled(size_t run)
{
    return run + run / 5 + 1;
}

/* Bound the number of the node's runs that begin below an offset. */
static size_t count_below(const struct coll_ring *ring, uint64_t offset)
{
    size_t total = 0;

    for (unsigned rank = 0; rank < ring->ranks; rank++) {
        const uint64_t *samples = ring->shared->operands[rank].written.word;
        size_t run = 0;

        for (int i = 0; i < SAMPLES && samples[i] < offset; i++)
            run = next_sampled(run);
        total += run;
    }
    return total;
}

/* Find the highest offset below which all runs fit; one of each rank always does. */
static void find_cut(struct coll_op *op, void *unused)
{
    struct coll_ring *ring = op->context->ring;
    size_t room = greatest(room_for_runs(op), ring->ranks);
    uint64_t cut = 0;

    for (uint64_t bit = 1ull << 63; bit > 0; bit /= 2)
        if (count_below(ring, cut | bit) <= room)
            cut |= bit;
    assert(cut > op->stream->reached || cut == UINT64_MAX);
    ring->buffer->cut = cut;
}

static bool has_cut(struct coll_op *op)
{
    struct coll_list left = runs_left(op);
    uint64_t samples[SAMPLES];

    for (size_t i = 0, run = 0; i < SAMPLES; i++, run = next_sampled(run))
        samples[i] = run < left.n ? left.runs[run].offset : UINT64_MAX;
    return coll_combine(op,
                        &(struct coll_words){samples, samples, SAMPLES,
                                             MPI_UINT64_T, MPI_BOR, find_cut});
}

/* Publish this rank's runs that begin below `cut`, and describe them in *sum. */
static void publish(const struct coll_op *op, uint64_t cut,
                    struct coll_summary *sum)
{
    struct ring_buffer *buffer = op->context->ring->buffer;
    struct coll_list left = runs_left(op);
    size_t n = coll_list_find(&left, cut);

    n += n < left.n && left.runs[n].offset < cut;
    *sum = op->local;
    if (n < left.n)
        sum->reach = left.runs[n].offset;
    sum->runs = left.n = n;
    sum->first_run = __atomic_fetch_add(&buffer->nruns, n, __ATOMIC_RELAXED);
    assert(sum->first_run + n <= RING_RUNS);
    coll_list_encode(&left, &buffer->runs[sum->first_run]);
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
        const struct coll_summary *told = &ring->shared->operands[i].summary;

        source->run = &ring->buffer->runs[told->first_run];
        source->end = source->run + told->runs;
    }
    return segments_merge(segments, &how);
}

/* Turn the summary of a node's ranks into that of their union. */
static void unite_node(struct coll_op *op, void *node_inout)
{
    struct ring_buffer *shared = op->context->ring->buffer;
    struct segments segments = {shared->segments, 0};
    struct coll_summary *node = node_inout;

    shared->reach = merge(op, node, &segments);
    shared->nsegments = segments.n;
    shared->nruns = 0;
    coll_summary_clear(node);
    for (const struct segment *at = segments.all; at->offset < UINT64_MAX; at++)
        coll_summary_add(node,
                         &(struct run){.offset = at->offset,
                                       .length = at[1].position - at->position,
                                       .count = 1});
    coll_summary_sketch(node, op->context->nodes.nnodes);
    node->reach = shared->reach;
}

bool coll_unite(struct coll_op *op)
{
    struct coll_context *context = op->context;
    struct ring_buffer *shared = context->ring->buffer;
    uint64_t cut = UINT64_MAX;
    struct coll_stream *stream = op->stream;

    if (context->nodes.nnodes == 1 && coll_has_no_holes(&op->all)) {
        stream->segments.all = stream->span;
        segments_span(&stream->segments, op->all.begin, op->all.end);
        stream->nodes.bytes = op->all.end - op->all.begin;
        stream->nodes.reach = stream->reach = UINT64_MAX;
        return true;
    }
    if (!op->is_entered)
        stream->is_sampling = must_sample(op);
    if (stream->is_sampling) {
        if (!has_cut(op))
            return false;
        cut = shared->cut;
        stream->is_sampling = op->is_entered =
            false; /* another reduction follows */
    }
    if (!op->is_entered)
        publish(op, cut, &stream->nodes);
    if (!coll_combine(op, &(struct coll_words){&stream->nodes, &stream->nodes,
                                               1, context->summary_type,
                                               context->combine, unite_node}))
        return false;
    stream->segments = (struct segments){shared->segments, shared->nsegments};
    stream->reach = shared->reach;
    return true;
}
