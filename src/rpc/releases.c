/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * RELEASE reports which release a server runs, its target's level, and which
 * releases its clients run on which hosts.
 *
 * The happy path: the sessions of clients are sorted by release and host, and
 * each such pair is told once, with its number of sessions. Only callers that
 * may act for others learn of clients.
 *
 * Possible failure modes are: more pairs than fit the reply (the oldest
 * releases are told, and the reply says that it is cut); no memory ("busy").
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/level.h"
#include "base/mem.h"
#include "base/release.h"
#include "proto/wire.h"

#include <stdlib.h>
#include <string.h>

struct client {
    uint32_t release;
    char host[PROTO_HOST_MAX + 1];
};

/* Get the release and host of a session's client. @return false if it is none. */
static bool describe(const struct rpc_session *session,
                     struct client *client_out)
{
    client_out->release = session->release;
    memcpy(client_out->host, session->host, sizeof(client_out->host));
    return session->is_joined && !session->is_lost && !session->has_ended &&
           !session->is_server;
}

static int compare(const void *left, const void *right)
{
    const struct client *a = left, *b = right;

    if (a->release != b->release)
        return a->release < b->release ? -1 : 1;
    return strcmp(a->host, b->host);
}

/* Append one pair of release and host. @return false if it does not fit. */
static bool put_client(struct wire_out *out, const struct client *client,
                       size_t nsessions)
{
    size_t len = strlen(client->host);

    return (size_t)(out->end - out->at) >= 9 + len &&
           wire_put_u32(out, client->release) &&
           wire_put_u32(out, (uint32_t)nsessions) &&
           wire_put_u8(out, (uint8_t)len) &&
           wire_put_bytes(out, client->host, len);
}

static int list_clients(const struct rpc *rpc, const struct rpc_session *caller,
                        struct wire_out *out, uint8_t *is_cut_out)
{
    struct client *clients = mem_calloc(rpc->nsessions, sizeof(*clients));
    const struct rpc_session *session = rpc->sessions_by_client;
    size_t count = 0, first, next;

    if (clients == NULL)
        return -ERR_BUSY;
    for (; session != NULL; session = session->by_client.next)
        count += session != caller && describe(session, &clients[count]);
    qsort(clients, count, sizeof(*clients), compare);
    for (first = 0; first < count && !*is_cut_out; first = next) {
        next = first + 1;
        while (next < count && compare(&clients[first], &clients[next]) == 0)
            next++;
        *is_cut_out = !put_client(out, &clients[first], next - first);
    }
    free(clients);
    return 0;
}

void releases_serve(struct rpc *rpc, struct rpc_request *request)
{
    const unsigned *level = rpc->config.level;
    uint8_t page[PROTO_INLINE_MAX];
    struct wire_out out = {page, page + sizeof(page)};
    union proto_rep rep = {.release = {.release = release_number(),
                                       .level_max = LEVEL_MAX,
                                       .serves = level != NULL,
                                       .level = level != NULL ? *level : 0}};
    int rc = 0;

    if (request->body.release.wants_clients && request->caller == NULL)
        rc = list_clients(rpc, request->session, &out, &rep.release.is_cut);
    rep.release.clients = (struct proto_bytes){page, (uint32_t)(out.at - page)};
    rpc_reply(request, rc, &rep, NULL);
}
