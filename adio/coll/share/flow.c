/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A rank's table of flows, and the memory that they need.
 *
 * Possible failure modes: no memory.
 */
#include "adio/coll/share/flow.h"

#include "base/mem.h"

#include <assert.h>
#include <errno.h>

#define CUT_RUNS 4 /* more than a list has: a chunk cuts it at two places */

/* Reads are ahead of sends by their window, and by these. */
#define LEAD_SHARE 8 /* 1 / 8 of what has been sent */
#define LEAD_STEPS 4

struct coll_traffic flow_traffic(const struct coll_op *op, size_t nnodes,
                                 uint32_t lane)
{
    uint64_t bytes = op->all.bytes / op->all.asking;
    uint64_t chunk = coll_route_chunk_bytes(bytes, nnodes);

    if (chunk > op->all.buffer_size)
        chunk = op->all.buffer_size;
    return (struct coll_traffic){bytes, chunk, lane};
}

struct flow_spec flow_spec_make(const struct coll_member *member,
                                const struct coll_traffic *traffic, int tag)
{
    struct flow_spec spec = {
        .route = member->route,
        .tag = tag,
        .chunk_bytes = (uint32_t)traffic->chunk_bytes,
        .onward =
            member->onward < FLOW_ONWARD_MAX ? member->onward : FLOW_ONWARD_MAX,
    };

    assert(spec.chunk_bytes == traffic->chunk_bytes);
    return spec;
}

uint64_t flow_steps_due(uint64_t nsteps, uint64_t nsent, uint64_t nleaving,
                        const struct coll_window *reads)
{
    uint64_t due;

    if (nleaving == 0)
        return nsteps;
    due = (uint64_t)((unsigned __int128)nsteps * nsent / nleaving);
    due += due / LEAD_SHARE + LEAD_STEPS + coll_window_size(reads);
    return due < nsteps ? due : nsteps;
}

int flows_add(struct flows *flows, const struct flow_spec *spec,
              struct coll_list *list)
{
    uint64_t bytes = runs_bytes(list->runs, list->n);

    if (mem_reserve(&flows->all, &flows->room, flows->n + 1,
                    sizeof(*flows->all)) != 0) {
        coll_list_fini(list);
        return -ENOMEM;
    }
    flows->all[flows->n++] = (struct flow){
        .spec = *spec,
        .list = *list,
        .bytes = bytes,
        .nchunks = (bytes + spec->chunk_bytes - 1) / spec->chunk_bytes,
    };
    *list = (struct coll_list){0};
    return 0;
}

static size_t count_sources(const struct flow *flow)
{
    return flow->spec.route.from != COLL_NO_RANK;
}

static size_t count_targets(const struct flow *flow)
{
    size_t n = 0;

    for (int i = 0; i < COLL_ROUTE_MAX; i++)
        n += flow->spec.route.to[i] != COLL_NO_RANK;
    return n;
}

/*
 * Return the limit on chunks in flight. Chunks of small pieces are packed into
 * buffers, so cb_buffer_size bounds their number.
 */
static uint64_t most_chunks(const struct coll_op *op, uint64_t chunk_bytes)
{
    uint64_t n = op->all.buffer_size / chunk_bytes;

    return n < FLOW_DEPTHS ? n : FLOW_DEPTHS;
}

/* Limit each flow's chunks in flight by its fraction of all relayed chunks. */
static void set_depths(const struct coll_op *op, struct flows *flows)
{
    uint64_t nchunks = 0;

    for (size_t i = 0; i < flows->n; i++)
        if (count_sources(&flows->all[i]) + count_targets(&flows->all[i]) > 0)
            nchunks += flows->all[i].nchunks;
    for (size_t i = 0; i < flows->n && nchunks > 0; i++) {
        struct flow *flow = &flows->all[i];
        uint64_t depth =
            most_chunks(op, flow->spec.chunk_bytes) * flow->nchunks / nchunks;

        if (depth < FLOW_DEPTH_MIN)
            depth = FLOW_DEPTH_MIN;
        flow->depth = depth < flow->nchunks ? depth : flow->nchunks;
    }
}

static void open_window(struct coll_op *op, const struct flows *flows)
{
    struct coll_window_limits limits =
        FLOW_SEND_LIMITS(0, op->context->round_trip_s);

    for (size_t i = 0; i < flows->n; i++)
        if (flow_is_leaving(&flows->all[i]) &&
            flows->all[i].spec.chunk_bytes > limits.unit_bytes)
            limits.unit_bytes = flows->all[i].spec.chunk_bytes;
    if (limits.unit_bytes > 0)
        coll_window_open(&op->context->windows.sends, &limits);
}

static void deal_transfers(struct flows *flows)
{
    struct flow_transfer *next = flows->transfers;

    for (size_t i = 0; i < flows->n; i++) {
        struct flow *flow = &flows->all[i];

        if (count_sources(flow) > 0) {
            flow->in = next;
            next += flow->depth;
        }
        if (count_targets(flow) > 0) {
            flow->out = next;
            next += flow->depth;
        }
    }
}

int flows_reserve(struct coll_op *op, struct flows *flows)
{
    struct flow_requests *requests = &flows->requests;
    size_t n = 0, ntransfers = 0, nruns = 0;

    set_depths(op, flows);
    for (size_t i = 0; i < flows->n; i++) {
        const struct flow *flow = &flows->all[i];
        size_t nsources = count_sources(flow), ntargets = count_targets(flow);

        n += (nsources + ntargets) * flow->depth;
        ntransfers += (nsources + (ntargets > 0)) * flow->depth;
        if (flow_is_leaving(flow))
            flows->nleaving += flow->nchunks;
        flows->is_passing_on |= flow_is_leaving(flow) && nsources > 0;
        if (nsources + ntargets > 0 && flow->list.n > nruns)
            nruns = flow->list.n;
    }
    if (n == 0)
        return 0;
    flows->transfers = mem_calloc(ntransfers, sizeof(*flows->transfers));
    requests->statuses =
        mem_calloc(n, sizeof(MPI_Status) + sizeof(*requests->indices));
    requests->all = mem_calloc(n, sizeof(MPI_Request));
    requests->transfers = mem_calloc(n, sizeof(struct flow_transfer *));
    if (flows->transfers == NULL || requests->statuses == NULL ||
        requests->all == NULL || requests->transfers == NULL)
        return -ENOMEM;
    requests->indices = (int *)(requests->statuses + n);
    deal_transfers(flows);
    open_window(op, flows);
    return coll_scratch_reserve(&flows->scratch, nruns + CUT_RUNS);
}

void flows_fini(struct flows *flows)
{
    for (size_t i = 0; i < flows->n; i++)
        coll_list_fini(&flows->all[i].list);
    for (int i = 0; i < FLOW_READS_MAX; i++)
        coll_list_fini(&flows->reader.reads[i].list);
    coll_scratch_fini(&flows->scratch);
    free(flows->requests.all);
    free(flows->requests.transfers);
    free(flows->requests.statuses);
    free(flows->transfers);
    free(flows->all);
    *flows = (struct flows){0};
}
