/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Limits how many links of a caller have a connection.
 *
 * There are processes times targets connections, and each takes a descriptor.
 * All endpoints of a process share one budget (rpc_config.descriptors), but
 * none can close another's connections. So each takes at most twice as many as
 * are left, which leaves some for later endpoints, and may always take a few.
 *
 * The happy path: a link with calls is in rpc->busy; one without, as long as it
 * has a connection, in rpc->idle. A link that needs room closes the least
 * recently used idle one, which sends GOODBYE.
 *
 * Possible failure modes are: all connections are in use (the link is queued;
 * one that fails to connect goes to the end of that queue).
 */
#include "rpc/internal.h"

#include "base/fd.h"

#include <utlist.h>

#define CLIENT_MIN 4u /* connections that an endpoint may always have */
#define SERVER_MIN 16u

void link_enlist(struct rpc_link *link, struct rpc_link **list)
{
    if (link->list != NULL)
        DL_DELETE(*link->list, link);
    link->list = list;
    if (list != NULL)
        DL_APPEND(*list, link);
}

void links_retire(struct rpc *rpc)
{
    struct rpc_link *link, *next;

    DL_FOREACH_SAFE (rpc->busy, link, next) {
        if (link->calls != NULL)
            continue;
        link->nsilent = 0;
        if (link->state == LINK_QUEUED)
            link->state = LINK_IDLE;
        link_enlist(link, link->peer != NET_PEER_NONE ? &rpc->idle : NULL);
    }
}

/* Send GOODBYE, which tells the server that no call will be repeated. */
static void say_goodbye(struct rpc_link *link)
{
    struct proto_header header = {.opcode = PROTO_OP_goodbye,
                                  .request = link->hello_number,
                                  .session = link->session,
                                  .floor = link->next_number,
                                  .target = link->address};

    if (link->state == LINK_READY && !link_is_cut(link))
        message_notice(link->rpc, &header, link->peer);
}

static void disconnect(struct rpc_link *link)
{
    link->is_resting = link->state == LINK_READY;
    link_drop_peer(link);
    link->state = LINK_IDLE;
    link->hello_tries = 0;
    link->hello_first = link->hello_number + 1;
}

bool links_close_oldest(struct rpc *rpc)
{
    struct rpc_link *link = rpc->idle;

    if (link == NULL)
        return false;
    say_goodbye(link);
    disconnect(link);
    return true;
}

void link_dismissed(struct rpc_link *link, uint64_t session)
{
    if (link->state != LINK_READY || session != link->session)
        return;
    if (link->calls != NULL)
        link_lost(link);
    else
        disconnect(link);
}

void rpc_leave(struct rpc *rpc)
{
    struct rpc_link *link;

    DL_FOREACH (rpc->busy, link)
        say_goodbye(link);
    DL_FOREACH (rpc->idle, link)
        say_goodbye(link);
}

/*
 * True if this endpoint may open another connection. A server leaves half of
 * the descriptors to its clients.
 */
static bool has_room(const struct rpc *rpc)
{
    bool is_server = rpc->config.serve != NULL;
    unsigned most = rpc->config.descriptors / (is_server ? 2 : 1);
    unsigned used = fd_peers(), own = rpc->nconnected;

    if (used < own) /* peers that refuse have a descriptor only now and then */
        used = own;
    return own < (is_server ? SERVER_MIN : CLIENT_MIN) ||
           (used < most && own < 2 * (most - used));
}

/*
 * True if the limit does not apply to this link: RDMA takes no descriptors, and
 * copies of one target must never wait.
 */
static bool is_exempt(const struct rpc_link *link)
{
    const struct rpc_config *config = &link->rpc->config;

    return config->descriptors == 0 || link->target->id == config->target ||
           net_caps(config->net)->is_rdma;
}

bool link_find_room(struct rpc_link *link)
{
    struct rpc *rpc = link->rpc;

    if (is_exempt(link))
        return true;
    if (link->state != LINK_QUEUED && rpc->has_queue)
        return false;
    while (!has_room(rpc))
        if (!links_close_oldest(rpc))
            return false;
    return true;
}
