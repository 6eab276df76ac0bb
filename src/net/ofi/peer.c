/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Peers on libfabric, and operations that wait for a link.
 *
 * The happy path: a name becomes an entry of the address vector; the provider
 * connects when the first operation comes. Until it takes that operation, it
 * and all behind it wait in the peer's line, and net_poll() offers the first
 * again, at growing intervals.
 *
 * The same name added twice is one peer with two references: some providers
 * forget an address at its first removal, however often it was inserted.
 *
 * Possible failure modes are:
 *  - nobody listens, or the host is silent: providers report neither (they say
 *    "again" for ever), so a line that has not moved for LINK_NS ends with
 *    ERR_LINK. The next operation connects anew;
 *  - a peer is removed while operations are under way: those in line end with
 *    ERR_LINK at the next poll, those posted when the provider says so;
 *  - a verbs connection breaks: ofi_rxm would keep it. A server closes it; a
 *    caller gets a new port when it looks the peer up again (port.c), so it
 *    remembers the peers that it has called;
 *  - a name from outside that is none: refused before the provider sees it.
 */
#include "net/ofi/ofi.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <netinet/in.h>
#include <string.h>
#include <utlist.h>

#define LINK_NS (2 * NS_PER_SEC) /* a link that takes nothing is dead */
#define NAP_MIN_NS (20 * NS_PER_US)
#define NAP_MAX_NS (5 * NS_PER_MS)
/* Only whole operations show progress, and a slow link needs time for one. */
#define STALL_NS (3 * NS_PER_SEC)
#define PEERS_MAX (1u << 20)

/* --- Adding and removing --- */

/* True if the name is a valid address in our provider's format. */
static bool is_name(const struct ofi_net *net, const void *name, size_t len)
{
    struct sockaddr_in in;
    struct sockaddr_in6 in6;

    if (net->info->addr_format == FI_ADDR_STR)
        return strnlen(name, len) == len - 1;
    if (len != net->ports[0].name_len)
        return false;
    switch (net->info->addr_format) {
    case FI_SOCKADDR_IN:
        if (len != sizeof(in))
            return false;
        memcpy(&in, name, sizeof(in));
        return in.sin_family == AF_INET && in.sin_port != 0;
    case FI_SOCKADDR_IN6:
        if (len != sizeof(in6))
            return false;
        memcpy(&in6, name, sizeof(in6));
        return in6.sin6_family == AF_INET6 && in6.sin6_port != 0;
    default:
        return true;
    }
}

/* Find a peer by name. *id_out is its id, else a free id or net->npeers. */
static struct ofi_peer *find(const struct ofi_net *net,
                             const struct ofi_port *port, const void *name,
                             size_t len, size_t *id_out)
{
    size_t hole = net->npeers;

    for (size_t i = 0; i < net->npeers; i++) {
        struct ofi_peer *peer = net->peers[i];

        if (peer == NULL) {
            hole = i;
        } else if (peer->port == port && peer->name_len == len &&
                   memcmp(peer->name, name, len) == 0) {
            *id_out = i;
            return peer;
        }
    }
    *id_out = hole;
    return NULL;
}

static int grow(struct ofi_net *net)
{
    struct ofi_peer **peers;

    if (net->npeers == PEERS_MAX)
        return -ENOMEM;
    peers = mem_grow(net->peers, net->npeers + 1, sizeof(struct ofi_peer *));
    if (peers == NULL)
        return -ENOMEM;
    net->peers = peers;
    net->peers[net->npeers++] = NULL;
    return 0;
}

/* Strip the suffix that ofi_resolve() gives names. @return true if found. */
static bool take_mark(const struct ofi_net *net, const char *name,
                      size_t *len_inout)
{
    size_t len = net->ports[0].name_len;

    if (!net->is_verbs || *len_inout != len + sizeof(net->called_mark) ||
        memcmp(name + len, &net->called_mark, sizeof(net->called_mark)) != 0)
        return false;
    *len_inout = len;
    return true;
}

