/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/names/dir_leases.h"

#include "base/number.h"
#include "base/rng.h"
#include "rpc/stages.h"
#include "server/names/entry_leases.h"

#include <sys/stat.h>

static uint64_t key_of(uint64_t dir, bool is_owners)
{
    return rng_mix(dir) + is_owners;
}

uint64_t dir_leases_grant(struct srv_target *target,
                          const struct rpc_request *request,
                          const struct inode *dir)
{
    uint64_t until_ns = clock_now(target->clock) + DIR_LEASE_NS;

    entry_leases_add(target->dir_leases,
                     key_of(dir->ino, user_of(request) == dir->uid),
                     request->holder, PROTO_ENTRY_LEASE_MS);
    return until_ns;
}

/* Root needs no rights, and a mount's grants are recalled. */
static bool is_cached_by_sender(const struct rpc_request *request)
{
    switch (request->opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_lookup_open:
    case PROTO_OP_getattr:
    case PROTO_OP_getattr_open:
        return request->user != 0 && !request->is_granted;
    default:
        return false;
    }
}

void dir_leases_note(struct names_task *task)
{
    const struct rpc_request *request = task->request;
    const struct inode *dir = &task->rep.getattr.inode;
    struct srv_target *target = task->target;

    if (dir->type == INODE_DIR &&
        ino_home(dir->ino, target->cluster->target_ids) ==
            target->config.target &&
        (request->caller != NULL || is_cached_by_sender(request)))
        task->leased_ns = dir_leases_grant(target, request, dir);
}

/* The set-group-id bit gives the owner's new files their group. */
static bool concerns_owner(const struct inode *before,
                           const struct inode *after)
{
    return before->uid != after->uid ||
           ((inode_mode(before) ^ inode_mode(after)) & (S_IRWXU | S_ISGID)) ||
           (before->gid != after->gid && (after->mode & S_ISGID));
}

static bool concerns_others(const struct inode *before,
                            const struct inode *after)
{
    return before->uid != after->uid || before->gid != after->gid ||
           ((inode_mode(before) ^ inode_mode(after)) & ~(uint32_t)S_IRWXU);
}

static void await(struct names_task *task, bool is_owners)
{
    uint64_t end_ns = entry_leases_end(
        task->target->dir_leases,
        key_of(task->rep.getattr.inode.ino, is_owners), task->request->holder);

    if (end_ns > task->held_ns)
        task->held_ns = end_ns;
}

void dir_leases_await(struct names_task *task, const struct inode *before)
{
    const struct rpc_request *request = task->request;
    const struct inode *after = &task->rep.getattr.inode;
    bool sets_acl = request->opcode == PROTO_OP_acl_set;

    if (after->type != INODE_DIR)
        return;
    if (before == NULL || concerns_owner(before, after) ||
        (sets_acl && request->body.acl_set.kind == ACL_KIND_DEFAULT))
        await(task, true);
    if (before == NULL || concerns_others(before, after) || sets_acl)
        await(task, false);
}

bool dir_leases_hold(struct names_task *task)
{
    struct srv_target *target = task->target;

    if (task->held_ns == 0 || task->held_ns <= clock_now(target->clock))
        return false;
    stages_enter(task->request, CAPSTAN_STAGE_LEASE);
    task->next = target->names_held;
    target->names_held = task;
    return true;
}

int dir_leases_poll(struct srv_target *target, uint64_t now)
{
    int count = 0;

    for (struct names_task **at = &target->names_held; *at != NULL;) {
        struct names_task *task = *at;

        if (task->held_ns > now) {
            at = &task->next;
            continue;
        }
        *at = task->next;
        task->op.done(&task->op);
        count++;
    }
    return count;
}

uint64_t dir_leases_next_timer(const struct srv_target *target)
{
    uint64_t next_ns = UINT64_MAX;

    for (const struct names_task *task = target->names_held; task != NULL;
         task = task->next)
        next_ns = least(next_ns, task->held_ns);
    return next_ns;
}
