/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * TIER_GET, TIER_SET and TIER_LIST: state and origin of files, at their home.
 *
 * The owner's client leads a seal and a release. Each begins with a TIER_SET
 * that is durable before it is answered; only then are the columns told. So no
 * column is ever ahead of the record.
 *
 * Possible failure modes are: another user's file (-EPERM); a file in another
 * state (-EINVAL) or one that must stay (-EBUSY), each with a text.
 */
#include "proto/wire.h"
#include "meta/names_stamp.h"
#include "server/ec/ec.h"
#include "server/names/acls.h"
#include "server/tier/fetch_queue.h"
#include "server/tier/relay.h"
#include "server/tier/soft.h"

#include <assert.h>
#include <string.h>

#define LIST_LOOKS_MAX 4096u /* origins, for one page */

static_assert(ORIGIN_MAX <= PROTO_INLINE_MAX, "an origin fits a task");

static int refuse(struct names_task *task, int rc, const char *text)
{
    task->text = text;
    return rc;
}

static int get_own(struct names_task *task, struct names *names, uint64_t ino,
                   struct inode *inode_out)
{
    uint32_t user = user_of(task->request);
    int rc = names_inode_get(names, ino, inode_out);

    if (rc == 0 && user != 0 && user != inode_out->uid)
        return refuse(task, -EPERM, "only the file's owner may do that");
    return rc;
}

static int get_readable(struct names *names,
                        const struct proto_req_tier_get *req,
                        struct inode *inode_out)
{
    struct cred cred;
    int rc = proto_cred_decode(&req->cred, &cred);

    if (rc == 0)
        rc = names_inode_get(names, req->ino, inode_out);
    return rc != 0 ? rc : acls_may(names, &cred, inode_out, CRED_READ);
}

static void run_get(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_tier_get *req = &task->request->body.tier_get;
    struct proto_rep_tier_get *rep = &task->rep.tier_get;
    struct origin origin;

    op->rc = req->as_owner ? get_own(task, names, req->ino, &rep->inode)
                           : get_readable(names, req, &rep->inode);
    if (op->rc != 0 || !inode_is_sealed(&rep->inode))
        return;
    op->rc = names_origin_get(names, req->ino, &origin);
    if (op->rc == 0)
        rep->origin = (struct proto_bytes){task->data,
                                           origin_encode(&origin, task->data)};
    else if (op->rc == -ENOENT)
        op->rc = 0;
}

static void get_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct fetch *fetch = fetch_queue_find(
        task->target->fetch_queue, task->request->body.tier_get.ino);

    task->rep.tier_get.is_queued =
        fetch != NULL && fetch->state != FETCH_FAILED;
    names_task_finish(op);
}

void op_tier_get(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_get, .done = get_done, .is_short = true};

    names_task_submit_home(target, request, request->body.tier_get.ino, &plan);
}

/*
 * TIER_SET. Each step may be repeated, so no answer is kept in the names.
 */

static int seal(struct names *names, const struct proto_req_tier_set *req,
                struct inode *inode)
{
    bool is_end = req->what == PROTO_TIER_END_SEAL;
    int rc;

    if (req->what == PROTO_TIER_BEGIN_SEAL && inode_is_soft(inode) &&
        (rc = soft_make_final(names, inode)) != 0)
        return rc;
    if (inode_is_sealed(inode))
        return 0;
    if (inode->parent & INODE_THAWING)
        return -ESTALE;
    if (is_end && (inode->state != INODE_SEALING || req->turn != inode->turn))
        return inode->parent != 0 ? -ESTALE : -EINVAL;
    if (inode->state == INODE_WRITABLE)
        soft_begin_seal(inode, req->what == PROTO_TIER_BEGIN_SOFT_SEAL);
    if (is_end) {
        bool may_hide = inode_token(inode, req->time_ns, 0) != 0;

        inode_take_time(inode, req->time_ns);
        if (may_hide)
            inode->object_ns = INODE_TIME_HIDDEN;
        inode->size = req->size;
    }
    inode->layout.used = 0; /* every column is told of the seal */
    inode->state = is_end ? INODE_SEALED : INODE_SEALING;
    return names_inode_put(names, inode);
}

