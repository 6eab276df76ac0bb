/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Queries the copies of targets, and changes which one serves.
 *
 * The happy path: COPY_ASK goes to every copy, each over its own link.
 * COPY_LEAD goes to the primary or, if there is none, to the copy to promote.
 * If our map has one copy of a target, a server is first asked for a newer map.
 */
#include "client/session/call.h"

#pragma GCC visibility push(default)
#include "capstan/copies.h"
#pragma GCC visibility pop
#include "base/err.h"
#include "base/format.h"
#include "base/mem.h"
#include "proto/wire.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TRIES 5 /* the copies may change their roles meanwhile */
#define MOMENT_NS (500 * NS_PER_MS)
#define PATIENCE_NS (2 * NS_PER_SEC) /* for a copy that may be the furthest */
#define MAP_NS (2 * NS_PER_SEC)      /* for a server to tell its map */
#define MAP_ASKED 4                  /* servers may be away */

static_assert(CAPSTAN_COPIES_MAX == COPIES_MAX, "room for all copies");

/* One copy, and its report on the others. */
struct asked {
    struct cli_call call;
    const struct cluster_target *self; /* NULL: there is none */
    uint64_t synced[COPIES_MAX];       /* ids */
    uint8_t standings[COPIES_MAX];     /* enum proto_copy_standing */
    char why[CAPSTAN_ERROR_TEXT_MAX];
};

size_t capstan_copy_count(const struct capstan_session *session,
                          uint16_t target)
{
    return cluster_copies(cluster_target(session->cluster, target));
}

/*
 * Asking.
 */

static int take_words(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_copy_ask *said = &rep->copy_ask;
    struct wire_in in = {said->synced.data,
                         said->synced.data + said->synced.len};
    struct asked *asked = ctx;

    for (unsigned i = 0; i < COPIES_MAX; i++) {
        if (!wire_get_u64(&in, &asked->synced[i]))
            asked->synced[i] = 0;
        asked->standings[i] =
            i < said->standings.len ? said->standings.data[i] : 0;
    }
    snprintf(asked->why, sizeof(asked->why), "%.*s", (int)said->why.len,
             (const char *)said->why.data);
    return 0;
}

/* Send COPY_ASK to each copy of a target. @param asked  COPIES_MAX of them. */
static void start(struct capstan_session *session, struct asked *asked,
                  const struct cluster_target *copy, uint64_t deadline_ns)
{
    for (; copy != NULL; copy = copy->next, asked++) {
        asked->self = copy;
        asked->call.target = copy->id;
        asked->call.place = copy->copy + 1;
        asked->call.opcode = PROTO_OP_copy_ask;
        asked->call.take = take_words;
        asked->call.take_ctx = asked;
        cli_call_start(session, &asked->call, deadline_ns);
    }
}

/*
 * Find the primary, or NULL. The highest term wins, since a replaced primary
 * may not know yet that it was replaced.
 */
static const struct asked *leader_of(const struct asked *asked)
{
    const struct asked *leader = NULL;

    for (unsigned i = 0; i < COPIES_MAX && asked[i].self != NULL; i++)
        if (asked[i].call.is_done && asked[i].call.rc == 0 &&
            asked[i].call.rep.copy_ask.leads &&
            (leader == NULL ||
             asked[i].call.rep.copy_ask.term > leader->call.rep.copy_ask.term))
            leader = &asked[i];
    return leader;
}

/* True if this copy reports that no copy serves the target. */
static bool waits(const struct asked *asked)
{
    uint8_t why = asked->call.rep.copy_ask.waits;

    return asked->call.is_done && asked->call.rc == 0 &&
           why > PROTO_COPY_READY && why <= PROTO_COPY_STALE;
}

static bool is_over(const struct asked *asked, bool has_waited)
{
    bool is_known = leader_of(asked) != NULL, is_done = true;

    for (unsigned i = 0; i < COPIES_MAX && asked[i].self != NULL; i++) {
        is_known |= waits(&asked[i]);
        is_done &= asked[i].call.is_done;
    }
    return is_done || (is_known && has_waited);
}

