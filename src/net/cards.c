/* SPDX-License-Identifier: BSD-3-Clause */
#include "net/cards.h"

#include "base/env.h"
#include "base/log.h"
#include "base/numa_pin.h"
#include "base/rdma.h"
#include "net/real.h"

static bool reaches_list(const struct nic *card, const char *list)
{
    uint32_t addresses[NIC_LIST_MAX];

    for (unsigned n = nic_list_parse(list, addresses); n-- > 0;)
        if (nic_reaches(card, addresses[n]))
            return true;
    return false;
}

/* An endpoint of libfabric has one card, which must lead to every server. */
static bool is_candidate(const struct net_config *config,
                         const struct nic *card)
{
    bool is_tcp = strcmp(config->provider, NET_TCP) == 0;
    char text[NIC_TEXT_MAX];
    const char *list;

    if (net_is_server(config) &&
        !nic_list_has(config->cards.own, nic_text(card->address, text)))
        return false;
    for (unsigned i = 0;
         (list = config->cards.of_server(config->cards.map, i)) != NULL; i++)
        if (reaches_list(card, list) == is_tcp)
            return is_tcp;
    return !is_tcp;
}

static bool has_server_with_several(const struct net_config *config)
{
    const char *list;

    for (unsigned i = 0;
         (list = config->cards.of_server(config->cards.map, i)) != NULL; i++)
        if (strchr(list, ',') != NULL)
            return true;
    return false;
}

void net_cards_find(const struct net_config *config, struct nics *cards_out)
{
    struct rdma_fault fault;
    char text[NIC_TEXT_MAX];
    struct nics all;

    cards_out->count = 0;
    if (config->cards.of_server == NULL ||
        !rdma_has_ip_cards(config->provider) ||
        (net_is_server(config) && config->cards.own == NULL) ||
        strncmp(config->cards.of_server(config->cards.map, 0), "127.", 4) == 0)
        return;
    nic_find_all(&all);
    for (unsigned i = 0; i < all.count; i++)
        if (is_candidate(config, &all.list[i]))
            cards_out->list[cards_out->count++] = all.list[i];
    if (cards_out->count == 1 && !has_server_with_several(config))
        cards_out->count = 0;
    for (unsigned i = 0; i < cards_out->count; i++) {
        struct nic *card = &cards_out->list[i];

        card->numa = numa_node_of_card(card->name);
        if (rdma_is_verbs(config->provider))
            card->is_up &=
                rdma_check_port(nic_text(card->address, text), &fault);
    }
}

void net_cards_choose(struct net_config *config)
{
    const struct nic *card;
    struct nics cards;

    net_cards_find(config, &cards);
    card = cards.count > 0 ? nic_choose(&cards, config->cards.turn) : NULL;
    if (card == NULL)
        return;
    if (!nic_is_wanted(card))
        log_warn("CAPSTAN_CARDS: none of '%s' is up and leads to the servers; "
                 "taking %s",
                 env_text(ENV_CARDS), card->name);
    config->card = *card;
}

static bool any_reaches(const struct nics *cards, uint32_t address)
{
    for (unsigned i = 0; i < cards->count; i++)
        if (cards->list[i].is_up && nic_reaches(&cards->list[i], address))
            return true;
    return false;
}

/* The ways begin with the addresses in our card's network. Over TCP a server of
 * this host is called at its first, by which the shortcut knows it. */
unsigned net_cards_route(const struct net *net, const char *list,
                         unsigned spread, unsigned tries,
                         char address_out[NIC_TEXT_MAX])
{
    const struct net_caps *caps = net_caps(net);
    uint32_t all[NIC_LIST_MAX], ways[NIC_LIST_MAX];
    unsigned count = nic_list_parse(list, all), nways = 0;
    struct nic card = caps->card;
    struct nics others = {.count = 0};
    char own[NIC_TEXT_MAX];

    address_out[0] = '\0';
    if (card.address == 0 || (caps->may_change_card && !caps->has_sides &&
                              nic_list_has(list, nic_text(card.address, own))))
        return 1;
    if (caps->may_change_card && !nic_is_up(&card))
        card.address = 0;
    if (caps->may_change_card && (tries > 0 || card.address == 0))
        nic_find_all(&others);
    for (unsigned i = 0; i < count; i++)
        if (nic_reaches(&card, all[i]))
            ways[nways++] = all[i];
    spread = nways > 0 ? (spread + ntohl(card.address)) % nways : 0;
    for (unsigned i = count; i-- > 0;)
        if (!nic_reaches(&card, all[i]) &&
            (i == 0 || any_reaches(&others, all[i])))
            ways[nways++] = all[i];
    if (nways > 0 && ways[(spread + tries) % nways] != all[0])
        nic_text(ways[(spread + tries) % nways], address_out);
    return tries == 0 ? count : nways;
}
