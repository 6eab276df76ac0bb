/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A parked change is tried again when its key is settled, and may then be parked for
 * another. Parked changes take a quarter of the target's requests at most, so that
 * confirmations find room.
 */
#include "server/mounts/op_grants.h"

#include "base/mem.h"
#include "meta/names_upkeep.h"
#include "proto/status.h"
#include "proto/wire.h"
#include "rpc/stages.h"
#include "server/mounts/grants.h"
#include "server/names/entry_leases.h"
#include "server/names/task.h"

#include <assert.h>

static_assert(NAMES_GROUP == GRANT_GROUP,
              "mounts create under grants of their own");
static_assert(PROTO_REVOKED_MAX * sizeof(uint64_t) <= PROTO_INLINE_MAX,
              "the keys fit a task");

struct parked_change {
    uint64_t subject;
    struct names_op *op; /* of names; or else: */
    struct rpc_request *request;
};

struct op_grants {
    uint8_t reply[PROTO_WRAPPED_MAX];
    union proto_rep wrapped;
    op_fn *handle;
    struct names_op marking;
    bool may_be_marked; /* the names, as ungranted */
    bool is_mark_due;   /* once former leases are over, unless a mount comes */
    unsigned nparked, parked_max;
    struct parked_change parked[];
};

static void note_blocker(struct srv_target *target,
                         const struct parked_change *change)
{
    struct rpc_request *request =
        change->op != NULL ? change->op->request : change->request;

    stages_enter(request, CAPSTAN_STAGE_LEASE);
    if (request != NULL)
        request->progress.blocker =
            grants_awaited(target->grants, change->subject);
}

static bool park(struct srv_target *target, const struct parked_change *change)
{
    struct op_grants *state = target->op_grants;

    if (state->nparked == state->parked_max)
        return false;
    note_blocker(target, change);
    state->parked[state->nparked++] = *change;
    srv_count(target, COUNTER_changes_parked, 1);
    target->has_new_parked = true;
    return true;
}

/* A parked FREEZE could be overtaken by its THAW. */
static bool park_op(void *target, struct names_op *op)
{
    if (op->request != NULL && op->request->opcode == PROTO_OP_freeze)
        return false;
    return park(target, &(struct parked_change){op->recalled, op, NULL});
}

static bool may_change(void *ctx, uint64_t subject, const struct names_op *op)
{
    return grants_may_change(((struct srv_target *)ctx)->grants, subject,
                             op->request);
}

static bool is_active(void *ctx)
{
    return grants_guard_changes(((struct srv_target *)ctx)->grants);
}

int op_grants_init(struct srv_target *target, bool is_ungranted, op_fn *handle)
{
    const struct grants_config config = {
        .clock = target->clock,
        .seed = target->config.boot ^ target->config.client,
        .grants_max = target->config.limits.grants_max,
        .has_served = !target->exec->standing.is_new,
        .has_former = !is_ungranted};
    unsigned most = target->config.limits.requests_max / 4;

    target->grants = grants_create(&config);
    target->op_grants = mem_calloc(1, sizeof(*target->op_grants) +
                                          most * sizeof(struct parked_change));
    if (target->grants == NULL || target->op_grants == NULL)
        return -ENOMEM;
    target->op_grants->handle = handle;
    target->op_grants->may_be_marked = is_ungranted;
    target->op_grants->is_mark_due = config.has_former;
    target->op_grants->parked_max = most;
    target->exec->guard =
        (struct names_guard){is_active, may_change, park_op, target};
    return 0;
}

void op_grants_fini(struct srv_target *target)
{
    grants_destroy(&target->grants);
    free(target->op_grants);
}

/*
 * Reads.
 */

/* That a name or an attribute is missing can be cached too. */
static void wrap_reply(void *ctx, struct rpc_request *request, int *rc_inout,
                       const union proto_rep **rep_inout)
{
    struct op_grants *state = ((struct srv_target *)ctx)->op_grants;
    struct proto_rep_grant_read *wrapped = &state->wrapped.grant_read;
    unsigned opcode = request->opcode;
    size_t len = 0;

    request->opcode = PROTO_OP_grant_read;
    *wrapped = request->grant;
    wrapped->status = proto_status_of(*rc_inout);
    if (*rc_inout == 0)
        *rc_inout = proto_rep_encode(opcode, *rep_inout, state->reply,
                                     sizeof(state->reply), &len);
    else if (*rc_inout == -ENOENT || *rc_inout == -ENODATA)
        *rc_inout = 0;
    wrapped->reply = (struct proto_bytes){state->reply, (uint32_t)len};
    *rep_inout = &state->wrapped;
}

int op_grants_unwrap(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_grant_read read = request->body.grant_read;

    if (!grant_read_unwrap(&read, &request->body))
        return -EINVAL;
    request->opcode = read.opcode;
    request->replying = wrap_reply;
    request->is_granted = true;
    request->grant = (struct proto_rep_grant_read){0};
    grants_begin_read(target->grants, request, &read);
    return 0;
}

