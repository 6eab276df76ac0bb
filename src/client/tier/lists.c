/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Queries to all targets about sealed files: the caller's files that have an
 * origin, and the state of the queues.
 */
#include "client/tier/tier.h"

#include "base/mem.h"
#include "proto/wire.h"

#include <stdio.h>
#include <stdlib.h>

#define SUMMARY_WAIT_NS (2 * NS_PER_SEC) /* for others, once one has answered */

struct lister {
    capstan_tier_list_fn *each;
    void *ctx;
    int rc; /* the last result of each() */
};

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->tier_list.entries;
    struct wire_in in = {page->data, page->data + page->len};
    struct capstan_tier_entry entry;
    struct lister *lister = ctx;
    uint8_t flags, is_absent;

    while (lister->rc == 0 && in.at < in.end) {
        if (!(wire_get_u64(&in, &entry.ino) && wire_get_u64(&in, &entry.size) &&
              wire_get_i64(&in, &entry.fetched_ns) &&
              wire_get_i64(&in, &entry.used_ns) && wire_get_u8(&in, &flags) &&
              wire_get_u8(&in, &is_absent)))
            return -ERR_PROTOCOL;
        entry.is_absent = is_absent != 0;
        entry.has_parts = is_absent == 2;
        entry.is_unread = !is_absent && (flags & ORIGIN_IS_UNREAD);
        entry.is_pinned = (flags & ORIGIN_IS_PINNED) != 0;
        lister->rc = lister->each(lister->ctx, &entry);
    }
    return 0;
}

int capstan_tier_list(struct capstan_session *session, const char *repository,
                      capstan_tier_list_fn *each, void *ctx)
{
    struct lister lister = {each, ctx, cli_enter(session)};
    struct cli_call call = {.opcode = PROTO_OP_tier_list,
                            .req.tier_list = {cli_repository(repository), 0},
                            .take = take_page,
                            .take_ctx = &lister};

    for (unsigned i = 0; lister.rc == 0 && i < session->cluster->ntargets;) {
        call.target = session->cluster->target_ids[i];
        if (cli_call(session, &call, cli_deadline(session)) != 0)
            return cli_call_fail(session, &call, "list of sealed files");
        call.req.tier_list.after = call.rep.tier_list.after;
        i += call.rep.tier_list.after == 0;
    }
    return lister.rc;
}

struct summer {
    struct capstan_tier_summary sum;
    unsigned nanswers;
};

static void take_text(char *text, size_t room, const struct proto_bytes *bytes)
{
    snprintf(text, room, "%.*s", (int)bytes->len, (const char *)bytes->data);
}

/*
 * Add a target's summary. Every target knows every mover, so take the maximum.
 */
static int add_summary(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_tier_summary *one = &rep->tier_summary;
    struct summer *summer = ctx;
    struct capstan_tier_summary *sum = &summer->sum;

    summer->nanswers++;
    if (one->failed > 0 &&
        (sum->failed == 0 || one->failure_age_ns < sum->failure_age_ns)) {
        sum->failure_age_ns = one->failure_age_ns;
        take_text(sum->failure, sizeof(sum->failure), &one->failure);
    }
    if (one->unserved_repository.len > 0)
        take_text(sum->unserved_repository, sizeof(sum->unserved_repository),
                  &one->unserved_repository);
    if (one->oldest_ns > sum->oldest_ns)
        sum->oldest_ns = one->oldest_ns;
    if (one->movers > sum->movers)
        sum->movers = one->movers;
    sum->queued += one->queued;
    sum->queued_bytes += one->queued_bytes;
    sum->awaited += one->awaited;
    sum->fetching += one->fetching;
    sum->unserved += one->unserved;
    sum->fetched += one->fetched;
    sum->fetched_bytes += one->fetched_bytes;
    sum->failed += one->failed;
    return 0;
}

void capstan_session_ignore_promises(struct capstan_session *session)
{
    rpc_ignore_promises(session->rpc);
}

int capstan_promise_room(struct capstan_session *session)
{
    unsigned n = session->cluster->ntargets;
    uint64_t deadline = clock_now(session->clock) + SUMMARY_WAIT_NS;
    struct cli_call *calls, *failed;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if ((calls = mem_calloc(n, sizeof(*calls))) == nullptr)
        return cli_fail(session, -ENOMEM, "room");
    for (unsigned i = 0; i < n; i++) {
        calls[i] = (struct cli_call){.target = session->cluster->target_ids[i],
                                     .opcode = PROTO_OP_tier_set,
                                     .req.tier_set.what = PROTO_TIER_PROMISE};
        cli_call_start(session, &calls[i], deadline);
    }
    if ((rc = cli_calls_wait(session, calls, n, deadline, &failed)) != 0)
        cli_call_fail(session, failed, "room");
    free(calls);
    return rc;
}

int capstan_tier_summary(struct capstan_session *session,
                         struct capstan_tier_summary *summary_out)
{
    unsigned n = session->cluster->ntargets;
    uint64_t deadline = cli_deadline(session);
    struct summer summer = {.nanswers = 0};
    struct cli_call *calls;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    calls = mem_calloc(n, sizeof(*calls));
    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "fetches");
    for (unsigned i = 0; i < n; i++) {
        calls[i] = (struct cli_call){.target = session->cluster->target_ids[i],
                                     .opcode = PROTO_OP_tier_summary,
                                     .take = add_summary,
                                     .take_ctx = &summer};
        cli_call_start(session, &calls[i], deadline);
    }
    while (summer.nanswers == 0 && !calls[0].is_done)
        cli_turn(session, deadline);
    cli_calls_wait(session, calls, n,
                   clock_now(session->clock) + SUMMARY_WAIT_NS, NULL);
    if (summer.nanswers == 0)
        rc = cli_call_fail(session, &calls[0], "fetches");
    else
        *summary_out = summer.sum;
    free(calls);
    return rc;
}

/* Every mover tells every target, and the first one most often. */
int capstan_tier_traffic(struct capstan_session *session,
                         const char *repository,
                         struct capstan_tier_traffic *traffic_out)
{
    struct cli_call call = {.target = session->cluster->target_ids[0],
                            .opcode = PROTO_OP_tier_traffic,
                            .req.tier_traffic = {cli_repository(repository)}};
    const struct proto_rep_tier_traffic *rep = &call.rep.tier_traffic;
    int rc = cli_enter(session);

    if (rc == 0 && (rc = cli_ask(session, &call, "traffic of movers")) == 0)
        *traffic_out = (struct capstan_tier_traffic){
            rep->sent_bytes,    rep->passed_bytes, rep->waited_ns,
            rep->waited_max_ns, rep->movers,       rep->local_bytes};
    return rc;
}
