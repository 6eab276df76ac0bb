/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan up` chooses between RDMA and TCP, by its options and the hosts' cards.
 *
 * Possible failure modes are: RDMA is demanded and a host has none; --rdma
 * contradicts --provider.
 */
#include "admin/deploy/up.h"

#include <stdio.h>
#include <string.h>

#include "admin/deploy/copies.h"
#include "admin/status/hardware.h"
#include "console/tool.h"

#define PATHS_MS 5000

bool up_take_cards(struct up *up)
{
    char why[CARDS_WHY_MAX];

    up->seeks_cards = false;
    up->may_drop_rdma = cards_choose(&up->shape, &up->hosts, up->cards, why);
    for (unsigned i = 0; i == 0 || i < up->hosts.count; i++)
        if (up->cards[i].has_device && !up->may_drop_rdma)
            memcpy(up->why_tcp, why, sizeof(why));
    return up->may_drop_rdma;
}

enum up_outcome up_drop_rdma(struct up *up)
{
    tool_error("up", "the cluster does not come up with RDMA; trying TCP");
    snprintf(up->why_tcp, sizeof(up->why_tcp), "RDMA has failed, see above");
    cards_drop(&up->shape, &up->hosts);
    up->may_drop_rdma = false;
    up->deadline_ns = tool_now_ns() + up->wait_ns;
    return UP_IN_USE;
}

/* Packets may be lost to other traffic, which is no cause to give up a network. */
static void take_bad_path(void *ctx, const char *server, const char *address,
                          enum capstan_path_fault fault)
{
    struct up *up = ctx;
    bool is_dropped = fault != CAPSTAN_PATH_LOSSY &&
                      cards_forget_further(&up->hosts, up->cards, address);

    tool_error(server, "card %s %s%s", address, hardware_say_path(fault),
               is_dropped ? ", so its network is left out" : "");
}

bool up_test_cards(struct up *up)
{
    struct tool_place place = {.root = up->root};
    struct capstan_session *session;

    up->tests_further = false;
    if (tool_session_open(&place, &session) != TOOL_OK)
        return false;
    capstan_paths_test(session, PATHS_MS, take_bad_path, up);
    capstan_session_close(&session);
    return cards_choose_further(&up->hosts, up->cards);
}

static int find_cards(struct up *up)
{
    struct hosts_task task = up_task(up);

    task.cards = up->cards;
    if (up->hosts.count > 0)
        return hosts_find_cards(&task);
    cards_find(up->shape.provider,
               up->shape.targets + deploy_copies_each(&up->shape), up->cards);
    return 0;
}

/* Choose RDMA cards or fail, when the user has asked for RDMA. */
static int demand_cards(struct up *up)
{
    char why[CARDS_WHY_MAX];

    if (find_cards(up) != 0)
        return -1;
    if (cards_choose(&up->shape, &up->hosts, up->cards, why))
        return 0;
    return tool_fail("RDMA", "%s", why);
}

/* Refuse an --rdma that contradicts the provider. The option adds RDMA to TCP;
 * with verbs, `on` finds the cards' addresses again. */
static int check_rdma_option(const struct up *up,
                             const struct up_options *options)
{
    if (options->rdma == NULL ||
        strcmp(up->shape.provider, "capstan-tcp") == 0 ||
        rdma_is_verbs(up->shape.provider) == (strcmp(options->rdma, "on") == 0))
        return 0;
    return tool_fail("--rdma", "cannot be %s with provider '%s'", options->rdma,
                     up->shape.provider);
}

int up_choose_network(struct up *up, const struct up_options *options)
{
    if (up->shape.has_slingshot)
        return 0;
    if (check_rdma_option(up, options) != 0)
        return -1;
    up->seeks_further = rdma_has_ip_cards(up->shape.provider);
    if (rdma_is_verbs(up->shape.provider) ||
        (options->rdma != NULL && strcmp(options->rdma, "on") == 0))
        return demand_cards(up);
    if (options->rdma != NULL || options->provider != NULL)
        return 0;
    up->seeks_cards = up->hosts.count > 0;
    if (up->hosts.count == 0 && up->shape.auth != AUTH_NONE &&
        find_cards(up) == 0)
        up_take_cards(up);
    return 0;
}

int up_change_network(struct up *up, const struct up_options *options)
{
    static char before[HOSTS_MAX][RDMA_ADDRESS_MAX];
    unsigned count = up->hosts.count > 0 ? up->hosts.count : 1, same = 0;
    bool had_slingshot = up->shape.has_slingshot;

    if (options->rdma == NULL ||
        (had_slingshot && strcmp(options->rdma, "on") == 0))
        return 0;
    up->shape.has_slingshot = false;
    for (unsigned i = 0; i < count; i++)
        memcpy(before[i], cards_address(&up->shape, i), RDMA_ADDRESS_MAX);
    cards_drop(&up->shape, &up->hosts);
    if (up_choose_network(up, options) != 0)
        return -1;
    for (unsigned i = 0; i < count; i++)
        same += strcmp(before[i], cards_address(&up->shape, i)) == 0;
    if (same == count && !had_slingshot)
        return 0;
    puts("the network changes: all servers are started anew");
    fflush(stdout);
    return up_renumber(up);
}
