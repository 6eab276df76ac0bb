/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * RECORD_GET and RECORD_PUT: settings, limits and progress of quotas and
 * upkeep. Clients keep them at the first target. A record of zeros is removed.
 * OVER_QUOTA and QUOTA_REFUSE: the lists of quota.h.
 *
 * Of the tables of users and groups an ordinary user gets their own records
 * alone, and -EPERM for asking after another's. But a full group refuses its
 * guests too, so everybody sees it.
 */
#include "meta/names_key.h"
#include "proto/wire.h"
#include "server/check/damage.h"
#include "server/check/ledger.h"
#include "server/names/task.h"

#include <string.h>

#define VALUES_SIZE (PROTO_RECORD_SIZE - sizeof(uint64_t))

void target_sign_upkeep(struct srv_target *target, unsigned sign)
{
    if (target->config.upkeep == NULL ||
        target->config.target != target->config.cluster->target_ids[0])
        return;
    atomic_fetch_add(target->config.upkeep, sign - target->upkeep_sign);
    target->upkeep_sign = sign;
}

void target_count_record(struct srv_target *target, uint64_t number,
                         uint64_t value)
{
    if (number == PROTO_RECORD_PAUSED)
        target->counters.value[COUNTER_upkeep_paused] = value != 0;
    if (number == PROTO_RECORD_REPAIR_RATE)
        target->repair_rate = value;
    if (number == PROTO_RECORD_SCRUB_ENDED)
        target->counters.value[COUNTER_scrub_ended] = value;
    if (number == PROTO_RECORD_BACKUP)
        target->counters.value[COUNTER_backup_begun] = value;
    if (number == PROTO_RECORD_BACKUP_TREES)
        target->counters.value[COUNTER_tree_backup_begun] = value;
}

static bool may_see(const struct rpc_request *request, uint64_t number)
{
    uint64_t table = number >> 32;

    if (request->caller == NULL || table < PROTO_USER_TABLES ||
        table - PROTO_PROJECT_TABLES < 2)
        return true;
    return table - PROTO_GROUP_TABLES < 2
               ? cred_is_in_group(&request->caller->cred, (uint32_t)number)
               : (uint32_t)number == request->caller->cred.uid;
}

struct record_page {
    struct names_task *task;
    struct names *names;
};

static bool is_of_group(uint64_t number)
{
    return (number >> 32) - PROTO_GROUP_TABLES < 2;
}

/* This asks the records, because the lists of quota.h are the reactor's. */
static bool is_group_full(struct names *names, uint32_t gid)
{
    struct names_wanted limit = {.number =
                                     (uint64_t)PROTO_GROUP_TABLES << 32 | gid};
    struct names_wanted used = {.number = limit.number + (1ull << 32)};

    return names_upkeep_get(names, &limit) == 0 &&
           names_upkeep_get(names, &used) == 0 &&
           ((limit.values[0] != 0 && used.values[0] >= limit.values[0]) ||
            (limit.values[1] != 0 && used.values[1] >= limit.values[1]));
}

static bool add_record(void *ctx, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    const struct record_page *page = ctx;
    struct names_task *task = page->task;
    struct proto_rep_record_get *rep = &task->rep.record_get;
    struct wire_out out = {task->data + rep->records.len,
                           task->data + sizeof(task->data)};
    uint64_t number;

    if (key_len != 1 + sizeof(number) || value_len != VALUES_SIZE)
        return true;
    number = names_key_number_at(key, 1);
    if (number > task->request->body.record_get.last)
        return false;
    if (!may_see(task->request, number) &&
        !(is_of_group(number) && is_group_full(page->names, (uint32_t)number)))
        return true;
    rep->is_end =
        wire_put_u64(&out, number) && wire_put_bytes(&out, value, value_len);
    rep->records.len += rep->is_end ? PROTO_RECORD_SIZE : 0;
    return rep->is_end;
}

static void run_get(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    task->rep.record_get = (struct proto_rep_record_get){1, {task->data, 0}};
    op->rc = names_upkeep_each(names, task->request->body.record_get.first,
                               add_record, &(struct record_page){task, names});
}

