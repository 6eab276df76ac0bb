/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Peers, and operations that wait for a connection.
 *
 * The happy path: the first operation for a peer connects to it and waits in
 * the peer's line; net_poll() sends the line as soon as a connection is up.
 * Later operations go at once. The same name added twice is one peer with two
 * references.
 *
 * Possible failure modes are:
 *  - nobody listens, or the host is silent: connecting is repeated for
 *    LINK_NS, then the line ends: messages with the cause, the rest with
 *    ERR_LINK. The next operation connects anew. A server does not wait for a
 *    caller that listens no more, nor anybody for a descriptor;
 *  - a connection breaks: an operation that was started before the owner was
 *    told of others that died with it dies too. A reply must not go by the
 *    next connection when the RMA writes that it tells of were lost with this
 *    one;
 *  - a peer is removed while operations are under way: they end with ERR_LINK.
 */
#include "net/tcp/tcp.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define LINK_NS (2 * NS_PER_SEC)      /* a peer that does not accept is dead */
#define CALL_AGAIN_NS (5 * NS_PER_MS) /* after a call that was refused */
#define PEERS_MAX (1u << 20)

/* --- Adding and removing --- */

static struct tcp_peer *find_or_make(struct tcp_net *net,
                                     const struct tcp_name *name)
{
    struct tcp_peer *peer;

    HASH_FIND(hh, net->by_name, &name->address, name->len, peer);
    if (peer != NULL)
        return peer;
    peer = mem_calloc(1, sizeof(*peer));
    if (peer == NULL)
        return NULL;
    peer->name = *name;
    tcp_line_init(&peer->line);
    HASH_ADD_KEYPTR(hh, net->by_name, &peer->name.address, name->len, peer);
    return peer;
}

static void free_if_unused(struct tcp_net *net, struct tcp_peer *peer)
{
    if (peer->nrefs > 0 || peer->links != NULL)
        return;
    HASH_DEL(net->by_name, peer);
    free(peer);
}

/* Make sure that there is a free id, and room to give every id back. */
static bool reserve_id(struct tcp_net *net)
{
    size_t n = net->npeers + 1;

    if (net->nfree_ids > 0)
        return true;
    if (n > PEERS_MAX ||
        mem_reserve(&net->peers, &net->peers_room, n, sizeof(void *)) != 0 ||
        mem_reserve(&net->free_ids, &net->free_ids_room, n, sizeof(n)) != 0)
        return false;
    net->peers[net->npeers] = NULL;
    net->free_ids[net->nfree_ids++] = net->npeers++;
    return true;
}

static void choose_link(struct tcp_peer *peer)
{
    struct tcp_link *link = peer->links;

    while (link != NULL && !link->is_up)
        link = link->next_of_peer;
    peer->link = link;
}

int tcp_peer_insert(struct net *base, const void *bytes, size_t len,
                    uint64_t *peer_out)
{
    struct tcp_net *net = tcp_of(base);
    struct tcp_name name = {.len = (socklen_t)len};
    struct tcp_peer *peer;

    if (!tcp_address_is_valid(net, bytes, len))
        return -EINVAL;
    memcpy(&name.address, bytes, len);
    peer = reserve_id(net) ? find_or_make(net, &name) : NULL;
    if (peer == NULL)
        return -ENOMEM;
    if (tcp_name_has(&name, net->found_number))
        peer->told = net->name;
    if (peer->nrefs++ == 0) {
        peer->id = net->free_ids[--net->nfree_ids];
        net->peers[peer->id] = peer;
        choose_link(peer);
    }
    *peer_out = peer->id;
    return 0;
}

bool tcp_peer_adopt(struct tcp_net *net, struct tcp_link *link)
{
    link->peer = find_or_make(net, &link->name);
    if (link->peer != NULL)
        LL_PREPEND2(link->peer->links, link, next_of_peer);
    return link->peer != NULL;
}

void tcp_peer_disown(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_peer *peer = link->peer;

    LL_DELETE2(peer->links, link, next_of_peer);
    if (peer->link == link && peer->nrefs > 0) {
        choose_link(peer);
        if (link->is_up && net->ended != NULL && peer->prev_ended == NULL)
            DL_APPEND2(net->untold, peer, prev_ended, next_ended);
    } else if (peer->link == link) {
        peer->link = NULL;
    }
    free_if_unused(net, peer);
}

static void untell(struct tcp_net *net, struct tcp_peer *peer)
{
    if (peer->prev_ended != NULL)
        DL_DELETE2(net->untold, peer, prev_ended, next_ended);
    peer->prev_ended = NULL;
}

int tcp_peers_tell(struct tcp_net *net)
{
    struct tcp_peer *peer;
    int ntold = 0;

    for (; (peer = net->untold) != NULL; ntold++) {
        untell(net, peer);
        if (peer->link == NULL || !peer->link->is_up)
            net->ended(net->recv_ctx, peer->id);
    }
    return ntold;
}