int ofi_peer_insert(struct net *base, const void *name, size_t len,
                    uint64_t *peer_out)
{
    struct ofi_net *net = ofi_of(base);
    bool is_called = take_mark(net, name, &len);
    struct ofi_port *port = is_called ? net->caller : &net->ports[0];
    struct ofi_peer *peer;
    size_t id;

    if (port->ep == NULL)
        return -ENOMEM;
    if (len == 0 || len >= NET_NAME_MAX || !is_name(net, name, len))
        return -EINVAL;
    peer = find(net, port, name, len, &id);
    if (peer == NULL) {
        if (id == net->npeers && grow(net) != 0)
            return -ENOMEM;
        peer = mem_calloc(1, sizeof(*peer));
        if (peer == NULL)
            return -ENOMEM;
        memcpy(peer->name, name, len);
        peer->name_len = len;
        peer->id = id;
        peer->port = port;
        peer->connection = net->is_verbs ? ++net->nconnections : 0;
        net_line_init(&peer->line);
        if (fi_av_insert(port->av, peer->name, 1, &peer->addr, 0, NULL) != 1) {
            free(peer);
            return -ENOMEM;
        }
        net->peers[id] = peer;
    }
    peer->is_called |= is_called;
    peer->nrefs++;
    if (peer->hang_up.is_under_way) /* new operations will wait for that */
        ofi_hang_up_start(net, peer);
    *peer_out = id;
    return 0;
}

/* The posted operations still end, but their errors fail no later ones. */
static void disown_posted(struct ofi_peer *peer)
{
    for (struct ofi_slot *slot = peer->posted; slot != NULL; slot = slot->next)
        slot->peer = NULL;
    peer->posted = NULL;
}

static void forget(struct ofi_net *net, struct ofi_peer *peer)
{
    disown_posted(peer);
    if (peer->port != NULL)
        fi_av_remove(peer->port->av, &peer->addr, 1, 0);
    net->peers[peer->id] = NULL;
    free(peer);
}

void ofi_peer_remove(struct net *base, uint64_t id)
{
    struct ofi_net *net = ofi_of(base);
    struct ofi_peer *peer;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    if (--peer->nrefs > 0)
        return;
    ofi_peer_fail(net, peer);
    if ((peer->is_called || peer->is_refused) && peer->port != NULL)
        return;
    if (net->must_hang_up && net->is_server && peer->port != NULL) {
        ofi_hang_up_start(net, peer);
        disown_posted(peer);
    } else {
        forget(net, peer);
    }
}

void ofi_peers_free(struct ofi_net *net)
{
    for (size_t i = 0; i < net->npeers; i++)
        free(net->peers[i]);
    free(net->peers);
}

/* --- Waiting for a link --- */

void ofi_peer_wait(struct ofi_net *net, struct ofi_peer *peer,
                   struct net_op *op)
{
    uint64_t now_ns;

    if (peer->line.first == NULL) {
        now_ns = clock_now(net->clock);
        peer->nap_ns = NAP_MIN_NS;
        peer->next_try_ns = now_ns + peer->nap_ns;
        peer->give_up_ns = now_ns + LINK_NS;
        DL_APPEND(net->waiting, peer);
    }
    net_line_add(&peer->line, op);
}

void ofi_peer_fail(struct ofi_net *net, struct ofi_peer *peer)
{
    struct net_op *op;

    if (peer->line.first == NULL)
        return;
    DL_DELETE(net->waiting, peer);
    while ((op = net_line_take(&peer->line)) != NULL)
        ofi_end_later(net, op, -ERR_LINK);
}

/* Post a peer's queued operations until -EAGAIN. @return how many it took. */
static int offer(struct ofi_net *net, struct ofi_peer *peer)
{
    int ntaken = 0, rc;
    struct net_op *op;

    for (; (op = peer->line.first) != NULL; ntaken++) {
        rc = ofi_post(net, peer, op, ofi_start_of(op));
        if (rc == -EAGAIN)
            return ntaken;
        net_line_take(&peer->line);
        if (rc != 0)
            ofi_end_later(net, op, rc);
    }
    DL_DELETE(net->waiting, peer);
    return ntaken;
}

