/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * REQUESTS lists a target's active requests, its slow ones or its locks, for
 * `capstan requests`. An ordinary user gets only that user's rows.
 */
#include "proto/requests.h"
#include "rpc/stages.h"
#include "server/mounts/mounts.h"
#include "server/server.h"

#include <stdio.h>

struct listing {
    struct srv_target *target;
    const struct rpc_identity *caller;
    struct wire_out out;
    unsigned count;
};

static bool add_row(void *ctx, const struct capstan_activity *row)
{
    struct listing *listing = ctx;

    if (listing->caller == NULL ||
        listing->caller->cred.uid == row->caller.user)
        listing->count += proto_request_put(&listing->out, row);
    return listing->count < CAPSTAN_REQUESTS_MAX;
}

static bool add_lock(void *ctx, uint64_t ino, const struct lock_owner *owner,
                     const struct file_lock *lock)
{
    struct listing *listing = ctx;
    struct capstan_activity row = {
        .ino = ino,
        .bytes = file_lock_length(lock),
        .took_ns = clock_now(listing->target->clock) - owner->since_ns,
        .caller = {owner->user, owner->job}};

    snprintf(row.operation, sizeof(row.operation), "%s", file_lock_kind(lock));
    stages_host_of(listing->target->rpc, owner->client, row.host);
    return add_row(listing, &row);
}

void op_requests(struct srv_target *target, struct rpc_request *request)
{
    uint8_t page[PROTO_ENTRIES_MAX];
    struct listing listing = {
        target, request->caller, {page, page + sizeof(page)}, 0};
    union proto_rep rep = {};

    if (request->body.requests.state == CAPSTAN_REQUEST_ACTIVE) {
        stages_each_active(target->rpc, add_row, &listing);
    } else if (request->body.requests.state == CAPSTAN_REQUEST_SLOW) {
        stages_each_slow(target->rpc, add_row, &listing);
    } else {
        file_locks_expire(&target->mounts.locks, clock_now(target->clock));
        if (locks_each_held(target->locks, add_lock, &listing))
            file_locks_each(&target->mounts.locks, add_lock, &listing);
    }
    rep.requests.rows =
        (struct proto_bytes){page, (uint32_t)(listing.out.at - page)};
    rpc_reply(request, 0, &rep, NULL);
}
