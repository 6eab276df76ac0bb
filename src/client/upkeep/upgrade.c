/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Queries which releases run, and raises the cluster's level after an upgrade.
 *
 * The happy path: RELEASE goes to every copy of every target. If all of them
 * know the level, RAISE_LEVEL goes to the first target and then to the others.
 * The first target thus tells whether a downgrade is still possible.
 *
 * Possible failure modes are: a copy that does not answer (it may run anything, so
 * nothing is raised); an end between two targets (the servers work with targets at
 * different levels).
 */
#include "client/session/call.h"

#pragma GCC visibility push(default)
#include "capstan/copies.h"
#include "capstan/upgrade.h"
#pragma GCC visibility pop
#include "base/level.h"
#include "base/mem.h"
#include "base/release.h"
#include "proto/wire.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#define QUICK_NS NS_PER_SEC

static_assert(CAPSTAN_HOST_MAX == PROTO_HOST_MAX + 1, "room for a host");

/* One copy of a target. */
struct question {
    struct cli_call call;
    const struct cluster_target *copy;
};

static int compare_clients(const void *left, const void *right)
{
    const struct capstan_client_release *a = left, *b = right;

    if (a->release != b->release)
        return a->release < b->release ? -1 : 1;
    return strcmp(a->host, b->host);
}

/*
 * Merge a client into the list, which is sorted because every target reports
 * the same clients again.
 */
static int add_client(struct capstan_releases *releases,
                      const struct capstan_client_release *client)
{
    struct capstan_client_release *all = releases->clients, *known = NULL;
    size_t at = releases->nclients;

    if (at > 0)
        known = bsearch(client, all, at, sizeof(*all), compare_clients);
    if (known != NULL) {
        if (client->sessions > known->sessions)
            known->sessions = client->sessions;
        return 0;
    }
    all = realloc(all, (at + 1) * sizeof(*all));
    if (all == NULL)
        return -ENOMEM;
    for (; at > 0 && compare_clients(&all[at - 1], client) > 0; at--)
        all[at] = all[at - 1];
    all[at] = *client;
    releases->clients = all;
    releases->nclients++;
    return 0;
}

static int take_clients(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->release.clients;
    struct wire_in in = {page->data, page->data + page->len};
    struct capstan_releases *releases = ctx;
    struct capstan_client_release client;
    uint8_t len;
    int rc = 0;

    releases->has_more_clients |= rep->release.is_cut != 0;
    while (rc == 0 && in.at < in.end) {
        if (!wire_get_u32(&in, &client.release) ||
            !wire_get_u32(&in, &client.sessions) || !wire_get_u8(&in, &len) ||
            len > PROTO_HOST_MAX || len > in.end - in.at)
            return -ERR_PROTOCOL;
        memcpy(client.host, in.at, len);
        client.host[len] = '\0';
        in.at += len;
        rc = add_client(releases, &client);
    }
    return rc;
}

static struct capstan_server_release *
server_of(struct capstan_releases *releases, const struct cluster_target *copy)
{
    struct capstan_server_release *server = releases->servers;

    while (server < releases->servers + releases->nservers &&
           server->server != copy->server->name)
        server++;
    if (server == releases->servers + releases->nservers) {
        server->server = copy->server->name;
        releases->nservers++;
    }
    return server;
}

static void see_level(struct capstan_releases *releases, uint32_t level)
{
    if (!releases->has_level || level < releases->level_least)
        releases->level_least = level;
    if (level > releases->level_most)
        releases->level_most = level;
    releases->has_level = true;
}

/* Record the answers of one target's copies. @return the number of copies. */
static size_t see_target(struct capstan_releases *releases,
                         const struct question *questions)
{
    bool is_member = questions->copy->slice_state == SLICE_NONE;
    bool is_served = false;
    size_t n = cluster_copies(questions->copy);

    for (size_t i = 0; i < n; i++) {
        const struct cli_call *call = &questions[i].call;
        struct capstan_server_release *server =
            server_of(releases, questions[i].copy);

        if (call->rc != 0) {
            server->is_silent = true;
        } else {
            server->release = call->rep.release.release;
            server->level_max = call->rep.release.level_max;
            if (call->rep.release.serves && is_member)
                see_level(releases, call->rep.release.level);
            is_served |= call->rep.release.serves != 0;
        }
    }
    releases->nunserved += !is_served && is_member;
    return n;
}

/*
 * Send RELEASE to every copy, and to servers that have only slice targets.
 * @param questions  room for COPIES_MAX of each target, and one of each server.
 * @return how many calls were started, or -ENOMEM.
 */
