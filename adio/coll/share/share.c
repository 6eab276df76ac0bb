/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Share. The happy path:
 *
 *   1. each rank learns its flows (flow.h). If all ranks want the same, it
 * makes them itself: one for each aggregator's realm. Else the aggregators
 * assign them (assign.c) and move no data;
 *   2. READY  one Allreduce tells that every rank has its flows and their
 * memory. A rank that passes bytes on starts to read meanwhile;
 *   3. SHARE  all flows move at once.
 *
 * Possible failure modes: a rank without memory, or an aggregator that finds
 * too many different overlaps, refuses in READY, and all ranks go on in two
 * phases. A read that fails cuts its flows and is found by AGREE.
 */
#include "adio/coll/share/share.h"

#include "adio/coll/core/combine.h"

#include <stdlib.h>

void coll_share_free(struct coll_share **share_p)
{
    if (*share_p == NULL)
        return;
    flows_fini(&(*share_p)->flows);
    free(*share_p);
    *share_p = NULL;
}

/* Equal lists split alike on all ranks, whatever their memory. */
static int flow_to_all(struct coll_op *op)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    struct coll_parts parts = {0};
    int rc = coll_realm_split(&op->realm, op->mine.runs, op->mine.n, 0,
                              UINT64_MAX, &parts);

    for (size_t i = 0; i < parts.n && rc == 0; i++) {
        uint32_t owner = parts.parts[i].owner;
        struct coll_traffic traffic =
            flow_traffic(op, (size_t)nodes->nnodes, owner);
        struct coll_member self = {
            .route = coll_route_all(nodes, op->file->rank, op->realm.owners,
                                    &traffic),
            .onward = coll_route_all_onward(nodes, &traffic),
        };
        struct flow_spec spec =
            flow_spec_make(&self, &traffic, COLL_TAG_PASS + (int)owner);

        rc = flows_add(&op->share->flows, &spec, &parts.parts[i].list);
    }
    coll_parts_fini(&parts);
    return rc;
}

static void prepare(struct coll_op *op)
{
    struct coll_share *share = op->share;

    share->is_combined = false;
    if (!op->is_assigned) {
        share->local[SHARE_OVERLAP] = true;
        share->local[SHARE_REFUSED] = flow_to_all(op) != 0;
    }
    if (!share->local[SHARE_REFUSED])
        share->local[SHARE_REFUSED] = flows_reserve(op, &share->flows) != 0;
    share->is_reading =
        !share->local[SHARE_REFUSED] && share->flows.nleaving > 0;
    if (share->is_reading)
        flows_read_start(op, &share->flows);
}

enum coll_state coll_ready_step(struct coll_op *op)
{
    struct coll_share *share = op->share;

    if (!op->is_entered)
        prepare(op);
    if (!share->is_combined)
        share->is_combined = coll_combine(
            op, &(struct coll_words){share->local, share->all, SHARE_WORDS,
                                     MPI_INT64_T, MPI_MAX, NULL});
    if (!share->is_combined)
        return COLL_READY;
    if (share->all[SHARE_REFUSED]) {
        if (!flows_read_drain(op, &share->flows))
            return COLL_READY;
        flows_fini(&share->flows);
        coll_explain(
            op, ADIO_STRATEGY_TWO_PHASE,
            "too many different overlaps to share, or no memory for it");
        return op->is_assigned ? COLL_MOVE : COLL_REQUEST;
    }
    if (share->all[SHARE_OVERLAP] || op->passes.n > 1)
        return COLL_SHARE;
    coll_explain(op, ADIO_STRATEGY_DIRECT, COLL_WHY_APART);
    op->explain.aggregators = 0;
    return COLL_DIRECT;
}

static void start(struct coll_op *op, struct flows *flows)
{
    op->is_shared = true;
    if (!op->share->is_reading)
        flows_read_start(op, flows);
    op->explain.rounds = op->passes.rounds + (uint32_t)flows->reader.nsteps;
    flows_relay_all(op, flows);
}

enum coll_state coll_share_step(struct coll_op *op)
{
    struct flows *flows = &op->share->flows;
    bool is_read;

    if (!op->is_entered)
        start(op, flows);
    is_read = flows_read_step(op, flows);
    return flows_relay_step(op, flows) && is_read ? COLL_AGREE : COLL_SHARE;
}

int coll_share_missing(const struct coll_share *share, struct coll_list *out)
{
    int rc = 0;

    for (size_t i = 0; i < share->flows.n && rc == 0; i++) {
        const struct flow *flow = &share->flows.all[i];
        uint64_t from =
            coll_offset_at(flow->list.runs, flow->list.n, flow->valid);
        size_t first = 0;

        rc = coll_clip_all(flow->list.runs, flow->list.n, &first, from,
                           UINT64_MAX, out);
    }
    return rc;
}