/* Fail all waiting operations: messages with `rc`, others with -ERR_LINK. */
static void give_up(struct tcp_net *net, struct tcp_peer *peer, int rc)
{
    struct tcp_out *out;

    if (peer->line.first == NULL)
        return;
    DL_DELETE(net->waiting, peer);
    while ((out = tcp_line_take(&peer->line)) != NULL) {
        tcp_end(net, out->op, out->kind == TCP_MESSAGE ? rc : -ERR_LINK);
        tcp_out_free(net, out);
    }
}

/* Drop a reference to a peer; the last one also closes its link. */
void tcp_peer_remove(struct net *base, uint64_t id)
{
    struct tcp_net *net = tcp_of(base);
    struct tcp_peer *peer;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    if (--peer->nrefs > 0)
        return;
    net->peers[id] = NULL;
    net->free_ids[net->nfree_ids++] = id;
    untell(net, peer);
    give_up(net, peer, -ERR_LINK);
    if (peer->link != NULL)
        tcp_link_fail(net, peer->link, ECANCELED);
    else
        free_if_unused(net, peer);
}

/* Free all peers, after their links have ended. */
void tcp_peers_free(struct tcp_net *net)
{
    HASH_CLEAR(hh, net->by_name);
    for (size_t i = 0; i < net->npeers; i++) {
        if (net->peers[i] == NULL)
            continue;
        give_up(net, net->peers[i], -ERR_LINK);
        free(net->peers[i]);
    }
    free(net->peers);
    free(net->free_ids);
}

/* --- Operations --- */

static void call(struct tcp_net *net, struct tcp_peer *peer, uint64_t now_ns)
{
    peer->next_call_ns = now_ns + CALL_AGAIN_NS;
    tcp_call(net, peer);
}

static void wait_in_line(struct tcp_net *net, struct tcp_peer *peer,
                         struct tcp_out *out)
{
    uint64_t now_ns;

    if (peer->line.first == NULL) {
        now_ns = clock_now(net->clock);
        peer->give_up_ns = now_ns + LINK_NS;
        peer->cause = 0;
        DL_APPEND(net->waiting, peer);
        if (peer->link == NULL)
            call(net, peer, now_ns);
    }
    tcp_line_add(&peer->line, out);
}

int tcp_start(struct tcp_net *net, uint64_t id, const struct tcp_out *what,
              uint64_t key, uint64_t addr)
{
    struct tcp_peer *peer;
    struct tcp_link *link;
    struct tcp_out *out;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    link = peer->link;
    if (net->nops == TCP_OPS_MAX)
        return -EAGAIN;
    out = tcp_out_make(net, what, key, addr);
    if (out == NULL)
        return -EAGAIN;
    net->nops++;
    if (peer->untold > net->done_head) {
        tcp_end(net, out->op, -ERR_LINK);
        tcp_out_free(net, out);
    } else if (link == NULL || !link->is_up || peer->line.first != NULL) {
        wait_in_line(net, peer, out);
    } else {
        tcp_out_start(link, out);
        tcp_out_go(net, link, what->kind == TCP_WRITE);
    }
    return 0;
}

static void send_line(struct tcp_net *net, struct tcp_peer *peer)
{
    struct tcp_out *out;

    DL_DELETE(net->waiting, peer);
    while ((out = tcp_line_take(&peer->line)) != NULL)
        tcp_out_start(peer->link, out);
    tcp_out_go(net, peer->link, false);
}

/*
 * True if connecting is pointless: no descriptor is free, or a former caller
 * refuses. Replies to a killed job must not hold up those to others.
 */
static bool is_hopeless(const struct tcp_net *net, const struct tcp_peer *peer)
{
    return peer->link == NULL &&
           (peer->cause == -EMFILE || (peer->cause == -ECONNREFUSED &&
                                       net->is_server && peer->has_called));
}

void tcp_peers_connect(struct tcp_net *net)
{
    uint64_t now_ns = clock_now(net->clock);
    struct tcp_peer *peer, *next;

    DL_FOREACH_SAFE (net->waiting, peer, next) {
        if (peer->link != NULL && peer->link->is_up) {
            send_line(net, peer);
        } else if (is_hopeless(net, peer)) {
            give_up(net, peer, peer->cause);
        } else if (now_ns >= peer->give_up_ns) {
            log_info("fabric: a peer does not accept connections");
            give_up(net, peer, peer->cause != 0 ? peer->cause : -ETIMEDOUT);
            if (peer->link != NULL)
                tcp_link_fail(net, peer->link, ETIMEDOUT);
        } else if (peer->link == NULL && now_ns >= peer->next_call_ns) {
            call(net, peer, now_ns);
        }
    }
}
