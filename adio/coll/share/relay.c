/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Receives and forwards the chunks of flows. They wait in the program's memory,
 * so receiving never waits for sending, and chains that close a circle cannot
 * block each other.
 *
 * Sends are synchronous, and a window limits those that leave the node. More
 * would only queue at the next node's link, and starve the reads that it makes
 * for the others. The last sends make room for none, so they are not
 * synchronous: the operation ends half a round trip sooner.
 *
 * Possible failure modes: none. flows_reserve() has taken the memory.
 */
#include "adio/coll/share/flow.h"

/* Build a transfer's MPI buffer for a flow's next bytes; advance the cursor. */
static void describe(struct flows *flows, struct flow_transfer *transfer,
                     struct coll_cursor *cursor, uint64_t bytes)
{
    const struct coll_list *list = &transfer->flow->list;

    flows->scratch.list.n = 0;
    coll_take(list->runs, list->n, cursor, bytes, &flows->scratch.list);
    coll_memory_make(&flows->scratch, &flows->scratch.list,
                     transfer->is_out ? COLL_SEND : COLL_RECEIVE,
                     &transfer->memory);
}

static MPI_Request *add_request(struct flows *flows,
                                struct flow_transfer *transfer)
{
    struct flow_requests *requests = &flows->requests;

    transfer->npending++;
    requests->transfers[requests->n] = transfer;
    return &requests->all[requests->n++];
}

static void receive(struct coll_op *op, struct flows *flows, struct flow *flow)
{
    struct flow_transfer *in = &flow->in[flow->nposted++ % flow->depth];

    *in = (struct flow_transfer){.flow = flow};
    describe(flows, in, &flow->asked, flow->spec.chunk_bytes);
    coll_irecv(in->memory.base, in->memory.count, in->memory.type,
               flow->spec.route.from, flow->spec.tag, op->context,
               add_request(flows, in));
}

static bool has_chunk(const struct flow *flow)
{
    return flow->nsent < flow->narrived &&
           flow->out[flow->nsent % flow->depth].npending == 0;
}

static void send(struct coll_op *op, struct flows *flows, struct flow *flow)
{
    struct flow_transfer *out = &flow->out[flow->nsent % flow->depth];
    const struct coll_window *window = &op->context->windows.sends;
    bool is_leaving = flow_is_leaving(flow);
    bool is_last = is_leaving &&
                   flows->nleaving - flows->nsent <= coll_window_size(window);
    uint64_t begin = flow->nsent++ * flow->spec.chunk_bytes;
    uint64_t bytes = flow->valid > begin ? flow->valid - begin : 0;

    if (bytes > flow->spec.chunk_bytes)
        bytes = flow->spec.chunk_bytes;
    *out = (struct flow_transfer){
        .flow = flow,
        .start = coll_window_stamp(window, PMPI_Wtime()),
        .bytes = (uint32_t)bytes,
        .is_out = true,
        .is_timed = is_leaving && !is_last,
    };
    flows->nsending += is_leaving;
    flows->nsent += is_leaving;
    describe(flows, out, &flow->sent, bytes);
    for (int i = 0; i < COLL_ROUTE_MAX; i++) {
        if (flow->spec.route.to[i] == COLL_NO_RANK)
            continue;
        (is_last ? coll_isend : coll_issend)(
            out->memory.base, out->memory.count, out->memory.type,
            flow->spec.route.to[i], flow->spec.tag, op->context,
            add_request(flows, out));
        coll_count_message(op, bytes, i < COLL_ROUTE_WITHIN);
    }
}

static void take_arrived(struct coll_op *op, struct flow *flow)
{
    for (; flow->narrived < flow->nposted; flow->narrived++) {
        const struct flow_transfer *in =
            &flow->in[flow->narrived % flow->depth];

        if (in->npending > 0)
            return;
        flow->valid += in->bytes;
        op->bytes += in->bytes;
    }
}

void flow_relay(struct coll_op *op, struct flows *flows, struct flow *flow)
{
    const struct coll_route *route = &flow->spec.route;

    take_arrived(op, flow);
    while (route->from != COLL_NO_RANK && flow->nposted < flow->nchunks &&
           flow->nposted - flow->narrived < flow->depth)
        receive(op, flows, flow);
    while (!flow_is_leaving(flow) &&
           route->to[COLL_ROUTE_WITHIN] != COLL_NO_RANK && has_chunk(flow))
        send(op, flows, flow);
}

void flows_relay_all(struct coll_op *op, struct flows *flows)
{
    for (size_t i = 0; i < flows->n; i++)
        flow_relay(op, flows, &flows->all[i]);
}

/*
 * Pick the flow whose next chunk has the farthest to go. A link that falls
 * behind then holds up only chunks that end at the next node, and not the rest
 * of the chain.
 */
static struct flow *next_to_leave(struct flows *flows)
{
    struct flow *next = NULL;

    for (size_t i = 0, at = flows->turn; i < flows->n; i++, at++) {
        struct flow *flow = &flows->all[at < flows->n ? at : at - flows->n];

        if (flow_is_leaving(flow) && has_chunk(flow) &&
            (next == NULL || flow->spec.onward > next->spec.onward))
            next = flow;
    }
    return next;
}

static void fill_window(struct coll_op *op, struct flows *flows)
{
    unsigned most = coll_window_size(&op->context->windows.sends);
    struct flow *flow;

    while (flows->nsending < most && (flow = next_to_leave(flows)) != NULL) {
        flows->turn = (size_t)(flow - flows->all) + 1;
        send(op, flows, flow);
    }
}

static void end_request(struct coll_op *op, struct flows *flows,
                        struct flow_transfer *transfer, MPI_Status *status)
{
    int bytes = 0;

    if (--transfer->npending > 0)
        return;
    if (transfer->is_timed)
        coll_window_measure(&op->context->windows.sends, &transfer->start,
                            transfer->bytes, PMPI_Wtime());
    if (transfer->is_out) {
        flows->nsending -= flow_is_leaving(transfer->flow);
    } else {
        PMPI_Get_elements(status, transfer->memory.type, &bytes);
        transfer->bytes = (uint32_t)bytes;
    }
    coll_memory_end(&transfer->memory, transfer->bytes);
}

static void drop_ended(struct flow_requests *requests)
{
    int n = 0;

    for (int i = 0; i < requests->n; i++) {
        if (requests->all[i] == MPI_REQUEST_NULL)
            continue;
        requests->all[n] = requests->all[i];
        requests->transfers[n++] = requests->transfers[i];
    }
    requests->n = n;
}

bool flows_relay_step(struct coll_op *op, struct flows *flows)
{
    struct flow_requests *requests = &flows->requests;
    int n = 1;

    fill_window(op, flows);
    while (requests->n > 0 && n > 0) {
        coll_must(PMPI_Testsome(requests->n, requests->all, &n,
                                requests->indices, requests->statuses));
        for (int i = 0; i < n; i++) {
            struct flow_transfer *transfer =
                requests->transfers[requests->indices[i]];

            end_request(op, flows, transfer, &requests->statuses[i]);
            /* From here on: which flow may move on. */
            requests->indices[i] = (int)(transfer->flow - flows->all);
        }
        if (n > 0)
            drop_ended(requests);
        for (int i = 0; i < n; i++)
            flow_relay(op, flows, &flows->all[requests->indices[i]]);
        fill_window(op, flows);
    }
    return requests->n == 0;
}
