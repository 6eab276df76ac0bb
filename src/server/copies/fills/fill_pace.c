/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Limits the rate of a fill.
 *
 * A repair, which brings a target back to its number of copies, goes as fast as
 * it can, or at the rate that `capstan upkeep` has stored at the first target.
 *
 * A move yields to clients. While they use this target, one step runs at a
 * time, and then the fill pauses for twice as long. So it takes the same share
 * of a device, a network and a CPU, however fast they are. The map's fill_mib_s
 * limits both kinds.
 *
 * Beacons share a connection with the fill's bytes. So a window limits the
 * bytes in flight to what arrives in a fraction of a lease.
 *
 * Beside jobs, both kinds get upkeep's share of the server (data/fair.h). A repair
 * never pauses, since one more failure loses data until it has ended.
 */
#include "server/copies/fills/fill_private.h"

#include "proto/records.h"
#include "proto/wire.h"
#include "server/data/data.h"
#include "server/server.h"

#define USERS_NS (100 * NS_PER_MS) /* clients count as active for so long */
#define RESTS 2                    /* times as long as a step */
#define ASK_NS (2 * NS_PER_SEC)    /* between questions for the rate */

#define PIECE_MIN (64u << 10)
#define WINDOW_MIN (2 * PIECE_MIN)
#define WINDOW_MAX (STEPS * COPY_BYTES_MAX)
#define WINDOW_UNTRIED                                                         \
    (2u << 20)                      /* at most, while pieces are only compared \
                                     */
#define FAST_NS (COPY_LEASE_NS / 8) /* a faster step widens the window */
#define SLOW_NS (COPY_LEASE_NS / 4) /* a slower one narrows it */

static struct fair_flow *flow_of(const struct fill *fill)
{
    return fill->target->data->fair.upkeep;
}

static bool is_repair(const struct fill *fill)
{
    const struct srv_target *target = fill->target;
    unsigned nsynced = 1;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        nsynced += target->copies->peers[i].state == PEER_SYNCED;
    return nsynced < cluster_lasting_copies(cluster_target(
                         target->config.cluster, target->config.target));
}

static uint64_t requests_of_users(const struct fill *fill)
{
    const uint64_t *value = fill->target->counters.value;

    return value[COUNTER_reads] + value[COUNTER_writes] +
           value[COUNTER_names_ops];
}

static bool yields(const struct fill *fill, uint64_t now)
{
    const struct fill_pace *pace = &fill->pace;

    return pace->users_ns != 0 && now - pace->users_ns < USERS_NS &&
           !is_repair(fill);
}

static bool has_share(const struct fill *fill)
{
    return !fair_is_shared(flow_of(fill)) || fair_allows(flow_of(fill), false);
}

static void rate_told(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct fill *fill = call->ctx;
    uint64_t number, rate = 0;
    struct wire_in in;

    fill->pace.is_asking = false;
    if (rc != 0)
        return;
    in = (struct wire_in){rep->record_get.records.data,
                          rep->record_get.records.data +
                              rep->record_get.records.len};
    if (wire_get_u64(&in, &number))
        wire_get_u64(&in, &rate);
    fill->target->repair_rate = rate;
}

/* Ask the first target for the repair rate, unless this is that target. */
static void ask_for_rate(struct fill *fill, uint64_t now)
{
    struct srv_target *target = fill->target;
    struct fill_pace *pace = &fill->pace;
    uint16_t first = target->cluster->target_ids[0];

    if (pace->is_asking || now < pace->ask_ns || first == target->config.target)
        return;
    pace->is_asking = true;
    pace->ask_ns = now + ASK_NS;
    pace->req = (struct proto_req_record_get){PROTO_RECORD_REPAIR_RATE,
                                              PROTO_RECORD_REPAIR_RATE};
    pace->call = (struct rpc_call){.target = first,
                                   .opcode = PROTO_OP_record_get,
                                   .req = (const union proto_req *)&pace->req,
                                   .deadline_ns = now + CALL_TIMEOUT_NS,
                                   .done = rate_told,
                                   .ctx = fill};
    rpc_call_start(target->rpc, &pace->call);
}