static void wait_for_all(struct capstan_session *session, struct asked *asked,
                         size_t n, uint64_t moment_ns, uint64_t deadline_ns)
{
    uint64_t now = 0;
    size_t i = 0;

    while (i < n && now <= deadline_ns) {
        now = clock_now(session->clock);
        if (is_over(&asked[i * COPIES_MAX], now >= moment_ns))
            i++;
        else
            cli_turn(session, now < moment_ns ? moment_ns : deadline_ns);
    }
    for (i = 0; i < n * COPIES_MAX; i++)
        if (asked[i].self != NULL)
            cli_call_stop(session, &asked[i].call);
}

static void ask_patiently(struct capstan_session *session, uint16_t target,
                          struct asked *asked)
{
    uint64_t deadline_ns = cli_deadline(session);

    start(session, asked, cluster_target(session->cluster, target),
          deadline_ns);
    wait_for_all(session, asked, 1, clock_now(session->clock) + PATIENCE_NS,
                 deadline_ns);
}

/* Interpreting the answers. */

static bool counts(const struct asked *reporter, uint64_t id)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (id != 0 && reporter->synced[i] == id)
            return true;
    return false;
}

static enum capstan_copy_state state_of(const struct asked *asked,
                                        const struct asked *leader)
{
    static const enum capstan_copy_state states[] = {
        [PROTO_COPY_ETCD] = CAPSTAN_COPY_WAITS_ETCD,
        [PROTO_COPY_NEWER] = CAPSTAN_COPY_WAITS_NEWER,
        [PROTO_COPY_SILENT] = CAPSTAN_COPY_WAITS_SILENT,
        [PROTO_COPY_STALE] = CAPSTAN_COPY_WAITS_STALE};
    const struct proto_rep_copy_ask *rep = &asked->call.rep.copy_ask;
    uint8_t standing =
        leader != NULL ? leader->standings[asked->self->copy] : PROTO_COPY_AWAY;

    if (asked->call.rc != 0 &&
        (standing == PROTO_COPY_AWAY || standing == PROTO_COPY_FULL))
        return CAPSTAN_COPY_AWAY;
    if (waits(asked) && (leader == NULL || asked == leader))
        return states[rep->waits];
    if (asked == leader)
        return CAPSTAN_COPY_SERVES;
    if (standing == PROTO_COPY_FILLING)
        return CAPSTAN_COPY_FILLED;
    if (standing == PROTO_COPY_SYNCED ||
        (leader == NULL && !rep->is_stale && counts(asked, rep->id)))
        return CAPSTAN_COPY_SYNCED;
    return rep->id == 0 ? CAPSTAN_COPY_EMPTY : CAPSTAN_COPY_BEHIND;
}

static void say_where(const struct cluster_target *self,
                      struct capstan_copy *copy_out)
{
    *copy_out = (struct capstan_copy){.copy = self->copy,
                                      .server = self->server->name,
                                      .node = self->server->node,
                                      .directory = self->directory};
}

static void take_answer(const struct asked *asked, const struct asked *leader,
                        struct capstan_copy *copy_out)
{
    const struct proto_rep_copy_ask *rep = &asked->call.rep.copy_ask;

