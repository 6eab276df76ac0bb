/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stream. The happy path of a read, until all is copied:
 *
 *   1. a leader starts to read its next steps whose slots are free;
 *   2. each rank copies out of every step that has been read, in order.
 *
 * In a write, each rank copies into every slot that is free, in order, and a
 * leader writes its next steps that all ranks have copied into.
 *
 * Possible failure modes: storage fails a step, or there is no memory for its
 * list. The ring then says so, and every rank leaves once its own transfers are
 * over. Each knows up to which offset its bytes have been moved.
 */
#include "adio/coll/shm/stream.h"

#include "base/number.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define STEP_CHEAP (256u << 10) /* stays in a cache until it is copied */

void coll_stream_free(struct coll_stream **stream_p)
{
    struct coll_stream *stream = *stream_p;

    if (stream == NULL)
        return;
    for (int i = 0; i < RING_SLOTS; i++)
        coll_list_fini(&stream->ios[i].list);
    free(stream);
    *stream_p = NULL;
}

/* Count a node's leaders. Hints that choose aggregators choose these too. */
static unsigned count_leaders(const struct coll_op *op, int node)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    uint32_t n, here = 0;

    if (op->all.cb_nodes == 0 && nodes->listed == NULL)
        return coll_nodes_leaders(nodes, node, op->all.cheap_piece > 0);
    n = coll_nodes_count(nodes, (uint32_t)op->all.cb_nodes,
                         (uint32_t)op->all.width, UINT64_MAX);
    for (uint32_t i = 0; i < n; i++)
        here += coll_nodes_node(nodes, i) == node;
    return (unsigned)least(greatest(here, 1), RING_SLOTS);
}

/* Steps of one segment begin at multiples of their size in the file. */
static void lay_own_steps(struct coll_op *op, uint64_t room)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    struct coll_stream *stream = op->stream;
    bool is_cheap = op->all.cheap_piece > 0;
    uint64_t step = least(is_cheap ? STEP_CHEAP : RING_SLOT_BYTES, room / 2);

    stream->bytes = segments_position(&stream->segments, stream->reach);
    stream->step_bytes = step;
    stream->skew =
        stream->segments.n == 1 ? stream->segments.all->offset % step : 0;
    stream->nsteps = (stream->skew + stream->bytes + step - 1) / step;
    stream->nslots = (unsigned)least(room / step, RING_SLOTS);
    stream->nleaders = count_leaders(op, nodes->here);
    stream->depth = is_cheap ? 1 : RING_SLOTS;
    op->explain.aggregators = count_leaders(op, 0) * (unsigned)nodes->nnodes;
}

/*
 * Aggregators can join only the pieces that come in one step. So each node moves
 * the same fraction of its bytes in a step, and nodes whose lists interleave end
 * a pass at the same offset.
 */
static void lay_common_steps(struct coll_stream *stream, uint64_t room)
{
    if (stream->segments.all->offset < stream->nodes.reach)
        stream->reach = stream->nodes.reach;
    stream->bytes = segments_position(&stream->segments, stream->reach);
    stream->nsteps = greatest((stream->nodes.most + room - 1) / room, 1);
    stream->step_bytes = (stream->bytes + stream->nsteps - 1) / stream->nsteps;
    stream->skew = 0;
    stream->nslots = stream->nleaders = stream->depth = 1;
}

static void enter(struct coll_op *op, const struct stream_path *path)
{
    struct coll_stream *stream = op->stream;
    struct coll_ring *ring = op->context->ring;
    struct ring_shared *shared = ring->shared;
    uint64_t n = ring->nstreams++;
    uint64_t room =
        least(greatest(op->all.buffer_size / 2, 2), sizeof(ring->buffer->data));

    op->is_streamed = true;
    stream->control = &shared->controls[n % 2];
    if (ring->rank == 0)
        memset(&shared->controls[(n + 1) % 2], 0, sizeof(*stream->control));
    if (path->is_collective)
        lay_common_steps(stream, room);
    else
        lay_own_steps(op, room);
    ring->is_moving = ring->leader < stream->nleaders;
    stream->next = ring->is_moving ? ring->leader : stream->nsteps;
    stream->oldest = stream->next;
    stream->ncopied = stream->ndone = 0;
    op->explain.rounds += (uint32_t)stream->nsteps;
}