void fill_pace_start(struct fill *fill)
{
    fill->pace.users = requests_of_users(fill);
    fill->pace.window = 2 * WINDOW_MIN;
}

void fill_pace_stop(struct fill *fill)
{
    if (fill->pace.is_asking)
        rpc_call_cancel(fill->target->rpc, &fill->pace.call);
    fill->pace.is_asking = false;
    for (unsigned i = 0; i < STEPS; i++)
        fair_end(&fill->steps[i].ticket, clock_now(fill->target->clock));
}

bool fill_pace_allows(struct fill *fill, uint64_t now)
{
    struct fill_pace *pace = &fill->pace;
    uint64_t users = requests_of_users(fill);

    if (users != pace->users)
        pace->users_ns = now;
    pace->users = users;
    pace->is_resting = now < pace->rest_ns;
    return !pace->is_resting && pace->under_way < pace->window &&
           flow_of(fill)->paced_ns == 0 &&
           (fill->nsteps == 0 || (!yields(fill, now) && has_share(fill)));
}

size_t fill_pace_piece(const struct fill *fill)
{
    uint64_t piece = fill->pace.window / 4 / PIECE_MIN * PIECE_MIN;

    if (piece < PIECE_MIN)
        piece = PIECE_MIN;
    return fair_piece(flow_of(fill),
                      piece < COPY_BYTES_MAX ? piece : COPY_BYTES_MAX);
}

/* Return the lower of two limits, where 0 means no limit. */
static uint64_t lower(uint64_t a, uint64_t b)
{
    return a != 0 && (b == 0 || a < b) ? a : b;
}

void fill_pace_begin(struct fill *fill, struct fill_step *step, uint64_t bytes)
{
    struct fill_pace *pace = &fill->pace;
    uint64_t limit = (uint64_t)lower(fill->target->cluster->fill_mib_s,
                                     fill->peer->self->fill_mib_s)
                     << 20;

    step->began_ns = clock_now(fill->target->clock);
    step->bytes = bytes;
    pace->under_way += bytes;
    step->queued = pace->under_way;
    step->ticket.bytes = bytes;
    if (bytes > 0)
        fair_begin(flow_of(fill), &step->ticket, step->began_ns);
    if (bytes > 0 && is_repair(fill)) {
        ask_for_rate(fill, step->began_ns);
        limit = lower(limit, fill->target->repair_rate);
    }
    if (limit == 0 || bytes == 0)
        return;
    if (pace->rest_ns < step->began_ns)
        pace->rest_ns = step->began_ns;
    pace->rest_ns += bytes * NS_PER_SEC / limit;
}

static void adapt_window(struct fill_pace *pace, const struct fill_step *step,
                         uint64_t took_ns)
{
    uint64_t most = step->req.length > 0 ? WINDOW_MAX : WINDOW_UNTRIED;

    if (took_ns > SLOW_NS)
        pace->window =
            lower(pace->window, step->queued * FAST_NS / took_ns + WINDOW_MIN);
    else if (took_ns < FAST_NS && pace->window < most)
        pace->window = lower(most, pace->window + step->bytes);
}

void fill_pace_end(struct fill *fill, const struct fill_step *step)
{
    struct fill_pace *pace = &fill->pace;
    uint64_t now = clock_now(fill->target->clock);
    uint64_t until_ns = now + RESTS * (now - step->began_ns);

    pace->under_way -= step->bytes;
    if (step->bytes > 0)
        adapt_window(pace, step, now - step->began_ns);
    if (yields(fill, now) && pace->rest_ns < until_ns)
        pace->rest_ns = until_ns;
}

uint64_t fill_next_timer(const struct fill *fill)
{
    return fill != NULL && fill->pace.is_resting ? fill->pace.rest_ns
                                                 : UINT64_MAX;
}