    say_where(asked->self, copy_out);
    copy_out->state = state_of(asked, leader);
    copy_out->rc = asked->call.rc;
    if (copy_out->rc != 0) {
        snprintf(copy_out->error, sizeof(copy_out->error), "%s",
                 asked->call.rpc.text[0] != '\0' ? asked->call.rpc.text
                                                 : err_text(copy_out->rc));
        return;
    }
    snprintf(copy_out->error, sizeof(copy_out->error), "%s", asked->why);
    if (leader != NULL &&
        leader->standings[asked->self->copy] == PROTO_COPY_FULL)
        snprintf(copy_out->error, sizeof(copy_out->error), CAPSTAN_COPY_FULL);
    copy_out->awaited = rep->awaited;
    copy_out->leads = asked == leader;
    copy_out->is_synced =
        !rep->is_stale && counts(leader != NULL ? leader : asked, rep->id);
    copy_out->is_empty = rep->id == 0;
    copy_out->id = rep->id;
    copy_out->term = rep->term;
    copy_out->heard_ns = rep->heard_ns;
    copy_out->space_free = rep->space_free;
}

static void take_answers(const struct asked *asked, struct capstan_copies *out)
{
    const struct asked *leader = leader_of(asked);

    for (; out->count < COPIES_MAX && asked[out->count].self != NULL;
         out->count++)
        take_answer(&asked[out->count], leader, &out->copies[out->count]);
}

/*
 * The map.
 */

static bool may_lack_copies(const struct capstan_session *session,
                            const struct capstan_copies *list, size_t n)
{
    const struct cluster_target *target;
    bool has_one = false;

    for (size_t i = 0; i < n; i++) {
        target = cluster_target(session->cluster, list[i].target);
        if (target == NULL)
            return false; /* which is an error */
        has_one |= target->next == NULL;
    }
    return has_one && session->cluster->etcd_count > 0;
}

/* Return the map version of the first server to answer; 0 if none does. */
static uint64_t ask_version(struct capstan_session *session,
                            uint64_t deadline_ns)
{
    const struct cluster *cluster = session->cluster;
    struct cli_call calls[MAP_ASKED] = {0};
    size_t n = cluster->ntargets, count = n < MAP_ASKED ? n : MAP_ASKED;
    uint64_t version = 0;
    bool is_over = false;

    for (size_t i = 0; i < count; i++) {
        calls[i].target = cluster->target_ids[i * n / count];
        calls[i].opcode = PROTO_OP_map;
        cli_call_start(session, &calls[i], deadline_ns);
    }
    while (!is_over && clock_now(session->clock) < deadline_ns) {
        cli_turn(session, deadline_ns);
        is_over = true;
        for (size_t i = 0; i < count; i++) {
            is_over &= calls[i].is_done;
            if (calls[i].is_done && calls[i].rc == 0)
                version = calls[i].rep.map.version;
        }
        is_over |= version != 0;
    }
    for (size_t i = 0; i < count; i++)
        cli_call_stop(session, &calls[i]);
    return version;
}

/*
 * Wait until the session has the servers' map. It adopts a newer one by itself,
 * a moment after a server has announced it.
 */
void cli_await_map(struct capstan_session *session)
{
    uint64_t end_ns = clock_now(session->clock) + MAP_NS, version;

    if (end_ns > cli_deadline(session))
        end_ns = cli_deadline(session);
    version = ask_version(session, end_ns);
    if (session->cluster->version < version) /* it may have joined earlier */
        rpc_ask_map(session->rpc);
    while (session->cluster->version < version &&
           clock_now(session->clock) < end_ns)
        cli_turn(session, end_ns);
}

int capstan_cluster_copies(struct capstan_session *session,
                           struct capstan_copies *list, size_t n)
{
    const struct cluster_target *first;
    uint64_t deadline_ns;
    struct asked *asked;
    int rc = cli_enter(session);

