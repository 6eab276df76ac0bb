/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The listener is the session of a mount that takes its recalls.
 *
 * The happy path: RECALL comes. GRANT_CONFIRM fetches the revoked keys, their answers
 * are dropped, and a second GRANT_CONFIRM says so. That one also names the leases on
 * entries which the kernel has got from the cache, for those outlive the grant.
 *
 * Possible failure modes are: a message is lost, or the mount is stopped. The change
 * then waits for the end of the lease, and the next one is given only after a
 * GRANT_CONFIRM. A target that has forgotten the mount gives it a new token, which
 * revokes all.
 */
#include "client/grants/cache.h"

#include "base/mem.h"
#include "proto/wire.h"

#include <assert.h>
#include <sys/eventfd.h>

#define LISTEN_NS                                                              \
    (NS_PER_SEC / 4) /* leases end a little later at the targets */
#define POLL_US 2000u
#define CONFIRM_POLL_US 100u
#define END_NS (NS_PER_SEC / 10)

void listener_wake(const struct capstan_grants *grants)
{
    if (grants->event_fd >= 0)
        eventfd_write(grants->event_fd, 1);
}

void listener_tell(const struct capstan_grants *grants, uint64_t subject,
                   uint64_t count)
{
    if (grants->ended != NULL && !grant_is_names(subject))
        grants->ended(grants->ended_ctx, subject, count);
}

void capstan_grants_on_end(struct capstan_grants *grants,
                           void (*ended)(void *ctx, uint64_t first,
                                         uint64_t count),
                           void *ctx)
{
    pthread_mutex_lock(&grants->lock);
    grants->ended = ended;
    grants->ended_ctx = ctx;
    pthread_mutex_unlock(&grants->lock);
}

void listener_call(struct capstan_grants *grants, struct grant_target *target)
{
    target->wants_confirm = true;
    if (!grants->has_work && !target->is_confirming) {
        grants->has_work = true;
        listener_wake(grants);
    }
}

unsigned listener_lend(struct grant_target *target, uint64_t key, unsigned ms,
                       uint64_t now)
{
    uint64_t left_ms = (target->lease_ns - now) / NS_PER_MS;
    struct lent_entry *lent;

    if (target->lent == NULL &&
        (target->lent = mem_calloc(PROTO_LENT_MAX, sizeof(*target->lent))) ==
            NULL)
        return 0;
    lent = &target->lent[key % PROTO_LENT_MAX];
    if (lent->key != key && now < lent->until_ns)
        return 0;
    if (ms > left_ms)
        ms = (unsigned)left_ms;
    lent->key = key;
    if (lent->until_ns < now + ms * NS_PER_MS)
        lent->until_ns = now + ms * NS_PER_MS;
    return ms;
}

static struct proto_bytes list_lent(const struct grant_target *target,
                                    uint64_t now)
{
    struct wire_out out = {target->confirm_bytes,
                           target->confirm_bytes +
                               PROTO_LENT_MAX * GRANT_ENTRY_SIZE};

    for (unsigned i = 0; target->lent != NULL && i < PROTO_LENT_MAX; i++) {
        if (target->lent[i].until_ns <= now)
            continue;
        wire_put_u64(&out, target->lent[i].key);
        wire_put_u16(
            &out, (uint16_t)((target->lent[i].until_ns - now) / NS_PER_MS + 1));
    }
    return (struct proto_bytes){target->confirm_bytes,
                                (uint32_t)(out.at - target->confirm_bytes)};
}

static void apply(struct capstan_grants *grants, struct grant_target *target,
                  const struct proto_rep_grant_confirm *rep)
{
    struct wire_in in = {rep->keys.data, rep->keys.data + rep->keys.len};
    uint64_t key;

    if (rep->is_all) {
        cache_revoke_all(grants, target->id);
        listener_tell(grants, 0, 0);
    }
    while (wire_get_u64(&in, &key)) {
        cache_revoke(grants, target->id, key);
        listener_tell(grants, key, GRANT_GROUP);
    }
    if (rep->token != target->token)
        target->lease_ns = 0;
    if (rep->number != target->known)
        target->wants_confirm = true;
    target->token = rep->token;
    target->known = rep->number;
}

static void on_confirmed(struct rpc_call *call, int rc,
                         const union proto_rep *rep)
{
    struct capstan_grants *grants = call->ctx;
    struct grant_target *target;

    pthread_mutex_lock(&grants->lock);
    target = cache_target(grants, call->target);
    assert(target->is_confirming && grants->nconfirming > 0);
    if (rc == 0 && !grants->has_ended)
        apply(grants, target, &rep->grant_confirm);
    target->is_confirming = false;
    grants->nconfirming--;
    grants->has_work |= target->wants_confirm;
    pthread_mutex_unlock(&grants->lock);
}