/* Replace a sealed file's origin, but keep its pin and its record of use. */
static int set_origin(struct names_task *task, struct names *names,
                      const struct inode *inode)
{
    const struct proto_bytes *bytes = &task->request->body.tier_set.origin;
    const uint32_t kept = ORIGIN_IS_PINNED | ORIGIN_IS_UNREAD;
    struct origin old = {.used_ns = (int64_t)clock_wall(task->target->clock)};
    struct origin origin;
    int rc = origin_decode(bytes->data, bytes->len, &origin);

    if (rc == 0 && !inode_is_present(inode) && !inode_is_soft(inode))
        rc = refuse(task, -EINVAL, "the file is not sealed, or is absent");
    if (rc == 0)
        rc = names_origin_get(names, inode->ino, &old);
    if (rc != 0 && rc != -ENOENT)
        return rc;
    if (inode_is_soft(inode) &&
        !soft_takes_origin(inode, task->request->body.tier_set.turn,
                           rc == 0 ? &old : NULL, &origin))
        return refuse(task, -ESTALE, "the file has changed");
    origin.flags = (origin.flags & ~kept) | (old.flags & kept);
    origin.fetched_ns = old.fetched_ns;
    origin.used_ns = old.used_ns;
    return names_origin_put(names, inode->ino, &origin);
}

/*
 * Mark a file absent, in a new turn. An absent file gets a new turn too: a
 * failed fetch may have left bytes. A coded one loses its slices.
 */
static int release(struct names_task *task, struct names *names,
                   struct inode *inode, const struct origin *origin)
{
    bool is_forced =
        task->request->body.tier_set.what == PROTO_TIER_FORCE_RELEASE;
    int rc;

    if (inode_is_present(inode) && (origin->flags & ORIGIN_IS_PINNED))
        return refuse(task, -EBUSY, "the file is pinned");
    if (inode->state == INODE_SEALED && (origin->flags & ORIGIN_IS_UNREAD) &&
        !is_forced)
        return refuse(task, -EBUSY, "the file was fetched and not read yet");
    if (inode->size == 0 || (inode->state == INODE_ABSENT && inode->turn == 0))
        return 0;
    inode->state = INODE_ABSENT;
    inode->layout.replicas = 1;
    inode->turn++;
    rc = names_ec_drop(names, inode->ino);
    if (rc == 0 && (origin->flags & ORIGIN_IS_ARCHIVE)) /* it is summed anew */
        rc = names_stamp_drop(names, inode->ino);
    if (rc == 0)
        rc = names_inode_put(names, inode);
    if (names_has_dropped(names))
        task->op.done = ec_task_finish;
    return rc;
}

static int use_origin(struct names_task *task, struct names *names,
                      struct inode *inode)
{
    const struct proto_req_tier_set *req = &task->request->body.tier_set;
    struct origin origin;
    int rc = names_origin_get(names, inode->ino, &origin);

    if (rc == -ENOENT)
        return refuse(task, -EINVAL, "the file is in no repository");
    if (rc != 0)
        return rc;
    if (req->what >= PROTO_TIER_RELEASE)
        return release(task, names, inode, &origin);
    if (req->what == PROTO_TIER_PIN) {
        origin.flags |= ORIGIN_IS_PINNED;
    } else if (req->what == PROTO_TIER_UNPIN) {
        origin.flags &= ~(uint32_t)ORIGIN_IS_PINNED;
    } else if (req->turn == inode->turn) {
        origin.flags &= ~(uint32_t)ORIGIN_IS_UNREAD;
        origin.used_ns = (int64_t)req->time_ns;
    }
    return names_origin_put(names, inode->ino, &origin);
}

static void run_set(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_tier_set *req = &task->request->body.tier_set;
    struct inode *inode = &task->rep.tier_set.inode;

    task->text = NULL;
    op->rc = get_own(task, names, req->ino, inode);
    if (op->rc != 0)
        return;
    if (inode->type != INODE_FILE || req->what > PROTO_TIER_END_THAW)
        op->rc = refuse(task, -EINVAL, "not a regular file");
    else if (req->what <= PROTO_TIER_END_SEAL ||
             req->what == PROTO_TIER_BEGIN_SOFT_SEAL)
        op->rc = seal(names, req, inode);
    else if (req->what >= PROTO_TIER_THAW)
        op->rc = soft_thaw(names, req, inode, clock_wall(task->target->clock));
    else if (req->what == PROTO_TIER_ORIGIN)
        op->rc = set_origin(task, names, inode);
    else
        op->rc = use_origin(task, names, inode);
}

