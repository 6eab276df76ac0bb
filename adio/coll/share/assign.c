/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ASSIGN: aggregators turn the requests of the exchange into flows. The happy
 * path:
 *
 *   1. an aggregator divides its realm by the set of ranks that wants each byte
 *      (sweep.c), and lays a route through each set;
 *   2. it answers each request with the flows of that rank: a flow_spec and the
 * runs of each;
 *   3. a rank finds its own memory for the runs.
 *
 * Possible failure modes: no memory, or more flows than cb_buffer_size or MPI's
 * tags allow. The rank refuses in READY. It sends and takes every answer all
 * the same, if need be an empty one.
 */
#include "adio/coll/share/share.h"

#include "adio/coll/share/sweep.h"
#include "base/mem.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define RUNS_GROWTH 4     /* runs of all answers for a run of a request */
#define BYTES_PER_RUN 256 /* and one more for so much of cb_buffer_size */

static_assert(sizeof(struct flow_spec) == sizeof(struct coll_wire_run),
              "an answer is a vector of context->run_type");

/* Count the runs to send a member for a set; 0 if it is the whole request. */
static size_t runs_told(const struct rank_set *set, uint64_t bytes,
                        const struct coll_peer_request *peer_request)
{
    return bytes == peer_request->left ? 0 : set->list.n;
}

static int reserve_answers(struct coll_peer_requests *requests,
                           const struct rank_set *set)
{
    for (; set != NULL; set = set->hh.next) {
        uint64_t bytes = runs_bytes(set->list.runs, set->list.n);

        for (size_t i = 0; i < set->n; i++) {
            struct coll_peer_request *peer_request =
                &requests->all[set->members[i].index];

            peer_request->count += 1 + (int)runs_told(set, bytes, peer_request);
        }
    }
    for (size_t i = 0; i < requests->n; i++) {
        struct coll_peer_request *peer_request = &requests->all[i];

        peer_request->wire = mem_calloc((size_t)peer_request->count,
                                        sizeof(*peer_request->wire));
        if (peer_request->wire == NULL)
            return -ENOMEM;
        peer_request->count = 0;
    }
    return 0;
}

/*
 * Route a set's flow, and add it to each member's answer. Flows of different
 * owners begin at different members. The route must not depend on the order of
 * the sets, which differs from owner to owner.
 */
static void write_flow(struct coll_op *op, struct rank_set *set, uint32_t owner,
                       int tag)
{
    uint32_t lane = owner + (uint32_t)set->members[0].rank;
    uint64_t bytes = runs_bytes(set->list.runs, set->list.n);
    struct coll_traffic traffic =
        flow_traffic(op, coll_route_nodes(set->members, set->n), lane);

    coll_route_members(set->members, set->n, &traffic);
    for (size_t i = 0; i < set->n; i++) {
        struct coll_peer_request *peer_request =
            &op->exchange->requests.all[set->members[i].index];
        struct flow_spec spec = flow_spec_make(&set->members[i], &traffic, tag);

        spec.nruns = (uint32_t)runs_told(set, bytes, peer_request);
        memcpy(&peer_request->wire[peer_request->count++], &spec, sizeof(spec));
        if (spec.nruns > 0)
            coll_list_encode(&set->list,
                             &peer_request->wire[peer_request->count]);
        peer_request->count += (int)spec.nruns;
    }
}

/*
 * Write the answers for all sets. Flows of several ranks need tags: those of
 * one owner are `owners` apart.
 */
static int write_answers(struct coll_op *op, struct rank_set *set)
{
    uint64_t end, nshared = 0;
    uint32_t owner =
        coll_realm_owner(&op->realm, set->list.runs[0].offset, &end);
    int rc = reserve_answers(&op->exchange->requests, set);

    for (; set != NULL && rc == 0; set = set->hh.next) {
        uint64_t tag = COLL_TAG_PASS + nshared * op->realm.owners + owner;

        if (tag > (uint64_t)op->context->tag_max)
            return -E2BIG;
        write_flow(op, set, owner, (int)tag);
        nshared += set->n > 1;
    }
    op->share->local[SHARE_OVERLAP] = nshared > 0;
    return rc;
}

