/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves fetches at the file's home: WANT, FETCH_WAIT, FETCH_CLAIM, FETCH_STEP
 * and TIER_SUMMARY.
 *
 * The happy path:
 *
 * 1. A reader's WANT queues the file (fetch_queue.h). It is answered at once,
 * and the reader asks again: a held request would close its window to this
 * target.
 *
 * 2. A mover's FETCH_WAIT is held until there is work. Its FETCH_CLAIM leases a
 *    file and raises the inode's turn, durably.
 *
 * 3. The mover marks the columns with that turn, writes and seals them, and
 *    renews its lease meanwhile. Its last step makes the file present.
 *
 * FETCH_CLAIM names no file. The home gives the oldest one for which a reader
 * waits, whatever its size, and else the oldest prefetch of at most
 * `ahead_bytes`. FETCH_STEP can put a file back into the queue.
 *
 * A mover sends FETCH_WAIT to all targets, which hold it for up to 0.9 s while
 * they have no work. During a fetch it repeats that every 2 s, and renews its
 * lease of 15 s by FETCH_STEP. It seals no column before all have synced in the
 * epoch of its writes.
 *
 * Readers send WANT_BYTES, which only sends them to the columns if a mover serves
 * pieces (relay.h). That mover claims by FETCH_JOIN. If the file has parts, or
 * readers may come for pieces during a long prefetch, it gets the turn of parts,
 * which it shares with all movers; and it pulls the file as a reader would.
 *
 * Possible failure modes are: a mover stalls, and another one claims (all that
 * the first does later is of an older turn: -ESTALE); the queue is lost in a
 * restart (a renewal puts its file back in); the file is removed or present by
 * now (whoever sees that takes it out of the queue).
 */
#include "meta/names_stamp.h"
#include "server/data/data.h"
#include "server/ec/ec.h"
#include "server/tier/fetch_queue.h"
#include "server/tier/relay.h"

#include <assert.h>
#include <stdio.h>

/* What the names thread has read, for the reactor; in the task's data. */
struct file {
    struct inode inode;
    struct origin origin;
    uint8_t bytes[ORIGIN_MAX];
    bool is_awaited; /* a claim: by a reader */
    bool may_join;   /* a claim: readers may come for pieces meanwhile */
    bool is_new;     /* a step: it has made the file present, */
    bool had_parts;  /* whose bytes the columns have counted */
};

static_assert(sizeof(struct file) <= PROTO_INLINE_MAX, "it fits a task");

static struct file *file_of(struct names_task *task)
{
    return (struct file *)(void *)task->data;
}

static bool is_at_origin(const struct inode *inode)
{
    return inode->state == INODE_ABSENT && !inode_is_coded(inode);
}

/* Read a file's inode, and its origin if its bytes are only there. */
static int get_file(struct names_task *task, struct names *names, uint64_t ino)
{
    struct file *file = file_of(task);
    int rc = names_inode_get(names, ino, &file->inode);

    if (rc != 0 || !is_at_origin(&file->inode))
        return rc;
    rc = names_origin_get(names, ino, &file->origin);
    if (rc != -ENOENT)
        return rc;
    task->text = "the file is absent and has no origin";
    return -EIO;
}

/* Lease a file to the mover that has its turn. A reader may have made the entry. */
static void lease(struct fetch_queue *queue, struct fetch *fetch,
                  const struct file *file)
{
    fetch_queue_renew(queue, fetch, file->inode.turn);
    if (fetch != NULL)
        fetch->is_joined = origin_has_parts(&file->origin, file->inode.turn);
}

/*
 * WANT
 */

static void run_want(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    op->rc = get_file(task, names, task->request->body.want.ino);
}

static int enqueue(struct names_task *task, const struct file *file)
{
    const struct proto_req_want *req = &task->request->body.want;
    struct proto_rep_want *rep = &task->rep.want;
    struct fetch_queue *queue = task->target->fetch_queue;
    struct fetch *fetch = fetch_queue_find(queue, req->ino);

    if (fetch != NULL && fetch->failure != NULL &&
        clock_now(task->target->clock) - fetch->failed_ns < req->waited_ns) {
        task->text = fetch->failure;
        return -EIO;
    }
    fetch =
        fetch_queue_add(queue, &file->inode, &file->origin, req->waits != 0);
    if (fetch == NULL)
        return -EAGAIN;
    fetch->is_whole_wanted |= task->request->opcode == PROTO_OP_want;
    rep->has_mover =
        fetch_queue_has_mover(queue, fetch) || !fetch_queue_knows_movers(queue);
    if (!rep->has_mover)
        rep->repository =
            (struct proto_bytes){(const uint8_t *)file->origin.repository,
                                 (uint32_t)strlen(file->origin.repository)};
    return 0;
}

