/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A rank's table of flows, and the memory that they need.
 *
 * Possible failure modes: no memory.
 */
#include "adio/coll/share/flow.h"

#include "base/mem.h"

#include <errno.h>

#define CUT_RUNS 4 /* more than a list has: a chunk cuts it at two places */

struct coll_traffic flow_traffic(const struct coll_op *op, size_t nnodes,
                                 uint32_t lane)
{
    uint64_t bytes = op->all.bytes / op->all.asking;
    uint64_t chunk = coll_route_chunk_bytes(bytes, nnodes);

    if (chunk > op->all.buffer_size)
        chunk = op->all.buffer_size;
    return (struct coll_traffic){bytes, chunk, lane};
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

static size_t most_requests(const struct flow *flow)
{
    size_t links = flow->spec.route.from != COLL_NO_RANK;

    for (int i = 0; i < COLL_ROUTE_MAX; i++)
        links += flow->spec.route.to[i] != COLL_NO_RANK;
    return links * (flow->nchunks < FLOW_WINDOW ? flow->nchunks : FLOW_WINDOW);
}

int flows_reserve(struct flows *flows)
{
    struct flow_requests *requests = &flows->requests;
    size_t n = 0, nruns = 0;

    for (size_t i = 0; i < flows->n; i++) {
        size_t more = most_requests(&flows->all[i]);

        n += more;
        if (more > 0 && flows->all[i].list.n > nruns)
            nruns = flows->all[i].list.n;
    }
    if (n == 0)
        return 0;
    requests->all = mem_calloc(n, sizeof(MPI_Request));
    requests->transfers = mem_calloc(n, sizeof(struct flow_transfer *));
    requests->indices = mem_calloc(n, sizeof(*requests->indices));
    requests->statuses = mem_calloc(n, sizeof(*requests->statuses));
    if (requests->all == NULL || requests->transfers == NULL ||
        requests->indices == NULL || requests->statuses == NULL)
        return -ENOMEM;
    return coll_scratch_reserve(&flows->scratch, nruns + CUT_RUNS);
}

void flows_fini(struct flows *flows)
{
    for (size_t i = 0; i < flows->n; i++)
        coll_list_fini(&flows->all[i].list);
    for (int i = 0; i < FLOW_READS; i++)
        coll_list_fini(&flows->reader.reads[i].list);
    coll_scratch_fini(&flows->scratch);
    free(flows->requests.all);
    free(flows->requests.transfers);
    free(flows->requests.indices);
    free(flows->requests.statuses);
    free(flows->all);
    *flows = (struct flows){0};
}
