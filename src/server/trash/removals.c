/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes a request that lacks room wait for files that were removed before it.
 * A removal returns before its home's reaper has freed the objects, and only
 * that home knows of it.
 *
 * The happy path: the request is answered with "busy, later", and the target
 * asks all homes whether they are freeing files, by a TRASH_EVICT_FOR that
 * names no target. The client's repeats start further rounds, until one of them
 * finds room. After a round in which no home was freeing any, the request has a
 * last try. No grace period is cut short, for a mount may have the file open.
 *
 * Possible failure modes are: a home that is silent (it counts as freeing
 * nothing); removals that never end, and give too little (the
 * request fails after PATIENCE_NS, and those that follow it much sooner).
 */
#include "base/mem.h"
#include "base/table.h"
#include "proto/file_locks.h"
#include "server/trash/private.h"

/* The lease of a file that was open, and the freeing. */
#define PATIENCE_NS (PROTO_MOUNT_LEASE_NS + 5 * NS_PER_SEC)
#define IMPATIENCE_NS NS_PER_SEC
#define MEMORY_NS (60 * NS_PER_SEC) /* for a request, and for a wait in vain */
#define ANSWER_NS (3 * NS_PER_SEC)
#define ROUND_GAP_NS (10 * NS_PER_MS)
#define WAITERS_MAX 65536u

struct trash_waiter {
    uint64_t key[2]; /* the client and its request's number */
    uint64_t since_ns;
    uint64_t round; /* the first that begins after the request has come */
    bool is_last_try;
    UT_hash_handle hh; /* in order of since_ns */
};

static void forget(struct trash_removals *removals, struct trash_waiter *waiter)
{
    HASH_DELETE(hh, removals->waiters, waiter);
    free(waiter);
}

void trash_removals_fini(struct trash_removals *removals)
{
    while (removals->waiters != NULL)
        forget(removals, removals->waiters);
    free(removals->calls);
}

/* Find a request's entry, or add one. @return NULL if there is no room. */
static struct trash_waiter *waiter_of(struct trash_removals *removals,
                                      const struct rpc_request *request,
                                      uint64_t now)
{
    const uint64_t key[2] = {request->client, request->number};
    struct trash_waiter *waiter;

    HASH_FIND(hh, removals->waiters, key, sizeof(key), waiter);
    if (waiter != NULL)
        return waiter;
    while (removals->waiters != NULL &&
           now - removals->waiters->since_ns > MEMORY_NS)
        forget(removals, removals->waiters);
    if (HASH_COUNT(removals->waiters) == WAITERS_MAX ||
        (waiter = mem_calloc(1, sizeof(*waiter))) == NULL)
        return NULL;
    *waiter = (struct trash_waiter){
        .key = {key[0], key[1]}, .since_ns = now, .round = removals->round + 1};
    HASH_ADD(hh, removals->waiters, key, sizeof(key), waiter);
    if (waiter->hh.tbl != NULL)
        return waiter;
    free(waiter);
    return NULL;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct trash_removals *removals = call->ctx;

    removals->is_pending |= rc == 0 && rep->trash_evict_for.is_pending;
    if (--removals->nwaiting == 0 && !removals->is_pending)
        removals->settled_round = removals->round;
}

static void start_round(struct trash *trash, uint64_t now)
{
    static const union proto_req question;
    struct trash_removals *removals = &trash->removals;
    const struct cluster *cluster = trash->target->cluster;

    removals->round++;
    removals->next_ns = now + ROUND_GAP_NS;
    removals->is_pending = false;
    removals->nwaiting = cluster->ntargets;
    for (unsigned i = 0; i < cluster->ntargets; i++) {
        removals->calls[i] =
            (struct rpc_call){.target = cluster->target_ids[i],
                              .opcode = PROTO_OP_trash_evict_for,
                              .req = &question,
                              .deadline_ns = now + ANSWER_NS,
                              .done = answered,
                              .ctx = removals};
        rpc_call_start(trash->target->rpc, &removals->calls[i]);
    }
}

bool trash_removals_may_give(struct trash *trash,
                             const struct rpc_request *request)
{
    struct trash_removals *removals = &trash->removals;
    uint64_t now = clock_now(trash->target->clock);
    struct trash_waiter *waiter = waiter_of(removals, request, now);
    bool is_patient = now >= removals->patient_ns;

    if (waiter == NULL || waiter->is_last_try)
        return false;
    trash->target->space.look_ns = 0; /* the next try sees the present room */
    if (removals->settled_round >= waiter->round) {
        waiter->is_last_try = true;
    } else if (now - waiter->since_ns >=
               (is_patient ? PATIENCE_NS : IMPATIENCE_NS)) {
        waiter->is_last_try = true;
        if (is_patient)
            removals->patient_ns = now + MEMORY_NS;
    } else if (removals->nwaiting == 0 && now >= removals->next_ns) {
        start_round(trash, now);
    }
    return true;
}
