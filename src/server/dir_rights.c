/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a request that misses the cache waits while the home is asked, by
 * GETATTR or in this target's own names, and is then admitted anew.
 *
 * An answer that was asked for after a request has come is valid for that request
 * at any age. So a slow home or a collision in the cache repeats no question.
 *
 * Possible failure modes are: too many requests wait, or the home is silent
 * (-ERR_BUSY); the home fails (its code).
 */
#include "server/dir_rights.h"

#include "base/mem.h"
#include "base/rng.h"
#include "meta/names_acl.h"
#include "server/names/dir_leases.h"

#define ENTRIES 1024u
#define WAITERS_MAX 32u
#define WAITERS_OF_HOME_MAX                                                    \
    8u /* so that a dead home leaves room for the rest */

struct known {
    struct pass pass;
    uint64_t until_ns;
};

struct waiter {
    struct names_op op; /* first */
    struct dir_rights *cache;
    struct rpc_request *request; /* NULL: it is free */
    struct rpc_call call;
    union proto_req req;
    struct known known[NEEDS_MAX]; /* the last one is being asked for */
    unsigned count;
};

struct dir_rights {
    struct srv_target *target;
    op_fn *admit;
    struct waiter *resumed; /* whose request is being admitted anew; or NULL */
    struct waiter waiters[WAITERS_MAX];
    struct known entries[ENTRIES];
};

struct dir_rights *dir_rights_create(struct srv_target *target, op_fn *admit)
{
    struct dir_rights *cache = mem_calloc(1, sizeof(*cache));

    if (cache == NULL)
        return NULL;
    cache->target = target;
    cache->admit = admit;
    return cache;
}

static struct known *entry_of(struct dir_rights *cache, const struct pass *pass)
{
    return &cache->entries[(rng_mix(pass->ino) + pass->uid) % ENTRIES];
}

void dir_rights_put(struct dir_rights *cache, const struct pass *pass,
                    uint64_t until_ns)
{
    struct known *entry = entry_of(cache, pass);

    if (until_ns >= entry->until_ns)
        *entry = (struct known){*pass, until_ns};
}

static const struct known *find(struct dir_rights *cache,
                                const struct pass *pass)
{
    const struct known *entry = entry_of(cache, pass);
    const struct waiter *waiter = cache->resumed;

    for (unsigned i = 0; waiter != NULL && i < waiter->count; i++)
        if (waiter->known[i].pass.ino == pass->ino)
            return &waiter->known[i];
    return entry->pass.ino == pass->ino && entry->pass.uid == pass->uid &&
                   clock_now(cache->target->clock) < entry->until_ns
               ? entry
               : NULL;
}

bool dir_rights_update(struct dir_rights *cache, struct pass *pass)
{
    const struct known *known = find(cache, pass);

    if (known == NULL)
        return false;
    pass->rights = known->pass.rights | (pass->rights & PASS_READ);
    pass->gid = known->pass.gid;
    return true;
}

static void judge(struct waiter *waiter, const struct inode *dir,
                  const struct acl *access)
{
    const struct cred *user = &waiter->request->caller->cred;
    struct pass *pass = &waiter->known[waiter->count - 1].pass;

    *pass = pass_of(user, dir, 0);
    pass->rights = pass_rights(user, dir, access);
}

static void resume(struct waiter *waiter, int rc, const char *text)
{
    struct dir_rights *cache = waiter->cache;
    struct rpc_request *request = waiter->request;
    const struct known *last = &waiter->known[waiter->count - 1];

    if (cache->target->is_closing)
        return;
    waiter->request = NULL;
    if (rc == 0)
        dir_rights_put(cache, &last->pass, last->until_ns);
    if (rc != 0 && rc != -ESTALE) {
        rpc_reply(request, rc == -ETIMEDOUT ? -ERR_BUSY : rc, NULL, text);
        return;
    }
    cache->resumed = waiter;
    cache->admit(cache->target, request);
    cache->resumed = NULL;
}

static void home_answered(struct rpc_call *call, int rc,
                          const union proto_rep *rep)
{
    struct acl access;

    if (rc == 0) {
        acl_pair_decode(rep->getattr.data.data, rep->getattr.data.len,
                        ACL_KIND_ACCESS, &access);
        judge(call->ctx, &rep->getattr.inode, &access);
    }
    resume(call->ctx, rc, call->text);
}

static void run_at_home(struct names_op *op, struct names *names)
{
    struct waiter *waiter = (struct waiter *)op;
    struct inode dir;
    struct acl access;

    op->rc = names_inode_get(names, waiter->req.getattr.ino, &dir);
    if (op->rc == 0)
        op->rc = names_acl_get(names, &dir, ACL_KIND_ACCESS, &access);
    if (op->rc != 0)
        return;
    dir_leases_grant(waiter->cache->target, waiter->request, &dir);
    judge(waiter, &dir, &access);
}

static void done_at_home(struct names_op *op)
{
    resume((struct waiter *)op, op->rc, NULL);
}

static struct waiter *take_waiter(struct dir_rights *cache, uint16_t home)
{
    unsigned limit = cache->target->config.limits.requests_max / 8 + 1;
    struct waiter *waiter = NULL;
    unsigned count = 0;

    for (unsigned i = 0; i < WAITERS_MAX && i < limit; i++)
        if (cache->waiters[i].request == NULL)
            waiter = &cache->waiters[i];
        else
            count += cache->waiters[i].call.target == home;
    if (waiter == NULL || count >= WAITERS_OF_HOME_MAX)
        return NULL;
    waiter->count = 0;
    return waiter;
}

void dir_rights_ask(struct dir_rights *cache, struct rpc_request *request,
                    const struct pass *pass)
{
    struct srv_target *target = cache->target;
    uint16_t home = ino_home(pass->ino, target->cluster->target_ids);
    uint64_t now = clock_now(target->clock);
    struct waiter *waiter =
        cache->resumed != NULL ? cache->resumed : take_waiter(cache, home);

    if (waiter == NULL) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    waiter->cache = cache;
    waiter->request = request;
    waiter->known[waiter->count++] = (struct known){*pass, now + DIR_LEASE_NS};
    waiter->req = (union proto_req){.getattr.ino = pass->ino};
    waiter->op = (struct names_op){
        .run = run_at_home, .done = done_at_home, .is_short = true};
    waiter->call = (struct rpc_call){.target = home,
                                     .opcode = PROTO_OP_getattr,
                                     .user = pass->uid,
                                     .req = &waiter->req,
                                     .deadline_ns = now + CALL_TIMEOUT_NS,
                                     .done = home_answered,
                                     .ctx = waiter};
    if (home == target->config.target)
        names_exec_submit(target->exec, &waiter->op);
    else
        rpc_call_start(target->rpc, &waiter->call);
}
