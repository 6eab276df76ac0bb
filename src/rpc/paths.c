/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds another path when a connection moves no bytes.
 *
 * An answered HELLO proves little: a path may lose only large frames, and its
 * connection then falls silent at the first large message. So all links of an
 * endpoint avoid an address for a while after any of them has met silence there.
 * That needs a network on which calls can change their card.
 *
 * A client whose connections to a target keep falling silent also adds a plea to
 * its JOINs. A secondary passes that on to the primary, which may hand over
 * (server/copies/election/give_way.h). A copy must have answered between two of
 * the silences, or the client's own cable may have caused them.
 */
#include "rpc/internal.h"

#include "base/hash.h"
#include "net/cards.h"

#include <stdlib.h>

#define AVOID_NS (60 * NS_PER_SEC)

/* Return the entry of the link's address; one that is new replaces the oldest. */
static struct rpc_bad_path *find_bad(const struct rpc_link *link, bool creates)
{
    uint64_t node = hash_name(0, link_node(link), strlen(link_node(link)));
    struct rpc_bad_path *all = link->rpc->bad_paths, *oldest = all;

    for (struct rpc_bad_path *at = all; at < all + RPC_BAD_PATHS; at++) {
        if (at->node == node)
            return at;
        if (at->until_ns < oldest->until_ns)
            oldest = at;
    }
    if (!creates)
        return NULL;
    oldest->node = node;
    return oldest;
}

static bool has_other_cards(const struct rpc_link *link)
{
    return link->target->server->cards != NULL &&
           net_caps(link->rpc->config.net)->may_change_card;
}

static bool is_avoided(const struct rpc_link *link)
{
    const struct rpc_bad_path *bad = find_bad(link, false);

    return bad != NULL && bad->until_ns > clock_now(link->rpc->config.clock);
}

void path_note_silence(struct rpc_link *link)
{
    uint64_t now = clock_now(link->rpc->config.clock);

    if (link->nsilent++ == 0) {
        link->silent_ns = now;
        link->was_referred = false;
    }
    link->may_plead = link->was_referred;
    /* A first HELLO may only have met a server that is starting. */
    if ((link->has_joined || link->unreached != 0) &&
        link->unreached != -ECONNREFUSED && link->peer != NET_PEER_NONE &&
        has_other_cards(link))
        find_bad(link, true)->until_ns = now + AVOID_NS;
}

/* Set the link's address to one of its ways. @return the number of ways. */
static unsigned take_way(struct rpc_link *link, unsigned way)
{
    return net_cards_route(link->rpc->config.net, link->target->server->cards,
                           (unsigned)atoi(link->target->service), way,
                           link->card);
}

/* Return the first way that is not avoided, or else the one that failed first. */
static unsigned best_way(struct rpc_link *link)
{
    uint64_t now = clock_now(link->rpc->config.clock), best_ns = UINT64_MAX;
    unsigned best = 0;

    for (unsigned way = 0; way < take_way(link, way); way++) {
        const struct rpc_bad_path *bad = find_bad(link, false);

        if (bad == NULL || bad->until_ns <= now)
            return way;
        if (bad->until_ns < best_ns) {
            best_ns = bad->until_ns;
            best = way;
        }
    }
    return best;
}

void path_choose(struct rpc_link *link)
{
    unsigned copy = link->target->copy % COPIES_MAX;
    unsigned tries = link->card_tries[copy]++, nways = 1;

    link->card[0] = '\0';
    if (link->target->server->cards != NULL) {
        if (tries == 0)
            link->first_way[copy] = (uint8_t)best_way(link);
        nways = take_way(link, link->first_way[copy] + tries);
    }
    link->has_untried_card = tries + 1 < nways;
    if (tries > 0 && tries < nways)
        link->unreached = 0; /* that was another card */
}

/*
 * A link between copies changes its card at the first silence, before a lease can
 * end. Any other waits longer, unless its address is known to be bad.
 */
bool path_must_change(struct rpc_link *link)
{
    char card[NIC_TEXT_MAX];
    bool has_better = false;

    if (link->state != LINK_HELLO || link->peer == NET_PEER_NONE ||
        !has_other_cards(link) ||
        (link->target->id != link->rpc->config.target && !is_avoided(link)))
        return false;
    memcpy(card, link->card, sizeof(card));
    for (unsigned way = 0; way < take_way(link, way); way++)
        has_better |= strcmp(link->card, card) != 0 && !is_avoided(link);
    memcpy(link->card, card, sizeof(card));
    return has_better;
}

/* Copy a request that may name our memory. @return its key there, or NULL. */
static uint64_t *copy_keyed(const struct rpc_call *call, union proto_req *room)
{
    switch (call->opcode) {
    case PROTO_OP_read:
    case PROTO_OP_read_leased:
        memcpy(room, call->req, sizeof(room->read));
        return &room->read.key;
    case PROTO_OP_gather:
    case PROTO_OP_gather_unchecked:
        memcpy(room, call->req, sizeof(room->gather));
        return &room->gather.key;
    case PROTO_OP_lookup_open:
        memcpy(room, call->req, sizeof(room->lookup_open));
        return &room->lookup_open.key;
    case PROTO_OP_write:
        memcpy(room, call->req, sizeof(room->write));
        return &room->write.key;
    case PROTO_OP_copy_object:
        memcpy(room, call->req, sizeof(room->copy_object));
        return &room->copy_object.key;
    default:
        return NULL;
    }
}

int path_request(const struct rpc_call *call, union proto_req *room,
                 const union proto_req **req_out)
{
    struct net *net = call->link->rpc->config.net;
    uint64_t *key = net_caps(net)->has_sides ? copy_keyed(call, room) : NULL;

    *req_out = key != NULL ? room : call->req;
    return key != NULL ? net_key_for(net, call->link->peer, key) : 0;
}

bool path_needs_plea(const struct rpc_link *link)
{
    return link->rpc->config.serve == NULL && link->first != NULL &&
           link->nsilent > 0 && link->may_plead &&
           clock_now(link->rpc->config.clock) >= link->silent_ns + RPC_PLEA_NS;
}

bool rpc_has_plea(const struct rpc *rpc)
{
    return clock_now(rpc->config.clock) < rpc->plea_ns;
}

/*
 * Tests of a path.
 */

struct proto_bytes rpc_padding(void)
{
    static const uint8_t zeros[PROTO_PADDING];

    return (struct proto_bytes){zeros, sizeof(zeros)};
}

void path_serve_echo(struct rpc *rpc, struct rpc_request *request)
{
    const union proto_rep rep = {
        .echo = {.resent = net_resent(rpc->config.net, request->session->peer),
                 .padding = request->body.echo.padding}};

    rpc_reply(request, 0, &rep, NULL);
}

uint64_t rpc_packets_resent(const struct rpc *rpc, uint16_t target,
                            unsigned place)
{
    const struct rpc_link *link =
        link_find(rpc, target | (uint64_t)place << 16);

    return link != NULL && link->peer != NET_PEER_NONE
               ? net_resent(rpc->config.net, link->peer)
               : 0;
}