    if (rc != 0 || n == 0)
        return rc;
    if (may_lack_copies(session, list, n))
        cli_await_map(session);
    for (size_t i = 0; i < n; i++) {
        first = cluster_target(session->cluster, list[i].target);
        if (first == NULL)
            return cli_fail(session, -EINVAL, "target %u: not in the cluster",
                            list[i].target);
        if (first->next != NULL &&
            rpc_reach_copies(session->rpc, list[i].target) != 0)
            return cli_fail(session, -ENOMEM, "target %u", list[i].target);
    }
    asked = mem_calloc(n * COPIES_MAX, sizeof(*asked));
    if (asked == NULL)
        return cli_fail(session, -ENOMEM, "copies");
    deadline_ns = cli_deadline(session);
    for (size_t i = 0; i < n; i++) {
        first = cluster_target(session->cluster, list[i].target);
        say_where(first, &list[i].copies[0]);
        list[i].count = first->next == NULL;
        if (first->next != NULL)
            start(session, &asked[i * COPIES_MAX], first, deadline_ns);
    }
    wait_for_all(session, asked, n, clock_now(session->clock) + MOMENT_NS,
                 deadline_ns);
    for (size_t i = 0; i < n; i++)
        if (list[i].count == 0)
            take_answers(&asked[i * COPIES_MAX], &list[i]);
    free(asked);
    while (rpc_awaits_map(session->rpc) &&
           clock_now(session->clock) <= deadline_ns)
        cli_turn(session,
                 deadline_ns); /* so that the caller sees its version */
    return 0;
}

static int fail_alone(struct capstan_session *session, uint16_t target)
{
    return cli_fail(session, -EINVAL, "target %u: it has one copy only",
                    target);
}

int capstan_target_copies(struct capstan_session *session, uint16_t target,
                          struct capstan_copy *copies, size_t *count_out)
{
    struct capstan_copies all = {.target = target};
    int rc = capstan_cluster_copies(session, &all, 1);

    if (rc != 0)
        return rc;
    if (all.count == 1)
        return fail_alone(session, target);
    memcpy(copies, all.copies, all.count * sizeof(*copies));
    *count_out = all.count;
    return 0;
}

/* Choosing the primary. */

static bool is_candidate(const struct asked *asked)
{
    const struct proto_rep_copy_ask *rep = &asked->call.rep.copy_ask;

    return asked->self != NULL && asked->call.rc == 0 && !rep->leads &&
           rep->id != 0;
}

/*
 * True if etcd lists this copy as in sync. Its report counts only for the
 * newest view, since etcd may have an older one.
 */
static bool is_listed(const struct asked *asked, const struct asked *all)
{
    const struct proto_rep_copy_ask *rep = &asked->call.rep.copy_ask;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_candidate(&all[i]) && !all[i].call.rep.copy_ask.is_stale &&
            all[i].call.rep.copy_ask.term > rep->term &&
            !all[i].call.rep.copy_ask.has_gaps)
            return false;
    return rep->is_listed && !rep->is_stale;
}

/*
 * True if `a` is better to promote than `b`. The view counts first, since a
 * power loss may lower a mark. A copy that was never complete has progress 0.
 */
static bool is_further(const struct asked *a, const struct asked *b,
                       const struct asked *all)
{
    if (is_listed(a, all) != is_listed(b, all))
        return is_listed(a, all);
    return a->call.rep.copy_ask.progress > b->call.rep.copy_ask.progress;
}

static void say_why(const struct asked *best, const struct asked *all,
                    char why[CAPSTAN_ERROR_TEXT_MAX])
{
    const struct proto_rep_copy_ask *rep = &best->call.rep.copy_ask;

    why[0] = '\0';
    format_append(why, CAPSTAN_ERROR_TEXT_MAX, "%s",
                  is_listed(best, all) ? "etcd lists it as in sync"
                  : rep->is_stale      ? "it lacks data that it had"
                  : rep->has_gaps      ? "it was being filled"
                                       : "etcd does not list it as in sync");
    for (unsigned i = 0; i < COPIES_MAX && all[i].self != NULL; i++) {
        const char *server = all[i].self->server->name;

        if (all[i].call.rc != 0)
            format_append(why, CAPSTAN_ERROR_TEXT_MAX,
                          "; server %s does not answer", server);
        else if (!is_candidate(&all[i]))
            format_append(
                why, CAPSTAN_ERROR_TEXT_MAX, "; the copy on server %s %s",
                server, all[i].call.rep.copy_ask.leads ? "serves" : "is empty");
        else if (&all[i] != best)
            format_append(why, CAPSTAN_ERROR_TEXT_MAX,
                          "; the copy on server %s %s", server,
                          is_further(best, &all[i], all) ? "is behind it"
                                                         : "is as far");
    }
}

