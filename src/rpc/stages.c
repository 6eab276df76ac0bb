/* SPDX-License-Identifier: BSD-3-Clause */
#include "rpc/stages.h"

#include "base/err.h"
#include "base/job_id.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "proto/grants.h"
#include "proto/parts.h"
#include "rpc/internal.h"

#include <inttypes.h>
#include <stdio.h>

#define LOGGED_NS (2 * NS_PER_SEC) /* so slow a request is a warning */
#define QUIET_NS (10 * NS_PER_SEC) /* between two warnings */
#define TEXT_MAX 512

struct slow_ring {
    uint64_t count;    /* of all that were entered */
    uint64_t quiet_ns; /* no warning until then */
    unsigned nunlogged;
    struct slow_request {
        uint64_t client, number;
        struct capstan_activity row; /* its ended_ns is a time of the clock */
    } slots[CAPSTAN_REQUESTS_MAX];
};

int stages_init(struct rpc *rpc)
{
    rpc->slow = mem_calloc(1, sizeof(*rpc->slow));
    return rpc->slow != NULL ? 0 : -ENOMEM;
}

void stages_begin(struct rpc_request *request, struct rpc_slot *slot)
{
    uint64_t now = clock_now(request->rpc->config.clock);
    struct rpc_progress *progress = &request->progress;
    uint32_t now_ms = (uint32_t)(now / NS_PER_MS);

    *progress = (struct rpc_progress){.since_ns = now};
    if (slot->number != request->number)
        slot->first_ms = now_ms;
    else
        progress->took_ns =
            progress->stage_ns[slot->is_answered ? CAPSTAN_STAGE_NETWORK
                                                 : CAPSTAN_STAGE_BUSY] =
                (uint32_t)(now_ms - slot->first_ms) * NS_PER_MS;
}

static void charge(struct rpc_progress *progress, uint64_t now)
{
    progress->stage_ns[progress->stage] += now - progress->since_ns;
    progress->took_ns += now - progress->since_ns;
    progress->since_ns = now;
}

void stages_switch(struct rpc_request *request, enum capstan_stage stage)
{
    if (request->rpc == NULL) /* it only stands for the cause of a change */
        return;
    charge(&request->progress, clock_now(request->rpc->config.clock));
    request->progress.stage = (uint8_t)stage;
}

/* All requests that can be in these stages begin with an object's number. */
void stages_await_copy(struct rpc *rpc, uint64_t ino, unsigned copy)
{
    for (struct rpc_request *at = rpc->requests_active; at != NULL;
         at = at->next)
        if (at->progress.stage == CAPSTAN_STAGE_DISK &&
            at->body.write.ino == ino) {
            stages_switch(at, CAPSTAN_STAGE_COPIES);
            at->progress.copy = (uint8_t)(copy + 1);
        }
}

void stages_leave_copies(struct rpc *rpc, uint64_t ino)
{
    for (struct rpc_request *at = rpc->requests_active; at != NULL;
         at = at->next)
        if (at->progress.stage == CAPSTAN_STAGE_COPIES &&
            at->progress.copy != 0 && at->body.write.ino == ino)
            stages_switch(at, CAPSTAN_STAGE_DISK);
}

/*
 * Describing a request.
 */

void stages_host_of(struct rpc *rpc, uint64_t client,
                    char host_out[CAPSTAN_HOST_MAX])
{
    const struct rpc_session *session;

    HASH_FIND(by_client, rpc->sessions_by_client, &client, sizeof(client),
              session);
    snprintf(host_out, CAPSTAN_HOST_MAX, "%s",
             session != NULL ? session->host : "");
}

static struct capstan_caller stages_caller(const struct rpc_request *request)
{
    return (struct capstan_caller){
        request->caller != NULL ? request->caller->cred.uid : request->user,
        job_id_is_launch(request->job) ? 0 : request->job};
}

struct lock_owner lock_owner_of(const struct rpc_request *request)
{
    struct capstan_caller caller = stages_caller(request);

    return (struct lock_owner){request->client, request->progress.since_ns,
                               caller.user, caller.job};
}

void stages_describe_object(unsigned opcode, const union proto_req *req,
                            struct capstan_activity *row)
{
    struct need needs[NEEDS_MAX];
    struct proto_bytes name = {0};
    union proto_req inner;
    unsigned count = 0;

    if (opcode == PROTO_OP_grant_read &&
        grant_read_unwrap(&req->grant_read, &inner)) {
        opcode = req->grant_read.opcode;
        req = &inner;
    }
    if (proto_begins_as_lookup(opcode, req))
        name = req->lookup.text;
    if (name.len > 0)
        row->ino = req->lookup.parent;
    else if (needs_of(opcode, req, needs, &count) == NEEDS_PASSES && count > 0)
        row->ino = needs[0].ino;
    snprintf(row->operation, sizeof(row->operation), "%s",
             proto_op_name(opcode));
    if (name.len > 0)
        utf8_abridge(row->name, sizeof(row->name), (const char *)name.data,
                     name.len);
}

static void name_blocker(const struct rpc_request *request,
                         struct capstan_activity *row)
{
    const struct rpc_progress *progress = &request->progress;
    const struct rpc_config *config = &request->rpc->config;
    const struct cluster_target *copy =
        progress->copy != 0
            ? cluster_copy(config->cluster, config->target, progress->copy - 1u)
            : NULL;

