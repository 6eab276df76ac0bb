/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Bytes that are sent before the peer reads them.
 *
 * A message may lead its receiver to read memory of the sender: a write request
 * does. The happy path: the sender offers that memory. A frame in front of the
 * message announces the offer, and the bytes follow the message at once. The
 * receiver's RMA read then sends nothing, but takes the bytes that are on their
 * way. Consecutive reads share them, in whatever pieces.
 *
 * This saves writes over 48 KiB a round trip. With longer messages instead,
 * servers would need as many large buffers as requests. A server without a free
 * buffer skips the bytes, and receives them twice.
 *
 * An offer has at least 32 KiB, in one frame. A read takes its bytes if it begins
 * where the offer does, or where the last such read ended.
 *
 * Possible failure modes are:
 *  - no such read comes soon: the receiver has no buffer free, or reports an
 *    error. The bytes are skipped, so that the frames behind them get through,
 *    and a later read asks for them. A sender whose offers are in vain makes
 *    fewer;
 *  - the sender closes the registration before all bytes are sent: the rest,
 *    which was announced, goes from a copy.
 */
#include "net/tcp/tcp.h"

#include <errno.h>

#define TURNS 3u /* polls for which the bytes wait for a read */

/* --- The sender --- */

/* The memory of a key, if it has so much. */
static struct net_mr *find_mr(const struct tcp_net *net, uint64_t key,
                              uint64_t addr, size_t len)
{
    struct net_mr *mr;

    HASH_FIND(hh, net->mrs, &key, sizeof(key), mr);
    return mr == NULL || len > mr->len || addr > mr->len - len ? NULL : mr;
}

/* Were the last offers taken? */
static bool is_worth_it(struct tcp_link *link)
{
    if (link->offered_key != 0)
        spin_end(&link->offers, true);
    link->offered_key = 0;
    return spin_begin(&link->offers);
}

void tcp_offer(struct tcp_net *net, uint64_t id, uint64_t key, uint64_t addr,
               size_t len)
{
    struct tcp_link *link = net->peers[id]->link;
    struct net_mr *mr = find_mr(net, key, addr, len);
    struct tcp_out *head;

    if (link == NULL || !link->is_up || net->peers[id]->line.first != NULL ||
        link->offered != NULL || mr == NULL || len < TCP_OFFER_MIN ||
        !is_worth_it(link))
        return;
    head = tcp_out_make(net, &(struct tcp_out){.kind = TCP_OFFER, .len = len},
                        key, addr);
    if (head == NULL)
        return;
    link->offered = tcp_out_make(net,
                                 &(struct tcp_out){.kind = TCP_OFFERED,
                                                   .memory = mr->memory + addr,
                                                   .len = len,
                                                   .mr = mr},
                                 0, 0);
    if (link->offered == NULL) {
        tcp_out_free(net, head);
        return;
    }
    tcp_out_queue(link, head);
    link->offered_key = key;
    mr->offered = len;
}

void tcp_offer_follow(struct tcp_link *link)
{
    if (link->offered != NULL)
        tcp_out_queue(link, link->offered);
    link->offered = NULL;
}

static void keep(struct tcp_link *link, struct tcp_out *out, struct net_mr *mr)
{
    if (out->kind != TCP_OFFERED || out->mr != mr || !tcp_out_keep(link, out))
        return;
    out->mr = NULL;
    mr->nusers--;
}

void tcp_offers_keep(struct tcp_link *link, struct net_mr *mr)
{
    if (link->offered != NULL)
        keep(link, link->offered, mr);
    for (struct tcp_out *out = link->out.first; out != NULL; out = out->next)
        keep(link, out, mr);
}

/* The peer may send by another link than we do. One that asks piece by piece is
 * pacing us, and would skip the next offers too. */
void tcp_offer_was_vain(struct tcp_net *net, struct net_mr *mr, size_t len)
{
    struct tcp_link *link = mr->offered > 0 ? net->links : NULL;
    bool is_paced = len < mr->offered;

    mr->offered = 0;
    for (; link != NULL; link = link->next)
        if (link->offered_key == mr->key) {
            link->offered_key = 0;
            spin_end(&link->offers, false);
            if (is_paced)
                link->offers.doubt = SPIN_TRUST_MAX;
        }
}

/* --- The receiver --- */

int tcp_offer_begin(struct tcp_link *link)
{
    struct tcp_offer *offer = &link->offer;

    if (offer->coming > 0 || link->head.len < TCP_OFFER_MIN)
        return EPROTO;
    offer->key = link->head.key;
    offer->addr = link->head.addr;
    offer->free = offer->coming = link->head.len;
    offer->turns = 0;
    link->head.len = 0;
    return 0;
}

bool tcp_offer_take(struct tcp_link *link, struct tcp_out *read, uint64_t key,
                    uint64_t addr)
{
    struct tcp_offer *offer = &link->offer;

    if (offer->free < read->len || offer->key != key || offer->addr != addr ||
        read->len == 0)
        return false;
    offer->free -= read->len;
    offer->addr += read->len;
    tcp_line_add(&offer->reads, read);
    return true;
}

/* For the next read, or, if there is none, for nobody. */
static void begin_part(struct tcp_link *link)
{
    const struct tcp_out *read = link->offer.reads.first;

    link->to = read == NULL ? NULL : read->memory;
    link->head.len = read == NULL ? link->offer.coming : read->len;
    if (read == NULL)
        link->offer.free = 0;
}

int tcp_offered_begin(struct tcp_link *link)
{
    struct tcp_offer *offer = &link->offer;

    if (offer->coming == 0 || link->head.len != offer->coming)
        return EPROTO;
    if (offer->reads.first == NULL && offer->turns++ < TURNS)
        return EAGAIN;
    begin_part(link);
    return 0;
}

void tcp_offered_end(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_out *read =
        link->to == NULL ? NULL : tcp_line_take(&link->offer.reads);

    link->offer.coming -= link->head.len;
    if (read != NULL) {
        tcp_end(net, read->op, 0);
        tcp_out_free(net, read);
    }
    if (link->offer.coming == 0)
        return;
    begin_part(link);
    link->left = (size_t)link->head.len;
}
