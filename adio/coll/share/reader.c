/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The reads of the flows that begin at this rank. A step is one list with the
 * same share of each flow, in whole chunks, so all flows end together and short
 * ones leave in the first step. Steps start as the window and flow_steps_due()
 * allow.
 *
 * Possible failure modes: a read that is short cuts the flows that reach past
 * the file's end. One that fails, or finds no memory, cuts all: the reads under
 * way are awaited and not counted.
 */
#include "adio/coll/share/flow.h"

#include <errno.h>

static bool is_being_read(const struct flow *flow)
{
    return flow->spec.route.from == COLL_NO_RANK &&
           flow->narrived < flow->nchunks;
}

/* Count the chunks of a flow that the steps before `step` read. */
static uint64_t chunks_before(const struct flows *flows,
                              const struct flow *flow, uint64_t step)
{
    uint64_t nsteps = flows->reader.nsteps;

    return (uint64_t)(((unsigned __int128)flow->nchunks * step + nsteps - 1) /
                      nsteps);
}

static uint64_t bytes_before(const struct flows *flows, const struct flow *flow,
                             uint64_t step)
{
    uint64_t bytes = chunks_before(flows, flow, step) * flow->spec.chunk_bytes;

    return bytes < flow->bytes ? bytes : flow->bytes;
}

/* Stop reading, and make all remaining chunks empty. */
static void cut_all(struct flows *flows)
{
    flows->reader.nsteps = flows->reader.nstarted;
    for (size_t i = 0; i < flows->n; i++)
        if (is_being_read(&flows->all[i]))
            flows->all[i].narrived = flows->all[i].nchunks;
}

static void fail(struct coll_op *op, struct flows *flows,
                 const struct adio_error *error)
{
    coll_fail_owner(op, error);
    cut_all(flows);
}

static int list_step(struct flows *flows, uint64_t step, struct coll_list *list)
{
    int rc = 0;

    list->n = 0;
    for (size_t i = 0; i < flows->n && rc == 0; i++) {
        struct flow *flow = &flows->all[i];

        if (is_being_read(flow))
            rc = coll_take(flow->list.runs, flow->list.n, &flow->asked,
                           bytes_before(flows, flow, step + 1) -
                               bytes_before(flows, flow, step),
                           list);
    }
    coll_list_sort(list);
    coll_list_halve(list);
    return rc;
}

static void start_read(struct coll_op *op, struct flows *flows)
{
    uint64_t step = flows->reader.nstarted++;
    struct flow_read *read = &flows->reader.reads[step - flows->reader.nended];
    struct adio_error error = {0};
    int rc = list_step(flows, step, &read->list);

    read->start = coll_window_stamp(&op->context->windows.reads, PMPI_Wtime());
    if (rc != 0)
        adio_error_set(&error, rc, "%s: sharing a read", op->file->display);
    else if (read->list.n > 0)
        rc = op->file->driver->ireadlist(op->file, read->list.runs,
                                         read->list.n, &read->io, &error);
    if (rc != 0)
        fail(op, flows, &error);
}

static void start_reads(struct coll_op *op, struct flows *flows)
{
    const struct coll_window *window = &op->context->windows.reads;
    const struct flow_reader *reader = &flows->reader;
    uint64_t nleaving = flows->is_passing_on ? flows->nleaving : 0;

    while (reader->nstarted - reader->nended < coll_window_size(window) &&
           reader->nstarted <
               flow_steps_due(reader->nsteps, flows->nsent, nleaving, window))
        start_read(op, flows);
}

void flows_read_start(struct coll_op *op, struct flows *flows)
{
    struct coll_window_limits limits = FLOW_READ_LIMITS(0);
    struct flow_reader *reader = &flows->reader;

    reader->since = coll_trace_now(op->context->trace);
    for (size_t i = 0; i < flows->n; i++) {
        const struct flow *flow = &flows->all[i];

        if (!is_being_read(flow))
            continue;
        if (flow->nchunks > reader->nsteps) {
            reader->nsteps = flow->nchunks;
            limits.unit_bytes = flow->spec.chunk_bytes;
        }
    }
    if (reader->nsteps > 0)
        coll_window_open(&op->context->windows.reads, &limits);
    start_reads(op, flows);
}