/* Prepare the next GRANT_CONFIRM that is due. @return its target, or NULL. */
static struct grant_target *take_due(struct capstan_session *session)
{
    struct capstan_grants *grants = session->grants;
    struct grant_target *target = grants->has_work ? grants->targets : NULL;

    while (target != NULL && (!target->wants_confirm || target->is_confirming))
        target = target->hh.next;
    if (target != NULL && target->confirm_bytes == NULL)
        target->confirm_bytes = mem_calloc(PROTO_LENT_MAX, GRANT_ENTRY_SIZE);
    if (target == NULL || target->confirm_bytes == NULL) {
        grants->has_work = false;
        return NULL;
    }
    target->wants_confirm = false;
    target->is_confirming = true;
    grants->nconfirming++;
    target->confirm_req = (struct proto_req_grant_confirm){
        target->token, grants->has_ended ? GRANT_KNOWN_END : target->known,
        list_lent(target, clock_now(session->clock))};
    target->confirm =
        (struct rpc_call){.target = target->id,
                          .opcode = PROTO_OP_grant_confirm,
                          .req = (const union proto_req *)&target->confirm_req,
                          .deadline_ns = cli_deadline(session),
                          .done = on_confirmed,
                          .ctx = grants};
    return target;
}

int cli_grants_pump(struct capstan_session *session)
{
    struct grant_target *target;
    int count = 0;

    while (session->keeps_grants) {
        pthread_mutex_lock(&session->grants->lock);
        target = take_due(session);
        pthread_mutex_unlock(&session->grants->lock);
        if (target == NULL)
            break;
        cli_rpc_start(session, &target->confirm);
        count++;
    }
    return count;
}

/* Take the recalls of the last process's grants, or changes would wait for its leases. */
static void succeed(struct capstan_session *session)
{
    const struct cluster *cluster = session->cluster;
    struct capstan_grants *grants = session->grants;

    grants->lease_ns = clock_now(session->clock) + GRANT_LEASE_NS;
    for (unsigned i = 0; i < cluster->ntargets; i++) {
        struct grant_target *target =
            cache_target(grants, cluster->target_ids[i]);

        if (target != NULL)
            listener_call(grants, target);
    }
}

void capstan_session_keep_grants(struct capstan_session *session, int event_fd)
{
    session->keeps_grants = true;
    pthread_mutex_lock(&session->grants->lock);
    session->grants->event_fd = event_fd;
    if (session->is_resumed)
        succeed(session);
    pthread_mutex_unlock(&session->grants->lock);
}

bool capstan_session_expects_recalls(const struct capstan_session *session)
{
    struct capstan_grants *grants = session->grants;
    bool expects;

    pthread_mutex_lock(&grants->lock);
    expects = grants->has_work || grants->nconfirming > 0 ||
              (grants->lease_ns != 0 &&
               clock_now(session->clock) < grants->lease_ns + LISTEN_NS);
    pthread_mutex_unlock(&grants->lock);
    return expects;
}

/*
 * A session's own cache. Only the session's owner uses it, so it needs no lock here.
 */

uint32_t capstan_session_poll_recalls(struct capstan_session *session)
{
    struct capstan_grants *grants = session->grants;

    capstan_session_progress(session);
    if (capstan_session_expects_recalls(session))
        return grants->nconfirming > 0 ? CONFIRM_POLL_US : POLL_US;
    /* Without a lease, the program may not have met any target yet. */
    if (clock_now(session->clock) < grants->counted_ns + NS_PER_SEC)
        return POLL_US;
    session->answer = NULL;
    for (const struct grant_target *at = grants->targets; at != NULL;
         at = at->hh.next)
        cache_revoke_all(grants, at->id);
    return 0;
}

void capstan_session_end_grants(struct capstan_session *session)
{
    struct capstan_grants *grants = session->grants;
    uint64_t now = clock_now(session->clock);

    if (session->answer == NULL || cli_enter(session) != 0)
        return;
    session->answer = NULL;
    grants->has_ended = true;
    for (struct grant_target *at = grants->targets; at != NULL;
         at = at->hh.next)
        if (now < at->lease_ns + LISTEN_NS && at->token != 0)
            listener_call(grants, at);
    while ((grants->has_work || grants->nconfirming > 0) &&
           clock_now(session->clock) < now + END_NS)
        cli_turn(session, now + END_NS);
}