/* The leases that the mount has given to its kernel count before any change goes on. */
static void run_confirm(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_bytes *entries =
        &task->request->body.grant_confirm.entries;
    struct wire_in in = {entries->data, entries->data + entries->len};
    uint64_t key;
    uint16_t ms;

    while (wire_get_u64(&in, &key) && wire_get_u16(&in, &ms))
        entry_leases_add(task->target->entry_leases, key, task->request->holder,
                         ms);
    op->rc = grants_confirm(task->target->grants, task->request,
                            (uint64_t *)task->data, &task->rep.grant_confirm);
}

static void run_first_confirm(struct names_op *op, struct names *names)
{
    op->rc = names_ungranted_put(names, false);
    if (op->rc == 0)
        run_confirm(op, names);
}

static void first_confirmed(struct names_op *op)
{
    struct srv_target *target = ((struct names_task *)op)->target;

    if (op->rc == 0 && !target->is_closing)
        target->op_grants->may_be_marked = false;
    names_task_finish(op);
}

/* No mount learns a token before the mark is durably gone. */
void op_grant_confirm(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_confirm,
                                           .is_short = true};
    static const struct names_plan first = {.run = run_first_confirm,
                                            .done = first_confirmed,
                                            .is_write = true,
                                            .wants_sync = true};

    target->op_grants->is_mark_due = false;
    names_task_submit(target, request,
                      target->op_grants->may_be_marked ? &first : &plan);
}

static void run_mark(struct names_op *op, struct names *names)
{
    op->rc = names_ungranted_put(names, true);
}

/* A mark that is lost only makes the next start wait. */
static void marked(struct names_op *op)
{
}

static int mark_if_due(struct srv_target *target)
{
    struct op_grants *state = target->op_grants;

    if (!state->is_mark_due || grants_are_active(target->grants))
        return 0;
    state->is_mark_due = false;
    state->may_be_marked = true;
    state->marking =
        (struct names_op){.run = run_mark, .done = marked, .is_write = true};
    names_exec_submit(target->exec, &state->marking);
    return 1;
}

/*
 * Changes.
 */

/* All of these begin with the inode's number. */
static bool changes_object(const struct rpc_request *request)
{
    return request->opcode == PROTO_OP_write ||
           request->opcode == PROTO_OP_obj_truncate ||
           request->opcode == PROTO_OP_obj_allocate ||
           (request->opcode == PROTO_OP_obj_state &&
            request->body.obj_state.mark != PROTO_MARK_NOTHING) ||
           (request->opcode == PROTO_OP_obj_parts &&
            request->body.obj_parts.what != PROTO_PARTS_COUNT);
}

static void end_write(void *ctx, struct rpc_request *request, int *rc_inout,
                      const union proto_rep **rep_inout)
{
    grants_end_write(((struct srv_target *)ctx)->grants,
                     request->body.write.ino);
}

bool op_grants_admit(struct srv_target *target, struct rpc_request *request)
{
    uint64_t ino = request->body.write.ino;

    if (!changes_object(request))
        return true;
    if (grants_begin_write(target->grants, ino, request)) {
        request->replying = end_write;
        return true;
    }
    if (!park(target, &(struct parked_change){ino, NULL, request}))
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
    return false;
}

static int resume(struct srv_target *target)
{
    struct op_grants *state = target->op_grants;
    unsigned count = state->nparked;
    int nresumed = 0;

    state->nparked =
        0; /* one that is parked again takes its own place or an earlier one */
    for (unsigned i = 0; i < count; i++) {
        struct parked_change change = state->parked[i];

        if (!grants_are_settled(target->grants, change.subject)) {
            note_blocker(target, &change);
            state->parked[state->nparked++] = change;
            continue;
        }
        nresumed++;
        if (change.op != NULL && rpc_has_expired(change.op->request)) {
            change.op->rc = -ERR_BUSY;
            change.op->done(change.op);
        } else if (change.op != NULL) {
            stages_enter(change.op->request, CAPSTAN_STAGE_NAMES);
            names_exec_submit(target->exec, change.op);
        } else {
            state->handle(target, change.request);
        }
    }
    return nresumed;
}

/* A change from the names thread may be parked after its recall was answered. */
int op_grants_poll(struct srv_target *target, uint64_t now)
{
    int nsent;

    if (now < grants_next_timer(target->grants) && !target->has_new_parked)
        return 0;
    target->has_new_parked = false;
    nsent = grants_send_recalls(target->grants, target->rpc);
    srv_count(target, COUNTER_recalls, (uint64_t)nsent);
    target->counters.value[COUNTER_leases_awaited] =
        grants_leases_awaited(target->grants);
    return nsent + resume(target) + mark_if_due(target);
}
