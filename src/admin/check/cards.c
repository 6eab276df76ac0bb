/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Shows which cards this host's programs choose from, and which of them a program
 * takes that is started as this command was.
 */
#include "admin/check/check.h"

#include <stdio.h>
#include <string.h>

#include "base/env.h"
#include "base/rdma.h"
#include "map/cluster.h"
#include "net/cards.h"

static void describe(struct check *check, const struct nic *card,
                     bool is_chosen)
{
    char text[NIC_TEXT_MAX], address[32] = "", numa[32] = "";
    size_t len = strlen(check->cards);

    if (!card->is_up) {
        check_add(check, "look at its cable and port", "card %s is down",
                  card->name);
        return;
    }
    if (is_chosen && !nic_is_wanted(card))
        check_add(
            check, "correct it, or unset it",
            "CAPSTAN_CARDS: none of '%.100s' is up and leads to the servers",
            env_text(ENV_CARDS));
    if (card->address != 0)
        snprintf(address, sizeof(address), ", %s",
                 nic_text(card->address, text));
    if (card->numa >= 0)
        snprintf(numa, sizeof(numa), ", NUMA node %d", card->numa);
    snprintf(check->cards + len, sizeof(check->cards) - len,
             "card %s%s%s: %s\n", card->name, address, numa,
             is_chosen             ? "this process takes it"
             : nic_is_wanted(card) ? "for other processes"
                                   : "not in CAPSTAN_CARDS");
}

static void drop_message(void *ctx, struct net *net, void *buffer, size_t len)
{
    net_release(net, buffer);
}

/* Only libfabric knows the cards that have no IP address. */
static void ask_provider(struct check *check, struct net_config config)
{
    char why[NET_WHY_MAX];
    struct net *net;

    config.message_max = 64;
    config.receives = 1;
    config.recv = drop_message;
    config.why = why;
    if (net_open(&net_ofi, &config, &net) != 0)
        return;
    if (net_caps(net)->card.is_up)
        describe(check, &net_caps(net)->card, true);
    net_close(net);
}

void check_cards(struct check *check, const struct capstan_session *session,
                 const struct cluster *map)
{
    const struct net_config config = {
        .provider =
            map->rdma_provider != NULL ? map->rdma_provider : map->provider,
        .cards = {NULL, cluster_cards, map, nic_turn()}};
    const struct nic *chosen;
    struct nics cards;
    const char *why;

    if (map->rdma_provider != NULL && !capstan_session_uses_rdma(session, &why))
        return;
    if (rdma_is_card(config.provider) && !rdma_has_ip_cards(config.provider))
        ask_provider(check, config);
    net_cards_find(&config, &cards);
    chosen = nic_choose(&cards, config.cards.turn);
    for (unsigned i = 0; i < cards.count; i++)
        describe(check, &cards.list[i], &cards.list[i] == chosen);
}
