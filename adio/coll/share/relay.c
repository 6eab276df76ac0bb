/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The messages of flows. Chunks wait in the program's memory, so receiving
 * never waits for sending, and chains that close a circle cannot block each
 * other.
 *
 * Sends are synchronous, and few leave a rank at a time. More would only queue
 * at the next node's link, and starve the reads that it makes for the others.
 *
 * Possible failure modes: none. flows_reserve() has taken the memory.
 */
#include "adio/coll/share/flow.h"

/* Describe the next bytes of a flow. */
static void describe(struct flows *flows, struct flow_transfer *transfer,
                     struct coll_cursor *cursor, uint64_t bytes)
{
    const struct coll_list *list = &transfer->flow->list;

    flows->scratch.list.n = 0;
    coll_take(list->runs, list->n, cursor, bytes, &flows->scratch.list);
    coll_memory_make(&flows->scratch,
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
    struct flow_transfer *in = &flow->in[flow->nposted++ % FLOW_WINDOW];

    *in = (struct flow_transfer){.flow = flow};
    describe(flows, in, &flow->asked, flow->spec.chunk_bytes);
    PMPI_Irecv(in->memory.base, in->memory.count, in->memory.type,
               flow->spec.route.from, flow->spec.tag, op->context->comm,
               add_request(flows, in));
}

static bool is_leaving(const struct flow *flow)
{
    return flow->spec.route.to[0] != COLL_NO_RANK;
}

static bool has_chunk(const struct flow *flow)
{
    return flow->nsent < flow->narrived &&
           flow->out[flow->nsent % FLOW_WINDOW].npending == 0;
}

static void send(struct coll_op *op, struct flows *flows, struct flow *flow)
{
    struct flow_transfer *out = &flow->out[flow->nsent % FLOW_WINDOW];
    uint64_t begin = flow->nsent++ * flow->spec.chunk_bytes;
    uint64_t bytes = flow->valid > begin ? flow->valid - begin : 0;

    if (bytes > flow->spec.chunk_bytes)
        bytes = flow->spec.chunk_bytes;
    *out = (struct flow_transfer){.flow = flow, .is_out = true};
    flows->nsending += is_leaving(flow);
    describe(flows, out, &flow->sent, bytes);
    for (int i = 0; i < COLL_ROUTE_MAX; i++) {
        if (flow->spec.route.to[i] == COLL_NO_RANK)
            continue;
        PMPI_Issend(out->memory.base, out->memory.count, out->memory.type,
                    flow->spec.route.to[i], flow->spec.tag, op->context->comm,
                    add_request(flows, out));
        coll_count_message(op, bytes, i < COLL_ROUTE_WITHIN);
    }
}

static void take_arrived(struct coll_op *op, struct flow *flow)
{
    for (; flow->narrived < flow->nposted; flow->narrived++) {
        const struct flow_transfer *in =
            &flow->in[flow->narrived % FLOW_WINDOW];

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
           flow->nposted - flow->narrived < FLOW_WINDOW)
        receive(op, flows, flow);
    while (!is_leaving(flow) && route->to[COLL_ROUTE_WITHIN] != COLL_NO_RANK &&
           has_chunk(flow))
        send(op, flows, flow);
}

/* The flows that leave the node take turns, a chunk each. */
static void send_in_turn(struct coll_op *op, struct flows *flows)
{
    for (size_t nidle = 0; nidle < flows->n && flows->nsending < FLOW_SENDS;) {
        struct flow *flow = &flows->all[flows->turn++ % flows->n];
        bool is_due = is_leaving(flow) && has_chunk(flow);

        if (is_due)
            send(op, flows, flow);
        nidle = is_due ? 0 : nidle + 1;
    }
}

static void end_request(struct flows *flows, struct flow_transfer *transfer,
                        MPI_Status *status)
{
    int bytes = 0;

    if (--transfer->npending > 0)
        return;
    if (transfer->is_out)
        flows->nsending -= is_leaving(transfer->flow);
    else
        PMPI_Get_elements(status, transfer->memory.type, &bytes);
    transfer->bytes = (uint64_t)bytes;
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

    send_in_turn(op, flows);
    while (requests->n > 0 && n > 0) {
        PMPI_Testsome(requests->n, requests->all, &n, requests->indices,
                      requests->statuses);
        for (int i = 0; i < n; i++) {
            struct flow_transfer *transfer =
                requests->transfers[requests->indices[i]];

            end_request(flows, transfer, &requests->statuses[i]);
            /* From here on: which flow may move on. */
            requests->indices[i] = (int)(transfer->flow - flows->all);
        }
        if (n > 0)
            drop_ended(requests);
        for (int i = 0; i < n; i++)
            flow_relay(op, flows, &flows->all[requests->indices[i]]);
        send_in_turn(op, flows);
    }
    return requests->n == 0;
}