static long start_all(struct capstan_session *session, unsigned flags,
                      uint64_t deadline_ns, struct question *questions,
                      struct capstan_releases *releases)
{
    const struct cluster *cluster = session->cluster;
    const struct cluster_target *copy;
    long n = 0;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        if (cluster->targets[i]->next != NULL &&
            rpc_reach_copies(session->rpc, cluster->target_ids[i]) != 0)
            return -ENOMEM;
    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (copy = cluster->targets[i]; copy != NULL; copy = copy->next) {
            questions[n].copy = copy;
            questions[n].call = (struct cli_call){
                .target = copy->id,
                .place = cluster->targets[i]->next != NULL ? copy->copy + 1 : 0,
                .opcode = PROTO_OP_release,
                .req.release = {(flags & CAPSTAN_RELEASES_CLIENTS) != 0},
                .take = take_clients,
                .take_ctx = releases};
            cli_call_start(session, &questions[n++].call, deadline_ns);
        }
    for (unsigned i = 0; i < cluster->servers_count; i++) {
        copy = cluster_entry(&cluster->servers[i], 0);
        if (copy == NULL || copy->slice_state == SLICE_NONE)
            continue;
        questions[n] = (struct question){
            {.target = copy->id, .opcode = PROTO_OP_release}, copy};
        cli_call_start(session, &questions[n++].call, deadline_ns);
    }
    return n;
}

static int ask_all(struct capstan_session *session, unsigned flags,
                   struct capstan_releases *releases)
{
    uint64_t deadline_ns = flags & CAPSTAN_RELEASES_QUICK
                               ? clock_now(session->clock) + QUICK_NS
                               : cli_deadline(session);
    struct question *questions =
        mem_calloc((size_t)session->cluster->ntargets * COPIES_MAX +
                       session->cluster->servers_count,
                   sizeof(*questions));
    long n = questions == NULL
                 ? -ENOMEM
                 : start_all(session, flags, deadline_ns, questions, releases);
    int rc = n < 0 ? cli_fail(session, (int)n, "releases") : 0;

    for (long i = 0; i < n; i++) {
        struct cli_call *call = &questions[i].call;
        int answer = cli_calls_wait(session, call, 1, deadline_ns, NULL);

        /* To restart such a server as a silent one would migrate its store. */
        if (answer == -ERR_VERSION && !(flags & CAPSTAN_RELEASES_QUICK))
            rc = cli_call_fail(session, call, "releases");
        else if (answer == -ENOMEM)
            rc = cli_fail(session, answer, "releases");
    }
    for (long i = 0, count; i < n; i += count) {
        count = (long)see_target(releases, &questions[i]);
        if (i == 0)
            releases->level_first = releases->level_most;
    }
    free(questions);
    return rc;
}

int capstan_releases_ask(struct capstan_session *session, unsigned flags,
                         struct capstan_releases **releases_out)
{
    struct capstan_releases *releases;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (session->cluster->etcd_count > 0 && !(flags & CAPSTAN_RELEASES_QUICK))
        cli_await_map(session); /* servers may have been added */
    releases = mem_calloc(1, sizeof(*releases));
    if (releases == NULL)
        return cli_fail(session, -ENOMEM, "releases");
    releases->level_known = LEVEL_MAX;
    releases->servers =
        mem_calloc(session->cluster->servers_count, sizeof(*releases->servers));
    rc = releases->servers != NULL ? ask_all(session, flags, releases)
                                   : cli_fail(session, -ENOMEM, "releases");
    if (rc != 0) {
        capstan_releases_free(&releases);
        return rc;
    }
    *releases_out = releases;
    return 0;
}

void capstan_releases_free(struct capstan_releases **releases_p)
{
    if (*releases_p == NULL)
        return;
    free((*releases_p)->servers);
    free((*releases_p)->clients);
    free(*releases_p);
    *releases_p = NULL;
}

static int check_servers(struct capstan_session *session,
                         const struct capstan_releases *releases)
{
    char text[RELEASE_TEXT_MAX];

    for (size_t i = 0; i < releases->nservers; i++)
        if (releases->servers[i].is_silent)
            return cli_fail(session, -EHOSTDOWN,
                            "server %s does not answer, so its release is not "
                            "known",
                            releases->servers[i].server);
    for (size_t i = 0; i < releases->nservers; i++) {
        const struct capstan_server_release *server = &releases->servers[i];

        if (server->release != 0 &&
            (server->level_max < LEVEL_MAX ||
             server->release / 1000 < release_number() / 1000))
            return cli_fail(session, -ENOTSUP,
                            "server %s still runs release %s", server->server,
                            release_text(server->release, text));
    }
    if (releases->nunserved > 0)
        return cli_fail(session, -EHOSTDOWN, "%zu targets are not served",
                        releases->nunserved);
    return 0;
}

static int raise_target(struct capstan_session *session, uint16_t id)
{
    struct cli_call call = {.target = id,
                            .opcode = PROTO_OP_raise_level,
                            .req.raise_level.level = LEVEL_MAX};

    return cli_ask(session, &call, "raise the level");
}

int capstan_upgrade_finish(struct capstan_session *session)
{
    struct capstan_releases *releases = NULL;
    int rc = capstan_releases_ask(session, 0, &releases);

    if (rc == 0)
        rc = check_servers(session, releases);
    capstan_releases_free(&releases);
    for (unsigned i = 0; rc == 0 && i < session->cluster->ntargets; i++)
        rc = raise_target(session, session->cluster->target_ids[i]);
    return rc;
}