void op_tier_set(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_tier_set *req = &request->body.tier_set;
    const struct fetch *fetch = fetch_queue_find(target->fetch_queue, req->ino);
    const struct names_plan plan = {.run = run_set,
                                    .is_write = true,
                                    .wants_sync = req->what != PROTO_TIER_READ};

    if (req->what == PROTO_TIER_PROMISE) {
        fetch_queue_promise_room(target->fetch_queue);
        rpc_reply(request, 0,
                  &(union proto_rep){.tier_set.inode.type = INODE_FILE}, NULL);
    } else if ((req->what == PROTO_TIER_RELEASE ||
                req->what == PROTO_TIER_FORCE_RELEASE) &&
               fetch != NULL && fetch->state == FETCH_CLAIMED) {
        rpc_reply(request, -EBUSY, NULL, "the file is being fetched");
    } else {
        names_task_submit_home(target, request, req->ino, &plan);
    }
}

/*
 * STAMP. Size and mtime do not tell every change of a source, and a reader's pieces
 * come from several movers. So the home keeps the state in which they have read it.
 */

/* Without a stamp, a fetch vouches for all states up to its end. */
static int get_stamp(struct names *names, uint64_t ino,
                     const struct origin *origin, struct stamp *stamp_out)
{
    int rc = names_stamp_get(names, ino, stamp_out);

    if (rc != -ENOENT || origin->fetched_ns <= 0)
        return rc;
    *stamp_out = (struct stamp){.ctime_ns = origin->fetched_ns};
    return 0;
}

/* chmod(2), chown(2) and link(2) change the ctime too. Inode numbers alone prove
 * no change: some FUSE file systems have other ones on each host. */
static bool fits(const struct stamp *known, const struct stamp *seen,
                 bool is_doubted)
{
    if (known->ino == 0)
        return !is_doubted && seen->ctime_ns <= known->ctime_ns;
    return seen->ctime_ns == known->ctime_ns ||
           (seen->ino == known->ino && seen->attributes != known->attributes);
}

/* Give an origin a version that no source has, so that an import replaces the file. */
static int outdate(struct names *names, uint64_t ino, struct origin *origin)
{
    size_t len = strlen(origin->version);

    if (strchr(origin->version, '!') != NULL || len + 1 == ORIGIN_VERSION_MAX)
        return 0;
    memcpy(origin->version + len, "!", 2);
    return names_origin_put(names, ino, origin);
}

static void run_stamp(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_stamp *req = &task->request->body.stamp;
    const struct stamp seen = {(int64_t)req->ctime_ns, req->source_ino,
                               req->attributes};
    struct stamp known = {};
    struct origin origin;
    struct inode inode;

    op->rc = get_own(task, names, req->ino, &inode);
    if (op->rc == 0)
        op->rc = names_origin_get(names, req->ino, &origin);
    if (op->rc != 0)
        return;
    op->rc = get_stamp(names, req->ino, &origin, &known);
    if (op->rc != 0 && op->rc != -ENOENT)
        return;
    task->rep.stamp.fits =
        req->is_proven ||
        (op->rc == 0 ? fits(&known, &seen, req->is_doubted) : !req->is_doubted);
    op->rc = 0;
    if (!task->rep.stamp.fits &&
        !(origin.flags & (ORIGIN_HAS_CRC | ORIGIN_IS_ARCHIVE)))
        op->rc = outdate(names, req->ino, &origin);
    else if (task->rep.stamp.fits && (req->is_proven || known.ino == 0 ||
                                      seen.ctime_ns > known.ctime_ns))
        op->rc = names_stamp_put(names, req->ino, &seen);
}

void op_stamp(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_stamp, .is_write = true};

    names_task_submit_home(target, request, request->body.stamp.ino, &plan);
}

/*
 * PARTS_BEGIN
 */