static uint64_t step_begin(const struct coll_stream *stream, uint64_t step)
{
    return step == 0
               ? 0
               : least(step * stream->step_bytes - stream->skew, stream->bytes);
}

static struct segment_slice slice_of(const struct coll_op *op, uint64_t step)
{
    const struct coll_stream *stream = op->stream;

    return (struct segment_slice){
        .from = step_begin(stream, step),
        .to = step_begin(stream, step + 1),
        .data = op->context->ring->buffer->data +
                step % stream->nslots * RING_SLOT_BYTES,
    };
}

static struct ring_slot *slot_of(const struct coll_stream *stream,
                                 uint64_t step)
{
    return &stream->control->slots[step % stream->nslots];
}

static bool is_failed(const struct coll_stream *stream)
{
    return ring_load(&stream->control->is_failed);
}

/* True if storage is done with a step. */
static bool is_moved(const struct coll_stream *stream, uint64_t step)
{
    return ring_load(&slot_of(stream, step)->moved) > step;
}

/* True if all ranks have copied a step. */
static bool is_copied(const struct coll_op *op, uint64_t step)
{
    return ring_load(&slot_of(op->stream, step)->copied) >=
           (step / op->stream->nslots + 1) * op->context->ring->ranks;
}

static bool may_start(const struct coll_op *op, uint64_t step)
{
    const struct coll_stream *stream = op->stream;

    if (step >= stream->nsteps || is_failed(stream) ||
        step - stream->oldest >= stream->depth * stream->nleaders)
        return false;
    if (op->verb == COLL_WRITE)
        return is_copied(op, step);
    return step < stream->nslots || is_copied(op, step - stream->nslots);
}

static void fail(struct coll_op *op, struct stream_io *io,
                 const struct adio_error *error)
{
    coll_fail_owner(op, error);
    io->is_failed = true;
}

static void fail_with(struct coll_op *op, struct stream_io *io, int code,
                      const char *what)
{
    struct adio_error error;

    adio_error_set(&error, code, "%s: %s", op->file->display, what);
    fail(op, io, &error);
}

/* Start this leader's next step. @return false: it has to wait. */
static bool start_next(struct coll_op *op, const struct stream_path *path)
{
    struct coll_stream *stream = op->stream;
    struct stream_io *io = &stream->ios[stream->next % stream->nslots];
    struct segment_slice slice;

    if (!may_start(op, stream->next))
        return false;
    slice = slice_of(op, stream->next);
    stream->next += stream->nleaders;
    io->since = coll_trace_now(op->context->trace);
    if (segments_list(&stream->segments, &slice, &io->list) != 0)
        fail_with(op, io, -ENOMEM, "a step of the ring");
    path->start(op, io);
    return true;
}

static void tell_failed(struct coll_op *op)
{
    ring_store(&op->stream->control->is_failed, 1);
    coll_ring_event(op->context->ring, RING_ALL);
}

/* In a write, ranks wait only for a slot that they need again, or for the end. */
static void tell_moved(struct coll_op *op, uint64_t step, uint64_t bytes)
{
    const struct coll_stream *stream = op->stream;
    struct ring_slot *slot = slot_of(stream, step);

    slot->bytes = bytes;
    ring_store(&slot->moved, step + 1);
    if (op->verb == COLL_READ || step + stream->nslots < stream->nsteps ||
        step + stream->nleaders >= stream->nsteps)
        coll_ring_event(op->context->ring, RING_ALL);
}

/* End this leader's oldest step. @return false: none has ended. */
static bool end_oldest(struct coll_op *op, const struct stream_path *path)
{
    struct coll_stream *stream = op->stream;
    uint64_t step = stream->oldest;
    struct stream_io *io = &stream->ios[step % stream->nslots];

    if (step == stream->next || !path->test(op, io))
        return false;
    stream->oldest += stream->nleaders;
    coll_trace_span(
        op->context->trace, TRACE_TRACK_STORAGE + (int)(io - stream->ios),
        op->verb == COLL_READ ? TRACE_READ : TRACE_WRITE, step, io->since);
    if (!io->is_failed && op->verb == COLL_WRITE &&
        io->bytes < step_begin(stream, step + 1) - step_begin(stream, step))
        fail_with(op, io, -EIO, "short write");
    if (io->is_failed)
        tell_failed(op);
    else
        tell_moved(op, step, io->bytes);
    return true;
}

/* Ranks that all write the same bytes take turns: MPI leaves open whose bytes
 * stay (MPI-3.1, 13.6.1). */