/* Send a reader to the columns, unless it has to wait for a fetch. */
static int direct_reader(struct names_task *task, const struct file *file)
{
    struct srv_target *target = task->target;
    struct proto_rep_want_bytes *rep = &task->rep.want_bytes;
    struct fetch *fetch =
        fetch_queue_find(target->fetch_queue, file->inode.ino);
    uint64_t repository = origin_repository(file->origin.repository);

    rep->has_parts = origin_has_parts(&file->origin, file->inode.turn);
    if (fetch_queue_is_coming(target->fetch_queue, file->inode.ino) ||
        !relay_has_mover(target->relay, file->inode.uid, repository))
        return task->request->body.want.waits ? enqueue(task, file) : 0;
    rep->source = repository;
    fetch_queue_touch(target->fetch_queue, fetch);
    return 0;
}

/*
 * Queue an absent file. For a present one WANT counts as a use, though no byte
 * is read yet.
 */
static void want_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct srv_target *target = task->target;
    const struct file *file = file_of(task);

    if (op->rc == 0)
        task->rep.want.inode = file->inode;
    if (op->rc == 0 && inode_is_coded(&file->inode))
        task->rep.want.has_mover = true; /* its reader needs none */
    else if (op->rc == 0 && file->inode.state == INODE_ABSENT)
        op->rc = task->request->opcode == PROTO_OP_want
                     ? enqueue(task, file)
                     : direct_reader(task, file);
    else if (op->rc == 0 && file->inode.state == INODE_SEALED)
        uses_note(&target->data->uses, file->inode.ino, 0,
                  clock_now(target->clock));
    names_task_finish(op);
}

void op_want(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_want, .done = want_done, .is_short = true};

    names_task_submit_home(target, request, request->body.want.ino, &plan);
}

/*
 * FETCH_WAIT, FETCH_CLAIM
 */

void op_fetch_wait(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_fetch_wait *req = &request->body.fetch_wait;
    const struct mover_filter filter = {request->client, user_of(request),
                                        req->repository, req->ahead_bytes};

    fetch_queue_hold(target->fetch_queue, &filter, request,
                     req->hold_ns < PROTO_HOLD_MAX_NS ? req->hold_ns
                                                      : PROTO_HOLD_MAX_NS);
}

/*
 * Issue the turn of a claim. Fails with -ESTALE if the file is no longer
 * absent, or not this mover's user's; or if it is removed, and nobody waits for it.
 */
static void run_claim(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    struct proto_rep_fetch_claim *rep = &task->rep.fetch_claim;
    struct file *file = file_of(task);
    struct inode *inode = &file->inode;
    uint32_t issued = rep->inode.turn; /* to an earlier try */
    struct stamp stamp;

    op->rc = get_file(task, names, rep->inode.ino);
    if (op->rc == 0 &&
        (!is_at_origin(inode) || inode->uid != user_of(task->request) ||
         (inode->nlink == 0 && !file->is_awaited)))
        op->rc = -ESTALE;
    if (op->rc != 0)
        return;
    /* Only pieces are compared with those that readers have got. */
    file->may_join |= !(file->origin.flags & ORIGIN_HAS_CRC) &&
                      names_stamp_get(names, inode->ino, &stamp) != -ENOENT;
    if (task->request->opcode == PROTO_OP_fetch_join &&
        (origin_has_parts(&file->origin, inode->turn) ||
         (file->may_join && !(file->origin.flags & ORIGIN_IS_ARCHIVE)))) {
        op->rc = tier_begin_parts(names, inode, &file->origin);
    } else {
        inode->turn += issued == 0 || issued != inode->turn;
        op->rc = names_inode_put(names, inode);
    }
    rep->origin = (struct proto_bytes){
        file->bytes, origin_encode(&file->origin, file->bytes)};
}

static void claim_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct proto_rep_fetch_claim *rep = &task->rep.fetch_claim;
    struct fetch_queue *queue = task->target->fetch_queue;
    struct fetch *fetch = fetch_queue_find(queue, rep->inode.ino);

    if (op->rc == 0) {
        rep->inode = file_of(task)->inode;
        rep->is_awaited = fetch != NULL && fetch_is_awaited(queue, fetch);
        lease(queue, fetch, file_of(task));
    } else if (op->rc == -ESTALE) {
        fetch_queue_remove(queue, fetch);
        op->rc = -EAGAIN;
    } else if (op->rc == -ERR_BUSY) {
        fetch_queue_put_back(queue, fetch);
    } else {
        fetch_queue_fail(queue, fetch, err_text(op->rc));
    }
    names_task_finish(op);
}

void op_fetch_claim(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_claim,
                                           .done = claim_done,
                                           .is_write = true,
                                           .wants_sync = true,
                                           .is_repeatable = true};
    const struct proto_req_fetch_claim *req = &request->body.fetch_claim;
    const struct mover_filter filter = {request->client, user_of(request),
                                        req->repository, req->ahead_bytes};
    struct fetch *fetch =
        fetch_queue_claim(target->fetch_queue, &filter, req->id);
    struct names_task *task;

    /* Its readers have come before this mover was known; they will take pieces. */
    if (fetch != NULL && !fetch->is_whole_wanted &&
        request->opcode == PROTO_OP_fetch_join) {
        fetch_queue_remove(target->fetch_queue, fetch);
        fetch = NULL;
    }
    if (fetch == NULL) {
        rpc_reply(request, -EAGAIN, NULL, NULL);
        return;
    }
    task = names_task_take(target, request, &plan);
    task->rep.fetch_claim.inode.ino = fetch->ino;
    task->rep.fetch_claim.inode.turn = fetch->turn;
    file_of(task)->is_awaited = fetch_is_awaited(target->fetch_queue, fetch);
    file_of(task)->may_join =
        fetch->is_touched || relay_has_piece(target->relay, fetch->ino) ||
        (fetch->size > PROTO_SMALL_FILE && !file_of(task)->is_awaited);
    names_exec_submit(target->exec, &task->op);
}

