/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Serves FILE_LOCKS and KEEP_OPEN, and maintains the mark of leases.
 *
 * The happy path: the first lock request makes the mark durable, and is told to
 * retry. From then on a set of locks is granted unless it conflicts with
 * another mount's. No request waits here: mounts ask again.
 *
 * Possible failure modes are: a holder whose lease has ended, or that comes
 * after the time to reclaim (-ESTALE: another may have held the lock); a mark
 * that cannot be written (it is tried again with the next request).
 */
#include "server/mounts/mounts.h"

#include "meta/names_upkeep.h"
#include "proto/file_locks.h"
#include "rpc/stages.h"
#include "server/names/reaper.h"
#include "server/server.h"

void mounts_init(struct srv_target *target, bool has_mark)
{
    uint64_t until_ns =
        has_mark ? clock_now(target->clock) + PROTO_MOUNT_LEASE_NS : 0;

    target->mounts = (struct mounts){.target = target,
                                     .mark = has_mark ? MARK_SET : MARK_CLEAR,
                                     .reclaim_ns = until_ns,
                                     .leased_ns = until_ns,
                                     .present_ns = until_ns};
}

void mounts_fini(struct mounts *mounts)
{
    file_locks_fini(&mounts->locks);
}

void mounts_see(struct mounts *mounts)
{
    mounts->present_ns =
        clock_now(mounts->target->clock) + PROTO_MOUNT_LEASE_NS;
}

bool mounts_are_present(const struct mounts *mounts)
{
    return mounts->present_ns != 0 &&
           clock_now(mounts->target->clock) < mounts->present_ns;
}

/*
 * The mark.
 */

static void run_mark(struct names_op *op, struct names *names)
{
    op->rc =
        names_leases_put(names, ((struct mounts *)op)->mark == MARK_SETTING);
}

/*
 * Complete a change of the mark. After a failure its state is unknown, so it
 * counts as clear, and the next lease writes it again.
 */
static void marked(struct names_op *op)
{
    struct mounts *mounts = (struct mounts *)op;

    mounts->mark =
        op->rc == 0 && mounts->mark == MARK_SETTING ? MARK_SET : MARK_CLEAR;
}

static void change_mark(struct mounts *mounts, enum lease_mark mark)
{
    mounts->mark = mark;
    mounts->op = (struct names_op){
        .run = run_mark, .done = marked, .is_write = true, .wants_sync = true};
    names_exec_submit(mounts->target->exec, &mounts->op);
}

/*
 * Note when a new lease ends, and set the mark. @return true once the mark is
 * durable.
 */
static bool begin_lease(struct mounts *mounts, uint64_t now)
{
    mounts->leased_ns = now + PROTO_MOUNT_LEASE_NS;
    if (mounts->mark == MARK_CLEAR)
        change_mark(mounts, MARK_SETTING);
    return mounts->mark == MARK_SET;
}

uint64_t mounts_next_timer(const struct mounts *mounts)
{
    return mounts->mark == MARK_SET ? mounts->leased_ns : UINT64_MAX;
}

int mounts_poll(struct mounts *mounts, uint64_t now)
{
    if (now < mounts_next_timer(mounts))
        return 0;
    file_locks_expire(&mounts->locks, now);
    change_mark(mounts, MARK_CLEARING);
    return 1;
}

/*
 * Messages.
 */

void op_keep_open(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_bytes *inos = &request->body.keep_open.inos;
    struct wire_in in = {inos->data, inos->data + inos->len};
    union proto_rep rep = {};
    uint64_t ino;

    begin_lease(&target->mounts, clock_now(target->clock));
    while (wire_get_u64(&in, &ino))
        reaper_keep(target->reaper, ino, request->client);
    rpc_reply(request, in.at == in.end ? 0 : -EINVAL, &rep, NULL);
}

/*
 * Check a FILE_LOCKS request for conflicts and, unless it is a test, store its
 * set if granted. A set that is held already cannot conflict, so of
 * PROTO_LOCKS_KEEP only a reclaim is compared.
 * @return enum proto_locks_outcome, or a negative code.
 */
static int find_conflict(struct mounts *mounts,
                         const struct rpc_request *request,
                         const struct file_lock *locks, size_t count,
                         const struct file_lock **conflict_out)
{
    struct lock_set_key key = {request->body.file_locks.ino, request->client};
    uint64_t now = clock_now(mounts->target->clock);
    uint8_t how = request->body.file_locks.how;
    struct lock_owner owner = lock_owner_of(request);
    bool is_holder;

    file_locks_expire(&mounts->locks, now);
    is_holder = file_locks_has(&mounts->locks, &key);
    if (how != PROTO_LOCKS_KEEP && now < mounts->reclaim_ns)
        return PROTO_LOCKS_LATER;
    if (how != PROTO_LOCKS_KEEP || !is_holder)
        *conflict_out = file_locks_find(&mounts->locks, &key, locks, count);
    if (how == PROTO_LOCKS_KEEP && !is_holder && count > 0 &&
        (now >= mounts->reclaim_ns || *conflict_out != NULL))
        return -ESTALE;
    if (*conflict_out != NULL)
        return PROTO_LOCKS_CONFLICT;
    if (how == PROTO_LOCKS_TEST)
        return PROTO_LOCKS_GRANTED;
    if (count > 0 && !begin_lease(mounts, now))
        return PROTO_LOCKS_LATER;
    owner.since_ns = now;
    return file_locks_put(&mounts->locks, &key, locks, count, &owner);
}

static int decode(const struct proto_req_file_locks *req,
                  struct file_lock *locks, size_t *count_out)
{
    struct wire_in in = {req->locks.data, req->locks.data + req->locks.len};

    for (*count_out = 0; in.at < in.end; ++*count_out)
        if (!file_lock_get(&in, &locks[*count_out]))
            return -EINVAL;
    return req->how <= PROTO_LOCKS_TEST ? 0 : -EINVAL;
}

void op_file_locks(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_file_locks *req = &request->body.file_locks;
    const struct file_lock *conflict = NULL;
    struct file_lock locks[PROTO_LOCKS_MAX];
    uint8_t bytes[PROTO_LOCK_SIZE];
    struct wire_out out = {bytes, bytes + sizeof(bytes)};
    union proto_rep rep;
    size_t count;
    int rc = decode(req, locks, &count);

    if (rc == 0)
        rc = is_home(target, req->ino) ? find_conflict(&target->mounts, request,
                                                       locks, count, &conflict)
                                       : -ESTALE;
    if (rc == PROTO_LOCKS_CONFLICT)
        file_lock_put(&out, conflict);
    rep.file_locks = (struct proto_rep_file_locks){
        (uint8_t)rc, {bytes, (uint32_t)(out.at - bytes)}};
    rpc_reply(request, rc < 0 ? rc : 0, &rep,
              rc == -ENOSPC ? "the target holds its limit of 1,048,576 locks"
                            : NULL);
}