int ofi_peers_retry(struct ofi_net *net)
{
    uint64_t now_ns = clock_now(net->clock);
    struct ofi_peer *peer, *next;
    int ntaken = 0, n;

    DL_FOREACH_SAFE (net->waiting, peer, next) {
        if (now_ns < peer->next_try_ns)
            continue;
        n = offer(net, peer);
        ntaken += n;
        if (n > 0) {
            ofi_abort_at_kill(net, peer); /* it may have connected anew */
            peer->nap_ns = NAP_MIN_NS;
            peer->give_up_ns = now_ns + LINK_NS;
        } else if (now_ns >= peer->give_up_ns) {
            log_info("peer %llu: no link", (unsigned long long)peer->id);
            ofi_peer_break(net, peer);
        }
        peer->next_try_ns = now_ns + peer->nap_ns;
        if (peer->nap_ns < NAP_MAX_NS)
            peer->nap_ns *= 2;
    }
    return ntaken;
}

/* --- Connections that broke --- */

/*
 * Close a server's connection by removing and reinserting the address (lib.c).
 */
static void disconnect(struct ofi_peer *peer)
{
    fi_av_remove(peer->port->av, &peer->addr, 1, 0);
    if (fi_av_insert(peer->port->av, peer->name, 1, &peer->addr, 0, NULL) != 1)
        peer->port = NULL;
}

void ofi_peer_hung_up(struct ofi_net *net, struct ofi_peer *peer)
{
    if (peer->is_refused)
        return;
    if (peer->nrefs > 0)
        disconnect(peer);
    else
        forget(net, peer);
}

void ofi_peer_break(struct ofi_net *net, struct ofi_peer *peer)
{
    ofi_peer_fail(net, peer);
    if (!net->is_verbs || !peer->is_connected)
        return;
    peer->is_connected = false;
    peer->is_broken = true;
    peer->connection = ++net->nconnections;
    if (net->is_server && peer->port != NULL && !ofi_interface_is_down(net))
        disconnect(peer);
}

uint64_t ofi_stalled(struct net *base, uint64_t id)
{
    struct ofi_net *net = ofi_of(base);
    struct ofi_peer *peer = net->peers[id];
    uint64_t idle_ns = net_progress_look(&peer->progress, peer->posted != NULL,
                                         peer->nended, clock_now(net->clock));

    return net->info->ep_attr->protocol == FI_PROTO_RXM && idle_ns >= STALL_NS
               ? idle_ns
               : 0;
}

void ofi_reset(struct net *base, uint64_t id)
{
    struct ofi_net *net = ofi_of(base);
    struct ofi_peer *peer = net->peers[id];

    peer->progress.since_ns = 0;
    ofi_peer_break(net, peer);
    if (net->is_verbs || peer->is_refused || peer->posted == NULL ||
        peer->port == NULL)
        return;
    if (net->must_hang_up && net->is_server)
        ofi_hang_up_start(net, peer);
    else
        disconnect(peer);
}

/*
 * True if the connection to this address is broken, or has stalled for LINK_NS:
 * a card may take a minute to fail an operation.
 */
bool ofi_peer_needs_port(struct ofi_net *net, const void *name, size_t len)
{
    size_t id;
    const struct ofi_peer *peer = find(net, net->caller, name, len, &id);

    return peer != NULL &&
           (peer->is_broken ||
            (peer->posted != NULL &&
             clock_now(net->clock) - peer->moved_ns >= LINK_NS));
}

void ofi_peers_detach(struct ofi_net *net, const struct ofi_port *port)
{
    for (size_t i = 0; i < net->npeers; i++) {
        struct ofi_peer *peer = net->peers[i];

        if (peer == NULL || peer->port != port)
            continue;
        ofi_peer_fail(net, peer);
        peer->port = NULL;
        peer->connection = ++net->nconnections;
        if (peer->nrefs == 0) {
            net->peers[i] = NULL;
            free(peer);
        }
    }
}
