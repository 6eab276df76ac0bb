/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Spreads endpoints over a host's cards. A server listens on all of its own. Each
 * endpoint chooses one card, and calls servers at their addresses in that card's
 * network, so no transfer is split. Another card stands in where that one fails.
 *
 * Units    as base/nic.h.
 * Threads  the endpoint's owner.
 * Failure  without a choice, calls go to the first address as the routes lead.
 */
#ifndef CAPSTAN_NET_CARDS_H
#define CAPSTAN_NET_CARDS_H

#include "net/net.h"

/** List the cards among which an endpoint of config->provider chooses, also those
 *  that are down. There are none if one card leads to servers with one each. */
void net_cards_find(const struct net_config *config, struct nics *cards_out);

/** Set config->card, if there is a choice. */
void net_cards_choose(struct net_config *config);

/**
 * Choose the address at which to call a server.
 *
 * @param list    the server's.
 * @param spread  differs between its targets.
 * @param tries   calls in a row without an answer: each goes another way.
 * @param address_out  "" for the first of the list.
 * @return the number of ways.
 */
unsigned net_cards_route(const struct net *net, const char *list,
                         unsigned spread, unsigned tries,
                         char address_out[NIC_TEXT_MAX]);

#endif
