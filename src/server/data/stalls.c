/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ten times a second, a check adds up what clients hold, so the data path keeps
 * no accounts. Only if they hold more than half of something does it count for
 * each of them, and ask the net about stalls.
 *
 * Only a reset can take a buffer back from the middle of a stream, and clients of
 * every release repeat their requests after one. The bytes then travel twice, and
 * other clients wait until the stall can be told from a slow link.
 */
#include "server/data/stalls.h"

#include "base/err.h"
#include "base/log.h"
#include "server/data/data.h"
#include "server/server.h"

#include <stdlib.h>
#include <uthash.h>

#define CHECK_EVERY_NS (100 * NS_PER_MS)

enum { BUFFERS = RPC_RESOURCES, RESOURCES };

struct holder {
    uint64_t peer;
    uint64_t stalled_ns;
    unsigned held[RESOURCES];
    UT_hash_handle hh;
};

struct census {
    bool has_holders; /* otherwise it has only the sums */
    struct holder *holders;
    unsigned held[RESOURCES]; /* by all of them */
};

static void count(struct census *census, uint64_t peer, unsigned resource,
                  unsigned n)
{
    struct holder *holder;

    if (!census->has_holders) {
        census->held[resource] += n;
        return;
    }
    HASH_FIND(hh, census->holders, &peer, sizeof(peer), holder);
    if (holder == NULL) {
        holder = calloc(1, sizeof(*holder));
        if (holder == NULL)
            return;
        holder->peer = peer;
        HASH_ADD(hh, census->holders, peer, sizeof(peer), holder);
    }
    holder->held[resource] += n;
    census->held[resource] += n;
}

static void count_held(void *census, uint64_t peer, enum rpc_resource resource)
{
    count(census, peer, resource, 1);
}

/* Count the buffers. Their moves take operations of the net, as messages do. */
static void count_slots(struct census *census, const struct srv_target *target)
{
    const struct data *data = target->data;

    for (size_t i = 0; data->njobs > 0 && i < data->pool.nbuffers; i++) {
        const struct slot *slot = &data->slots_all[i];
        uint64_t peer;

        if (slot->share == NULL ||
            !rpc_client_peer(target->rpc, slot->job->client, &peer))
            continue;
        count(census, peer, BUFFERS, 1);
        if (*slot->step == slot_start_moves)
            count(census, peer, RPC_MESSAGES, slot->waiting);
    }
}

static struct census take_census(struct srv_target *target, bool has_holders)
{
    struct census census = {.has_holders = has_holders};

    rpc_each_held(target->rpc, count_held, &census);
    count_slots(&census, target);
    return census;
}

static void leave_out(struct census *census, struct holder *holder)
{
    for (unsigned i = 0; i < RESOURCES; i++)
        census->held[i] -= holder->held[i];
    HASH_DEL(census->holders, holder);
    free(holder);
}

/* Return a bit for each resource of which the census has more than half. */
static unsigned scarce(const struct census *census,
                       const struct srv_target *target)
{
    unsigned bits = 0;

    for (unsigned i = 0; i < RESOURCES; i++) {
        size_t capacity = i == BUFFERS ? target->data->pool.nbuffers
                                       : rpc_capacity(target->rpc, i);

        bits |= (unsigned)(census->held[i] > capacity / 2) << i;
    }
    return bits;
}

/* Find the longest stall among the holders of these resources, or NULL. */
static struct holder *longest(const struct census *census, unsigned resources)
{
    struct holder *found = NULL;

    for (struct holder *at = census->holders; at != NULL; at = at->hh.next)
        for (unsigned i = 0; i < RESOURCES; i++)
            if ((resources >> i & 1) != 0 && at->held[i] > 0 &&
                (found == NULL || at->stalled_ns > found->stalled_ns))
                found = at;
    return found;
}

/* Reset a client, and end its jobs so that none connects to it anew. */
static void reset(struct srv_target *target, const struct holder *holder)
{
    struct data *data = target->data;

    log_debug("target %u: reset a client that has stalled for %.1f s",
              target->config.target, (double)holder->stalled_ns / NS_PER_SEC);
    for (unsigned i = 0; i < data->njobs_max; i++) {
        struct job *job = &data->jobs_all[i];

        if (job->request != NULL &&
            rpc_request_peer(job->request) == holder->peer)
            job_fail(job, -ERR_BUSY, NULL);
    }
    rpc_reset_peer(target->rpc, holder->peer);
}

static int reset_stalled(struct census *census, struct srv_target *target)
{
    struct holder *holder, *next;
    int nreset = 0;

    HASH_ITER (hh, census->holders, holder, next) {
        holder->stalled_ns = net_stalled(target->net, holder->peer);
        if (holder->stalled_ns == 0)
            leave_out(census, holder);
    }
    for (; (holder = longest(census, scarce(census, target))) != NULL;
         nreset++) {
        reset(target, holder);
        leave_out(census, holder);
    }
    return nreset;
}

int stalls_poll(struct srv_target *target, uint64_t now)
{
    struct stalls *stalls = &target->data->stalls;
    struct census census;
    struct holder *holder, *next;
    int nreset;

    if (now < stalls->due_ns)
        return 0;
    stalls->due_ns = now + CHECK_EVERY_NS;
    census = take_census(target, false);
    stalls->is_crowded = scarce(&census, target) != 0;
    if (!stalls->is_crowded)
        return 0;
    census = take_census(target, true);
    nreset = reset_stalled(&census, target);
    HASH_ITER (hh, census.holders, holder, next)
        leave_out(&census, holder);
    return nreset;
}