    if (copy != NULL &&
        2 * progress->stage_ns[CAPSTAN_STAGE_COPIES] >= row->took_ns)
        snprintf(row->blocker, sizeof(row->blocker), "%s", copy->server->name);
    else if (progress->blocker != 0)
        stages_host_of(request->rpc, progress->blocker, row->blocker);
}

static void describe(const struct rpc_request *request,
                     struct capstan_activity *row)
{
    const struct rpc_progress *progress = &request->progress;

    *row = (struct capstan_activity){.bytes = progress->bytes,
                                     .took_ns = progress->took_ns,
                                     .caller = stages_caller(request),
                                     .stage = progress->stage};
    memcpy(row->stage_ns, progress->stage_ns, sizeof(progress->stage_ns));
    memcpy(row->host, request->session->host, sizeof(row->host));
    stages_describe_object(request->opcode, &request->body, row);
    /* Such a PING is the reminder of a client that waits. */
    if (request->opcode == PROTO_OP_ping &&
        row->stage_ns[CAPSTAN_STAGE_NETWORK] > 0)
        snprintf(row->operation, sizeof(row->operation), "answer");
    name_blocker(request, row);
}

/* True unless the request is the cluster's own, or one that waits for work. */
static bool is_listed(const struct rpc_request *request)
{
    return !(request->session->is_server && request->caller == NULL) &&
           request->opcode != PROTO_OP_fetch_wait &&
           request->opcode != PROTO_OP_piece_take &&
           request->opcode != PROTO_OP_requests &&
           (request->opcode == PROTO_OP_ping ||
            !(proto_op_flags(request->opcode) & PROTO_FREE));
}

/* Names and hosts are the clients' text, so the log gets no control characters. */
static const char *text_of(const struct capstan_activity *row,
                           char text[TEXT_MAX])
{
    static const char *const stages[] = {
#define X(NAME, name, prose) name,
        CAPSTAN_STAGES(X)
#undef X
    };
    unsigned most = 0;

    for (unsigned i = 0; i < CAPSTAN_STAGE_COUNT; i++)
        most = row->stage_ns[i] > row->stage_ns[most] ? i : most;
    snprintf(text, TEXT_MAX,
             "%s %#" PRIx64 "%s%s, %" PRIu64
             " bytes, user %u, job %u, host %s: "
             "%.3f ms, most in %s%s%s",
             row->operation, row->ino, row->name[0] != '\0' ? "/" : "",
             row->name, row->bytes, row->caller.user, row->caller.job,
             row->host, (double)row->took_ns / 1e6, stages[most],
             row->blocker[0] != '\0' ? " for " : "", row->blocker);
    return log_plain(text);
}

/*
 * The end of a request.
 */

/* A request that was repeated takes the place of its earlier try. */
static void keep(const struct rpc_request *request,
                 const struct capstan_activity *row)
{
    struct slow_ring *ring = request->rpc->slow;
    struct slow_request *slot = ring->slots;

    while (slot < ring->slots + CAPSTAN_REQUESTS_MAX &&
           (slot->client != request->client || slot->number != request->number))
        slot++;
    if (slot == ring->slots + CAPSTAN_REQUESTS_MAX)
        slot = &ring->slots[ring->count++ % CAPSTAN_REQUESTS_MAX];
    *slot = (struct slow_request){request->client, request->number, *row};
}

static void warn(struct rpc *rpc, const struct capstan_activity *row)
{
    struct slow_ring *ring = rpc->slow;
    char text[TEXT_MAX];

    if (row->ended_ns < ring->quiet_ns) {
        ring->nunlogged++;
        return;
    }
    log_warn("target %u: a slow request (%u more since the last such line): %s",
             rpc->config.target, ring->nunlogged, text_of(row, text));
    ring->quiet_ns = row->ended_ns + QUIET_NS;
    ring->nunlogged = 0;
}

void stages_end(struct rpc_request *request, int rc, uint64_t now)
{
    struct capstan_activity row;
    char text[TEXT_MAX];

    charge(&request->progress, now);
    if ((request->progress.took_ns < CAPSTAN_SLOW_NS &&
         !log_enabled(LOG_LEVEL_DEBUG)) ||
        !is_listed(request))
        return;
    describe(request, &row);
    row.ended_ns = now;
    log_debug("target %u: %s: %s", request->rpc->config.target,
              text_of(&row, text), rc == 0 ? "done" : err_text(rc));
    if (row.took_ns >= CAPSTAN_SLOW_NS)
        keep(request, &row);
    if (row.took_ns - row.stage_ns[CAPSTAN_STAGE_LOCK] >= LOGGED_NS &&
        request->job != PROTO_JOB_UPKEEP)
        warn(request->rpc, &row);
}

void stages_each_active(struct rpc *rpc, stages_row_fn *each, void *ctx)
{
    uint64_t now = clock_now(rpc->config.clock);
    struct capstan_activity row;

    for (struct rpc_request *at = rpc->requests_active; at != NULL;
         at = at->next) {
        if (!is_listed(at))
            continue;
        charge(&at->progress, now);
        describe(at, &row);
        if (!each(ctx, &row))
            return;
    }
}

void stages_each_slow(struct rpc *rpc, stages_row_fn *each, void *ctx)
{
    const struct slow_ring *ring = rpc->slow;

    for (uint64_t i = 1; i <= ring->count && i <= CAPSTAN_REQUESTS_MAX; i++) {
        struct capstan_activity row =
            ring->slots[(ring->count - i) % CAPSTAN_REQUESTS_MAX].row;

        row.ended_ns = clock_now(rpc->config.clock) - row.ended_ns;
        if (!each(ctx, &row))
            return;
    }
}