/* The turn takes the place of the fetch's time, so the stamp keeps that. */
int tier_begin_parts(struct names *names, struct inode *inode,
                     struct origin *origin)
{
    struct stamp stamp;
    int rc;

    if (origin_has_parts(origin, inode->turn))
        return 0;
    rc = get_stamp(names, inode->ino, origin, &stamp);
    if (rc == 0)
        rc = names_stamp_put(names, inode->ino, &stamp);
    if (rc != 0 && rc != -ENOENT)
        return rc;
    inode->state = INODE_ABSENT;
    origin->fetched_ns = -(int64_t)++inode->turn;
    rc = names_origin_put(names, inode->ino, origin);
    return rc != 0 ? rc : names_inode_put(names, inode);
}

static void run_parts_begin(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_parts_begin *req = &task->request->body.parts_begin;
    struct inode *inode = &task->rep.parts_begin.inode;
    struct origin origin = {};

    op->rc = get_own(task, names, req->ino, inode);
    if (op->rc == 0 && (!inode_is_sealed(inode) || inode_is_coded(inode) ||
                        (inode->state == INODE_SEALED && !req->releases)))
        op->rc = -ESTALE;
    if (op->rc == 0)
        op->rc = names_origin_get(names, req->ino, &origin);
    if (op->rc == 0 && req->releases && (origin.flags & ORIGIN_IS_PINNED))
        op->rc = refuse(task, -EBUSY, "the file is pinned");
    /* Bytes stay that no fetch has brought, and the source must go on fitting them. */
    if (op->rc == 0 && inode->state == INODE_SEALED && origin.fetched_ns <= 0)
        origin.fetched_ns = (int64_t)clock_wall(task->target->clock);
    if (op->rc == 0)
        op->rc = tier_begin_parts(names, inode, &origin);
}

/* A fetch in a turn of its own is left to finish. */
void op_parts_begin(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_parts_begin, .is_write = true, .wants_sync = true};
    const struct proto_req_parts_begin *req = &request->body.parts_begin;
    const struct fetch *fetch = fetch_queue_find(target->fetch_queue, req->ino);

    if (fetch != NULL && fetch->state == FETCH_CLAIMED &&
        (req->releases || (fetch->turn != 0 && !fetch->is_joined)))
        rpc_reply(request, -EBUSY, NULL, "the file is being fetched");
    else
        names_task_submit_home(target, request, req->ino, &plan);
}

/*
 * TIER_LIST
 */

struct page {
    struct names_task *task;
    struct names *names;
    struct wire_out out;
    unsigned nlooks;
};

static bool add_entry(void *ctx, uint64_t ino, const struct origin *origin)
{
    struct page *page = ctx;
    const struct rpc_request *request = page->task->request;
    uint64_t repository = request->body.tier_list.repository;
    struct wire_out *out = &page->out;
    struct inode inode;

    if ((repository == 0 ||
         repository == origin_repository(origin->repository)) &&
        names_inode_get(page->names, ino, &inode) == 0 &&
        (inode.nlink > 0 || inode_is_soft(&inode)) &&
        inode.uid == user_of(request)) {
        wire_put_u64(out, ino);
        wire_put_u64(out, inode.size);
        wire_put_u64(out,
                     origin->fetched_ns > 0 ? (uint64_t)origin->fetched_ns : 0);
        wire_put_u64(out, (uint64_t)origin->used_ns);
        wire_put_u8(out, (uint8_t)origin->flags);
        wire_put_u8(out, inode_is_present(&inode)
                             ? 0
                             : 1 + origin_has_parts(origin, inode.turn));
    }
    if (++page->nlooks < LIST_LOOKS_MAX &&
        (size_t)(out->end - out->at) >= PROTO_TIER_ENTRY_SIZE)
        return true;
    page->task->rep.tier_list.after = ino;
    return false;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    struct page page = {
        task, names, {task->data, task->data + sizeof(task->data)}, 0};

    op->rc = names_origins(names, task->request->body.tier_list.after,
                           add_entry, &page);
    task->rep.tier_list.entries =
        (struct proto_bytes){task->data, (uint32_t)(page.out.at - task->data)};
}

void op_tier_list(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_list};

    names_task_submit(target, request, &plan);
}
