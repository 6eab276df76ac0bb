/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calls of capstan/map.h: read, fetch, edit and adopt the cluster's map.
 */
#include "client/session/call.h"

#pragma GCC visibility push(default)
#include "capstan/map.h"
#pragma GCC visibility pop
#include "base/mem.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#define ASK_NS (3 * NS_PER_SEC)
#define TEXT_MAX (32u << 20)

static_assert(CAPSTAN_COPY_NONE == COPY_NONE, "one number for none");

int capstan_copy_place(const struct capstan_session *session, uint16_t target,
                       size_t index, struct capstan_copy_place *place_out)
{
    const struct cluster_target *copy =
        cluster_target(session->cluster, target);

    for (; copy != NULL && index > 0; index--)
        copy = copy->next;
    if (copy == NULL)
        return -EINVAL;
    *place_out = (struct capstan_copy_place){.copy = copy->copy,
                                             .replaces = copy->replaces,
                                             .server = copy->server->name,
                                             .node = copy->server->node,
                                             .directory = copy->directory};
    return 0;
}

uint64_t capstan_session_cluster_id(const struct capstan_session *session)
{
    return session->cluster->id;
}

const char *capstan_session_server(const struct capstan_session *session,
                                   size_t index)
{
    const struct cluster *cluster = session->cluster;

    return index < cluster->servers_count ? cluster->servers[index].name : NULL;
}

const char *capstan_session_secret(const struct capstan_session *session)
{
    return session->cluster->auth.secret;
}

const char *capstan_session_map(const struct capstan_session *session,
                                uint64_t *version_out)
{
    *version_out = session->cluster->version;
    return session->cluster->text;
}

static int go_by(struct capstan_session *session, const char *text,
                 bool may_go_back)
{
    char error[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    rc = cluster_parse(text, strlen(text), "the cluster map", &next, error);
    if (rc != 0)
        return cli_fail_said(session, rc, error, "map");
    if (!cluster_is_outdated(session->cluster, next) &&
        !(may_go_back && next->version < session->cluster->version)) {
        rpc_follow(session->rpc, session->cluster); /* it is no file's now */
        cluster_destroy(&next);
        return 0;
    }
    if (!cluster_may_follow(session->cluster, next, error)) {
        cluster_destroy(&next);
        return cli_fail_said(session, -EINVAL, error, "map");
    }
    rpc_follow(session->rpc, next);
    cli_follow(session, next);
    return 0;
}

int capstan_session_set_map(struct capstan_session *session, const char *text)
{
    return go_by(session, text, false);
}

int capstan_session_take_map(struct capstan_session *session, const char *text)
{
    return go_by(session, text, true);
}

int capstan_session_ask_map(struct capstan_session *session)
{
    uint64_t end_ns = clock_now(session->clock) + ASK_NS, told;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    told = rpc_maps_told(session->rpc);
    while (rpc_maps_told(session->rpc) == told ||
           rpc_awaits_map(session->rpc)) {
        if (clock_now(session->clock) > end_ns)
            return cli_fail_said(session, -ETIMEDOUT, "no server answers",
                                 "map");
        rpc_ask_map(session->rpc);
        cli_turn(session, end_ns);
    }
    return 0;
}

struct map_text {
    char *text;
    size_t len;
};

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->map.text;
    struct map_text *map = ctx;
    char *grown;

    if (rep->map.offset != map->len)
        return -EAGAIN;
    if (page->len == 0 || rep->map.length > TEXT_MAX)
        return -ERR_PROTOCOL;
    grown = realloc(map->text, map->len + page->len + 1);
    if (grown == NULL)
        return -ENOMEM;
    memcpy(grown + map->len, page->data, page->len);
    map->text = grown;
    map->len += page->len;
    map->text[map->len] = '\0';
    return 0;
}

int capstan_target_map(struct capstan_session *session, uint16_t target,
                       char **text_out)
{
    struct map_text map = {0};
    struct cli_call call = {0};
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    do {
        call = (struct cli_call){
            .target = target,
            .opcode = PROTO_OP_map,
            .req.map = {.version = call.rep.map.version, .offset = map.len},
            .take = take_page,
            .take_ctx = &map};
        rc = cli_call(session, &call, cli_deadline(session));
    } while (rc == 0 && map.len < call.rep.map.length);
    if (rc != 0) {
        free(map.text);
        return cli_call_fail(session, &call, "map");
    }
    *text_out = map.text;
    return 0;
}

int capstan_map_edit(struct capstan_session *session,
                     const struct capstan_map_edit *edits, size_t count,
                     char **text_out)
{
    struct cluster_edit *own = mem_calloc(count, sizeof(*own));
    char error[CLUSTER_TEXT_MAX];
    int rc = -ENOMEM;

    for (size_t i = 0; own != NULL && i < count; i++)
        own[i] = (struct cluster_edit){.target = edits[i].target,
                                       .is_removal = edits[i].is_removal != 0,
                                       .copy = edits[i].copy,
                                       .server = edits[i].server,
                                       .directory = edits[i].directory,
                                       .service = edits[i].service,
                                       .replaces = edits[i].replaces};
    if (own != NULL)
        rc = cluster_edit(session->cluster, own, (unsigned)count, text_out,
                          error);
    free(own);
    if (rc == 0)
        return 0;
    return rc == -ENOMEM ? cli_fail(session, rc, "map")
                         : cli_fail_said(session, rc, error, "map");
}