void op_record_get(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_get};
    const struct proto_req_record_get *req = &request->body.record_get;

    if (req->first == req->last && !may_see(request, req->first) &&
        !(is_of_group(req->first) &&
          quota_refuses_group(&target->quota, (uint32_t)req->first)))
        rpc_reply(request, -EPERM, NULL,
                  "only administrators see the quota of another user or group");
    else
        names_task_submit(target, request, &plan);
}

/* Store the records. Sets task->is_fresh if record 0 was put. */
static void run_put(struct names_op *op, struct names *names)
{
    static const uint8_t zeros[VALUES_SIZE];
    struct names_task *task = (struct names_task *)op;
    const struct proto_bytes *records = &task->request->body.record_put.records;
    struct wire_in in = {records->data, records->data + records->len};
    uint64_t number;

    op->rc = 0;
    for (; op->rc == 0 && wire_get_u64(&in, &number); in.at += VALUES_SIZE) {
        size_t len = memcmp(in.at, zeros, VALUES_SIZE) != 0 ? VALUES_SIZE : 0;

        op->rc = names_upkeep_put(names, number, in.at, len);
        task->is_fresh |= number == 0 && len > 0;
    }
    op->is_broken = op->rc != 0;
}

static void stored(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_bytes *records = &task->request->body.record_put.records;
    uint64_t number, value;

    for (size_t at = 0;
         op->rc == 0 && !task->target->is_closing && at < records->len;
         at += PROTO_RECORD_SIZE) {
        struct wire_in in = {records->data + at, records->data + records->len};

        if (!wire_get_u64(&in, &number) || !wire_get_u64(&in, &value))
            break;
        target_count_record(task->target, number, value);
        for (unsigned i = 0;
             number == PROTO_RECORD_CODED && i < PROTO_CODED_VALUES; i++) {
            task->target->counters.value[COUNTER_coded_files + i] = value;
            wire_get_u64(&in, &value);
        }
        if (number == PROTO_RECORD_DAMAGE) {
            ledger_clear_lost(task->target->ledger);
            damage_clear(task->target);
        }
    }
    if (op->rc == 0 && task->is_fresh && !task->target->is_closing)
        target_sign_upkeep(task->target, UPKEEP_BEGUN);
    names_task_finish(op);
}

void op_record_put(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_put, .done = stored, .is_write = true, .wants_sync = true};
    uint32_t len = request->body.record_put.records.len;

    if (len == 0 || len % PROTO_RECORD_SIZE != 0)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else
        names_task_submit(target, request, &plan);
}

static void run_over_quota(struct names_op *op, struct names *names)
{
    const struct names_task *task = (struct names_task *)op;
    const struct proto_bytes *users = &task->request->body.over_quota.users;

    op->rc = names_over_quota_put(names, users->data, users->len);
}

static void users_stored(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_bytes *users = &task->request->body.over_quota.users;
    struct quota *quota = &task->target->quota;

    if (op->rc == 0 && !task->target->is_closing) {
        quota->len = users->len;
        if (users->len > 0)
            memcpy(quota->users, users->data, users->len);
    }
    names_task_finish(op);
}

void op_over_quota(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_over_quota,
                                           .done = users_stored,
                                           .is_write = true,
                                           .wants_sync = true};

    if (request->body.over_quota.users.len % PROTO_OVER_SIZE != 0)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else
        names_task_submit(target, request, &plan);
}

static void run_refuse(struct names_op *op, struct names *names)
{
    const struct proto_req_quota_refuse *req =
        &((struct names_task *)op)->request->body.quota_refuse;

    op->rc = names_upkeep_put(names, PROTO_RECORD_REFUSED | req->page,
                              req->ranges.data, req->ranges.len);
}

static void ranges_stored(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_quota_refuse *req =
        &task->request->body.quota_refuse;

    if (op->rc == 0 && !task->target->is_closing)
        op->rc = quota_set_page(&task->target->quota, req->page,
                                req->ranges.data, req->ranges.len);
    names_task_finish(op);
}

void op_quota_refuse(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_refuse,
                                           .done = ranges_stored,
                                           .is_write = true,
                                           .wants_sync = true};

    if (request->body.quota_refuse.ranges.len % PROTO_RANGE_SIZE != 0)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else if (request->body.quota_refuse.page >= PROTO_REFUSED_PAGES)
        rpc_reply(request, -E2BIG, NULL,
                  "too many files of full groups and projects");
    else
        names_task_submit(target, request, &plan);
}