static void copy_step(struct coll_op *op, uint64_t step)
{
    const struct coll_ring *ring = op->context->ring;
    const struct segments *segments = &op->stream->segments;
    uint64_t since = coll_trace_now(op->context->trace);
    struct segment_slice slice = slice_of(op, step);

    if (op->verb == COLL_READ) {
        slice.to = slice.from + slot_of(op->stream, step)->bytes;
        op->bytes += segments_copy(segments, &slice, &op->mine, false);
    } else if (!op->all.is_alike || step % ring->ranks == ring->rank) {
        segments_copy(segments, &slice, &op->mine, true);
    }
    coll_trace_span(op->context->trace, TRACE_TRACK_RANKS,
                    op->verb == COLL_READ ? TRACE_DELIVER : TRACE_COLLECT, step,
                    since);
}

static bool may_copy(const struct coll_op *op, uint64_t step)
{
    const struct coll_stream *stream = op->stream;

    if (step == stream->nsteps)
        return false;
    if (op->verb == COLL_READ)
        return is_moved(stream, step);
    return step < stream->nslots || is_moved(stream, step - stream->nslots);
}

/* Copy this rank's next step. @return false: it has to wait. */
static bool copy_next(struct coll_op *op)
{
    struct coll_stream *stream = op->stream;
    struct coll_ring *ring = op->context->ring;
    uint64_t step = stream->ncopied;

    if (!may_copy(op, step))
        return false;
    copy_step(op, step);
    stream->ncopied++;
    if (ring_count(&slot_of(stream, step)->copied) % ring->ranks == 0 &&
        (op->verb == COLL_WRITE || step + stream->nslots < stream->nsteps))
        coll_ring_event(ring, RING_LEADERS);
    return true;
}

static void leave(struct coll_op *op)
{
    struct coll_stream *stream = op->stream;
    uint64_t position = step_begin(stream, stream->ndone);

    stream->reached =
        least(segments_offset(&stream->segments, position), stream->reach);
    if (op->verb == COLL_WRITE) /* a takeover lowers it */
        op->bytes = op->local.bytes;
    op->context->ring->is_moving = false;
}

bool coll_stream_move(struct coll_op *op, const struct stream_path *path)
{
    struct coll_stream *stream = op->stream;
    bool has_moved;

    if (!op->is_entered)
        enter(op, path);
    do {
        while (start_next(op, path))
            continue;
        has_moved = end_oldest(op, path);
    } while (copy_next(op) || has_moved);
    while (stream->ndone < stream->ncopied && is_moved(stream, stream->ndone))
        stream->ndone++;
    if (stream->oldest < stream->next)
        return false;
    if (stream->ndone < stream->nsteps && !is_failed(stream)) {
        op->context->is_at_ring = true;
        return false;
    }
    leave(op);
    return true;
}

static void driver_start(struct coll_op *op, struct stream_io *io)
{
    struct adio_error error;

    if (io->is_failed)
        return;
    if (op->verb == COLL_READ && op->context->nodes.nnodes > 1)
        coll_list_halve(&io->list);
    if (adio_start(op->file, op->verb, io->list.runs, io->list.n, &io->io,
                   &error) != 0)
        fail(op, io, &error);
}

static bool driver_test(struct coll_op *op, struct stream_io *io)
{
    struct adio_error error;
    bool is_done = true;

    io->bytes = 0;
    if (!io->is_failed && op->file->driver->test(op->file, &io->io, &is_done,
                                                 &io->bytes, &error) != 0)
        fail(op, io, &error);
    op->io = is_done ? NULL : io->io;
    op->explain.bytes_storage += io->bytes;
    return is_done;
}

/* On a job's only node, a rank that has got all steps knows that all ranks will,
 * so nothing is left to agree on. After a failure no rank gets all. */
enum coll_state coll_stream_step(struct coll_op *op)
{
    static const struct stream_path path = {false, driver_start, driver_test};

    if (!coll_stream_move(op, &path))
        return COLL_STREAM;
    if (op->context->nodes.nnodes > 1 || is_failed(op->stream))
        return COLL_AGREE;
    return coll_stream_goes_on(op) ? COLL_UNITE : COLL_OVER;
}

bool coll_stream_goes_on(const struct coll_op *op)
{
    return op->is_streamed && op->stream->nodes.reach != UINT64_MAX;
}