static int assign(struct coll_op *op)
{
    struct coll_peer_requests *requests = &op->exchange->requests;
    uint64_t most = op->all.buffer_size / BYTES_PER_RUN;
    struct rank_set *sets;
    int rc;

    for (size_t i = 0; i < requests->n; i++) {
        if (requests->all[i].is_lost)
            return -ENOMEM;
        most += RUNS_GROWTH * requests->all[i].list.n;
        requests->all[i].count = 0;
    }
    rc = sweep_sets(requests, most, &sets);
    if (rc == 0 && sets != NULL)
        rc = write_answers(op, sets);
    rank_sets_free(&sets);
    return rc;
}

static void start(struct coll_op *op)
{
    struct coll_share *share = op->share;
    struct coll_peer_requests *requests = &op->exchange->requests;
    bool is_refused;

    flows_fini(&share->flows); /* of the pass before */
    *share = (struct coll_share){0};
    op->is_exchanged = true;
    is_refused = assign(op) != 0;
    share->local[SHARE_REFUSED] = is_refused;
    for (size_t i = 0; i < requests->n; i++) {
        struct coll_peer_request *peer_request = &requests->all[i];

        coll_isend(peer_request->wire, is_refused ? 0 : peer_request->count,
                   op->context->run_type, peer_request->rank, COLL_TAG_ANSWER,
                   op->context, &peer_request->request);
        op->explain.messages += peer_request->rank != op->file->rank;
    }
}

/* Find the part of this rank's list that the runs of a flow name. */
static int find_memory(const struct coll_list *part,
                       const struct flow_spec *spec,
                       const struct coll_wire_run *wire, struct coll_list *out)
{
    size_t first = 0;
    int rc = 0;

    if (spec->nruns == 0)
        return coll_clip_all(part->runs, part->n, &first, 0, UINT64_MAX, out);
    first = coll_list_find(part, wire->offset);
    for (size_t i = 0; i < spec->nruns; i++)
        for (uint64_t k = 0; k < wire[i].count && rc == 0; k++) {
            uint64_t lo = wire[i].offset + k * wire[i].stride;

            rc = coll_clip_all(part->runs, part->n, &first, lo,
                               lo + wire[i].length, out);
        }
    return rc;
}

static int take_answer(struct coll_share *share, const struct coll_list *part)
{
    struct flow_spec spec;
    int rc = share->answer == NULL ? -ENOMEM : 0;

    for (int i = 0; i < share->answer_count && rc == 0;
         i += 1 + (int)spec.nruns) {
        struct coll_list list = {0};

        memcpy(&spec, &share->answer[i], sizeof(spec));
        rc = find_memory(part, &spec, &share->answer[i + 1], &list);
        if (rc == 0)
            rc = flows_add(&share->flows, &spec, &list);
        coll_list_fini(&list);
    }
    return rc;
}

/*
 * Receive the next owner's answer, and add its flows. @return true when done.
 */
static bool receive_answer(struct coll_op *op, const struct coll_part *part)
{
    struct coll_share *share = op->share;
    MPI_Message message;
    MPI_Status status;

    if (!share->is_receiving) {
        if (!coll_improbe(coll_owner_rank(op, part->owner), COLL_TAG_ANSWER,
                          op->context, &message, &status))
            return false;
        PMPI_Get_count(&status, op->context->run_type, &share->answer_count);
        share->answer = coll_exchange_accept(op, &message, share->answer_count,
                                             &op->request);
        share->is_receiving = true;
    }
    if (!coll_test(&op->request))
        return false;
    share->is_receiving = false;
    if (take_answer(share, &part->list) != 0)
        share->local[SHARE_REFUSED] = true;
    free(share->answer);
    return true;
}

enum coll_state coll_assign_step(struct coll_op *op)
{
    struct coll_share *share = op->share;
    const struct coll_parts *parts = &op->exchange->parts;
    struct coll_peer_requests *requests = &op->exchange->requests;

    if (!op->is_entered)
        start(op);
    for (; share->nanswered < parts->n; share->nanswered++)
        if (!receive_answer(op, &parts->parts[share->nanswered]))
            return COLL_ASSIGN;
    if (!coll_peer_requests_are_idle(requests))
        return COLL_ASSIGN;
    for (size_t i = 0; i < requests->n; i++) {
        free(requests->all[i].wire);
        requests->all[i].wire = NULL;
    }
    return COLL_READY;
}
