/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Byte-range locks: lock, unlock, renew.
 *
 * The happy path: lock is answered when the lock is granted, or, before the
 * client must doubt that we live, with "not yet"; it then asks again and keeps
 * its place. A repeat of any of them does no harm: lock and renew name what
 * they mean, and unlock takes effect once.
 *
 * Locks are in memory only. After a restart a holder finds at its unlock, or at a
 * renewal after the grace period, that the lock is gone (-ESTALE).
 *
 * LOCK asks for a byte range under a number of the client's. If it is not granted
 * within 5 s, the answer says so, and the client asks again under the same number
 * and keeps its place. A lock ends 15 s after it was last granted, asked for or
 * renewed, or with the server process (server/data/locks.h).
 *
 * Possible failure modes are those of locks.h.
 */
#include "base/err.h"
#include "rpc/stages.h"
#include "server/server.h"

static void reply(struct rpc_request *request, bool is_granted)
{
    union proto_rep rep = {.lock = {is_granted, LOCKS_LEASE_NS}};

    rpc_reply(request, 0, &rep, NULL);
}

static void answer(void *ctx, void *asker, bool is_granted)
{
    const struct srv_target *target = ctx;

    if (!target->is_closing)
        reply(asker, is_granted);
}

int lock_table_init(struct srv_target *target)
{
    struct locks_config config = {
        .locks_max = target->config.limits.locks_max,
        .askers_max = target->config.limits.requests_max / 2,
        .answer = answer,
        .ctx = target,
    };

    if (!target->exec->standing.is_new)
        config.grace_end_ns = clock_now(target->clock) + LOCKS_GRACE_NS;
    return locks_create(&config, &target->locks);
}

void op_lock(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_lock *req = &request->body.lock;
    struct lock_key key = {req->ino, request->client, req->id};
    struct lock_range range = {req->offset, req->length, req->is_shared != 0};
    int rc = locks_ask(target->locks, &key, &range, clock_now(target->clock),
                       request);
    const struct lock_owner owner = lock_owner_of(request);

    request->progress.blocker = locks_note_owner(target->locks, &key, &owner);
    stages_enter(request, CAPSTAN_STAGE_LOCK);
    if (rc == 0 || rc == -EAGAIN)
        reply(request, rc == 0);
    else if (rc == -ERR_BUSY)
        rpc_reply(request, rc, NULL,
                  "its table of locks is full (capstan-server --memory)");
    else if (rc != -EINPROGRESS)
        rpc_reply(request, rc, NULL, NULL);
}

void op_unlock(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_unlock *req = &request->body.unlock;
    struct lock_key key = {req->ino, request->client, req->id};
    union proto_rep rep = {};

    rpc_reply(request,
              locks_release(target->locks, &key, clock_now(target->clock)),
              &rep, NULL);
}

void op_renew(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_renew *req = &request->body.renew;
    struct lock_key key = {req->ino, request->client, req->id};
    union proto_rep rep = {};
    int rc = locks_renew(target->locks, &key, clock_now(target->clock),
                         &rep.renew.lease_ns);

    rpc_reply(request, rc, &rep, NULL);
}
