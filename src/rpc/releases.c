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

#include <netdb.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct client {
    uint32_t release;
    char host[PROTO_HOST_MAX + 1];
};

/*
 * Extract host and port from an endpoint's name, which mostly begins with an
 * Internet address. @return false if it does not.
 */
static bool split_name(const struct rpc_session *session, char *host,
                       char service[NI_MAXSERV])
{
    struct sockaddr_storage address = {0};
    socklen_t len;

    memcpy(&address, session->name,
           session->name_len < sizeof(address) ? session->name_len
                                               : sizeof(address));
    len = address.ss_family == AF_INET    ? sizeof(struct sockaddr_in)
          : address.ss_family == AF_INET6 ? sizeof(struct sockaddr_in6)
                                          : 0;
    return len != 0 && len <= session->name_len &&
           getnameinfo((struct sockaddr *)&address, len, host,
                       PROTO_HOST_MAX + 1, service, NI_MAXSERV,
                       NI_NUMERICHOST | NI_NUMERICSERV) == 0;
}

static bool is_service(const struct cluster *cluster, const char *service)
{
    const struct cluster_target *copy;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (copy = cluster->targets[i]; copy != NULL; copy = copy->next)
            if (strcmp(copy->service, service) == 0)
                return true;
    return false;
}

/*
 * Get the release and host of a session's client. Release 0.3 sends neither its
 * host nor whether it is a server, so its endpoint's address and port decide.
 * @return false if it is no client.
 */
static bool describe(const struct rpc *rpc, const struct rpc_session *session,
                     struct client *client_out)
{
    char service[NI_MAXSERV];

    if (!session->is_joined || session->is_lost || session->has_ended ||
        session->is_server)
        return false;
    client_out->release = session->release;
    memcpy(client_out->host, session->host, sizeof(client_out->host));
    if (session->host[0] != '\0')
        return true;
    if (split_name(session, client_out->host, service))
        return !is_service(rpc->config.cluster, service);
    snprintf(client_out->host, sizeof(client_out->host), "unknown");
    return true;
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
        count += session != caller && describe(rpc, session, &clients[count]);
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