/*
 * FETCH_STEP
 */

static bool is_last(const struct proto_req_fetch_step *req)
{
    return req->what == PROTO_FETCH_DONE || req->what == PROTO_FETCH_FILLED;
}

static int make_present(struct names_task *task, struct names *names)
{
    struct file *file = file_of(task);
    struct origin *origin = &file->origin;
    int rc;

    origin->crc = task->request->body.fetch_step.crc;
    origin->flags |= ORIGIN_HAS_CRC | ORIGIN_IS_UNREAD;
    if (task->request->body.fetch_step.what == PROTO_FETCH_FILLED)
        origin->flags &= ~(uint32_t)ORIGIN_IS_UNREAD;
    file->is_new = true;
    file->had_parts = origin_has_parts(origin, file->inode.turn);
    origin->fetched_ns = (int64_t)clock_wall(task->target->clock);
    origin->used_ns = origin->fetched_ns;
    file->inode.state = INODE_SEALED;
    rc = names_origin_put(names, file->inode.ino, origin);
    return rc != 0 ? rc : names_inode_put(names, &file->inode);
}

/*
 * Check a mover's step, and make the file present at the last one. A repeat of
 * that step finds it present in the same turn, and succeeds.
 */
static void run_step(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_fetch_step *req = &task->request->body.fetch_step;
    const struct inode *inode = &file_of(task)->inode;

    file_of(task)->is_new = false;
    op->rc = get_file(task, names, req->ino);
    if (op->rc != 0)
        return;
    if (inode->uid != user_of(task->request))
        op->rc = -EPERM;
    else if (inode->turn != req->turn || req->turn == 0 ||
             inode_is_coded(inode))
        op->rc = -ESTALE;
    else if (inode->state != INODE_ABSENT)
        op->rc = is_last(req) ? 0 : -ESTALE;
    else if (is_last(req))
        op->rc = make_present(task, names);
}

static void take_step(struct names_task *task, struct fetch *fetch)
{
    const struct proto_req_fetch_step *req = &task->request->body.fetch_step;
    const struct file *file = file_of(task);
    struct fetch_queue *queue = task->target->fetch_queue;
    char text[PROTO_TEXT_MAX];

    if (file->is_new)
        fetch_queue_count(queue, 1, file->had_parts ? 0 : file->inode.size);
    if (is_last(req)) {
        fetch_queue_remove(queue, fetch);
        return;
    }
    if (fetch == NULL &&
        (fetch = fetch_queue_add(queue, &file->inode, &file->origin, false)))
        fetch->is_whole_wanted = true;
    if (req->what == PROTO_FETCH_RENEW) {
        lease(queue, fetch, file);
    } else if (req->what == PROTO_FETCH_FAIL) {
        snprintf(text, sizeof(text), "%.*s", (int)req->text.len,
                 (const char *)req->text.data);
        fetch_queue_fail(queue, fetch, text);
    } else {
        fetch_queue_put_back(queue, fetch);
    }
}

/*
 * Apply the step to the queue, unless another claim has the file. One whose
 * turn is not issued yet is later than this step.
 */
static void step_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_fetch_step *req = &task->request->body.fetch_step;
    struct fetch_queue *queue = task->target->fetch_queue;
    struct fetch *fetch = fetch_queue_find(queue, req->ino);
    bool is_claimed = fetch != NULL && fetch->state == FETCH_CLAIMED;

    if (op->rc == 0 && (!is_claimed || fetch->turn == req->turn))
        take_step(task, fetch);
    else if (op->rc == -ESTALE && is_claimed && fetch->turn == req->turn &&
             fetch->uid == user_of(task->request))
        fetch_queue_remove(queue, fetch);
    names_task_finish(op);
}

void op_fetch_step(struct srv_target *target, struct rpc_request *request)
{
    bool is_done = is_last(&request->body.fetch_step);
    const struct names_plan plan = {.run = run_step,
                                    .done = step_done,
                                    .is_write = is_done,
                                    .wants_sync = is_done,
                                    .is_short = !is_done};

    names_task_submit_home(target, request, request->body.fetch_step.ino,
                           &plan);
}

void op_tier_summary(struct srv_target *target, struct rpc_request *request)
{
    union proto_rep rep;

    fetch_queue_summary(target->fetch_queue, user_of(request),
                        &rep.tier_summary);
    relay_summarize(target->relay, &rep.tier_summary);
    rpc_reply(request, 0, &rep, NULL);
}