/* Find the offset below which a list has `bytes`. Its runs may interleave. */
static uint64_t find_end(const struct coll_list *list, uint64_t bytes)
{
    uint64_t lo = 0, hi = UINT64_MAX;

    while (lo < hi) {
        uint64_t mid = lo + (hi - lo) / 2;

        if (coll_bytes_below(list, mid) < bytes)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

/* Account a finished step's bytes below `end` to a flow, and relay them. */
static void deliver(struct coll_op *op, struct flows *flows, struct flow *flow,
                    uint64_t end)
{
    uint64_t nended = flows->reader.nended;
    uint64_t valid = bytes_before(flows, flow, nended);
    uint64_t below =
        end == UINT64_MAX ? valid : coll_bytes_below(&flow->list, end);

    flow->narrived = chunks_before(flows, flow, nended);
    if (below < valid && valid > flow->valid) { /* it has bytes in this step */
        valid = below > flow->valid ? below : flow->valid;
        flow->narrived = flow->nchunks;
    }
    op->bytes += valid - flow->valid;
    flow->valid = valid;
    flow_relay(op, flows, flow);
}

/* Remove the oldest read; the next read to start reuses its list's memory. */
static void drop_oldest(struct flow_reader *reader)
{
    for (uint64_t i = 0; i < reader->nstarted - reader->nended; i++) {
        struct flow_read oldest = reader->reads[i];

        reader->reads[i] = reader->reads[i + 1];
        reader->reads[i + 1] = oldest;
    }
}

/* Test the oldest read, and deliver its bytes. @return true if it has ended. */
static bool end_read(struct coll_op *op, struct flows *flows)
{
    struct flow_reader *reader = &flows->reader;
    struct coll_window *window = &op->context->windows.reads;
    struct flow_read *read = &reader->reads[0];
    struct adio_error error = {0};
    uint64_t bytes = 0, end = UINT64_MAX;
    bool is_done = true;
    int rc = 0;

    if (read->io != NULL)
        rc = op->file->driver->test(op->file, &read->io, &is_done, &bytes,
                                    &error);
    if (!is_done)
        return false;
    coll_trace_span(op->context->trace, TRACE_TRACK_STORAGE, TRACE_READ,
                    reader->nended++, reader->since);
    reader->since = coll_trace_now(op->context->trace);
    op->explain.bytes_storage += bytes;
    /* Steps count alike, however many flows they have a chunk of. */
    coll_window_measure(
        window, &read->start,
        bytes < window->limits.unit_bytes ? bytes : window->limits.unit_bytes,
        PMPI_Wtime());
    if (rc != 0)
        fail(op, flows, &error);
    if (bytes < runs_bytes(read->list.runs, read->list.n))
        end = find_end(&read->list, bytes);
    for (size_t i = 0; i < flows->n; i++)
        if (is_being_read(&flows->all[i]))
            deliver(op, flows, &flows->all[i], end);
    drop_oldest(reader);
    return true;
}

bool flows_read_step(struct coll_op *op, struct flows *flows)
{
    struct flow_reader *reader = &flows->reader;
    bool had_failed = op->failed.code != 0;

    while (reader->nended < reader->nstarted && end_read(op, flows))
        continue;
    start_reads(op, flows);
    if (!had_failed && op->failed.code != 0)
        flows_relay_all(op, flows);
    op->io = reader->reads[0].io;
    return reader->nended == reader->nsteps;
}

bool flows_read_drain(struct coll_op *op, struct flows *flows)
{
    struct flow_reader *reader = &flows->reader;

    cut_all(flows);
    while (reader->nended < reader->nstarted && end_read(op, flows))
        continue;
    op->failed = (struct adio_error){0};
    op->io = reader->reads[0].io;
    return reader->nended == reader->nstarted;
}