int capstan_copy_furthest(struct capstan_session *session, uint16_t target,
                          struct capstan_copy *copy_out,
                          char why[CAPSTAN_ERROR_TEXT_MAX])
{
    struct capstan_copy copies[COPIES_MAX];
    struct asked asked[COPIES_MAX] = {0};
    const struct asked *best = NULL;
    size_t count;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (session->cluster->etcd_count > 0) /* copies may have come or gone */
        cli_await_map(session);
    /* It checks the target, and opens the links. */
    rc = capstan_target_copies(session, target, copies, &count);
    if (rc != 0)
        return rc;
    ask_patiently(session, target, asked);
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_candidate(&asked[i]) &&
            (best == NULL || is_further(&asked[i], best, asked)))
            best = &asked[i];
    if (best == NULL)
        return cli_fail(session, -ENOENT,
                        "target %u: no other copy answers, or holds anything",
                        target);
    take_answer(best, leader_of(asked), copy_out);
    say_why(best, asked, why);
    return 0;
}

/*
 * Ask the primary to hand over, or else ask `copy` to take over.
 * @return 0; -ERR_ELSEWHERE: the roles have changed, so query them again;
 *         -EAGAIN: a primary exists that has not answered us, as just after its
 *         restart.
 */
static int ask_to_lead(struct capstan_session *session, uint16_t target,
                       unsigned copy, bool is_forced)
{
    struct cli_call call = {.target = target,
                            .place = (uint8_t)(copy + 1),
                            .opcode = PROTO_OP_copy_lead};
    struct capstan_copies all = {.target = target};
    int rc = capstan_cluster_copies(session, &all, 1);

    if (rc != 0)
        return rc;
    if (all.count == 1 && !is_forced)
        return fail_alone(session, target);
    if (rpc_reach_copies(session->rpc, target) != 0)
        return cli_fail(session, -ENOMEM, "target %u", target);
    if (cluster_copy(session->cluster, target, copy) == NULL)
        return cli_fail(session, -EINVAL, "target %u has no copy %u", target,
                        copy);
    for (size_t i = 0; i < all.count; i++)
        if (all.copies[i].rc == 0 && all.copies[i].leads)
            call.place = (uint8_t)(all.copies[i].copy + 1);
    call.req.copy_lead.to = (uint8_t)copy;
    call.req.copy_lead.is_forced = is_forced;
    if (cli_call(session, &call, cli_deadline(session)) == 0)
        return 0;
    rc = cli_call_fail(session, &call, "copy");
    return rc == -EINVAL && !is_forced &&
                   strstr(call.rpc.text, "another copy serves") != NULL
               ? -EAGAIN
               : rc;
}

/* Wait until a promoted target has told older files from new ones. It answers
 * this request only then (server/check/loss.h). The order holds in any case. */
static void await_bounds(struct capstan_session *session, uint16_t target)
{
    struct cli_call call = {.target = target, .opcode = PROTO_OP_trash_state};

    cli_call(session, &call, cli_deadline(session));
}

int capstan_copy_lead(struct capstan_session *session, uint16_t target,
                      unsigned copy, int is_forced)
{
    uint64_t deadline_ns = cli_deadline(session);
    unsigned tries = 0;
    int rc;

    do {
        rc = ask_to_lead(session, target, copy, is_forced != 0);
    } while (rc == -EAGAIN ? clock_now(session->clock) < deadline_ns
                           : rc == -ERR_ELSEWHERE && ++tries < TRIES);
    if (rc == 0 && is_forced)
        await_bounds(session, target);
    return rc == -EAGAIN ? -EINVAL : rc;
}
