/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Endpoints on a real network: the configured provider chooses the driver, and
 * processes of one machine get their shortcut in front of it. Where a cluster
 * has RDMA beside TCP, servers listen on both and clients choose.
 */
#include "net/real.h"

#include "base/env.h"
#include "base/rdma.h"
#include "net/cards.h"
#include "net/local/local.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define RECEIVES_MAX 65536

static bool is_sane(const struct net_config *config)
{
    return config->provider != NULL && config->recv != NULL &&
           config->message_max > 0 && config->receives > 0 &&
           config->receives <= RECEIVES_MAX;
}

/* Choose the driver: ours for "capstan-tcp" and "shm", else libfabric. */
static const struct net_driver *find_driver(const char *provider)
{
    return strcmp(provider, NET_TCP) == 0 || strcmp(provider, "shm") == 0
               ? &net_tcp
               : &net_ofi;
}

int net_open_one(const struct net_config *config, struct net **net_out)
{
    const struct net_driver *driver = find_driver(config->provider);

    return config->no_shortcut ? driver->open(config, net_out)
                               : local_open(driver, config, net_out);
}

/* A client of libfabric that has chosen among cards can fall back on the others. */
static int open_chosen(const struct net_config *config, struct net **net_out)
{
    return config->card.address != 0 &&
                   find_driver(config->provider) == &net_ofi
               ? net_multi_open(NULL, config, net_out)
               : net_open_one(config, net_out);
}

/*
 * True if nothing names this process's virtual network, as in a batch script.
 * The provider would fail, or take the first network of any step that the user
 * has on this host, in which no server answers: fi_cxi(7), "Authorization Keys".
 */
static bool lacks_slingshot(const char *provider)
{
    return strcmp(provider, RDMA_SLINGSHOT) == 0 &&
           env_text(ENV_SLINGSHOT) == NULL && getenv("SLINGSHOT_VNIS") == NULL;
}

/*
 * Open a client's RDMA endpoint on its chosen card, or else on that by which the
 * route to the server leaves. A host without a card does not load libfabric.
 */
static int open_rdma_client(struct net_config config, struct net **net_out)
{
    char source[NI_MAXHOST];
    struct rdma_fault fault = {"", ""};

    config.toward = &config.rdma.node;
    config.toward_count = 1;
    if (lacks_slingshot(config.provider)) {
        net_explain(&config, NET_NO_SLINGSHOT);
        return -ENODATA;
    }
    if (rdma_is_verbs(config.provider) && !rdma_check_port(NULL, &fault)) {
        net_explain(&config, "%s", fault.text);
        return -ENODATA;
    }
    /* A private libfabric (ofi/lib.c) has run only over verbs. */
    if (rdma_is_card(config.provider) && !rdma_is_verbs(config.provider) &&
        net_ofi_has_parents_card()) {
        net_explain(&config, "this process was forked from one with libfabric");
        return -ENOTSUP;
    }
    net_cards_choose(&config);
    if (config.card.address != 0) {
        nic_text(config.card.address, source);
    } else if (!net_source_find(&config, source)) {
        net_explain(&config, "no route to %s", config.rdma.node);
        return -EHOSTUNREACH;
    }
    if (rdma_is_verbs(config.provider) && !rdma_check_port(source, &fault)) {
        net_explain(&config, "the route to %s leaves by no working RDMA device",
                    config.rdma.node);
        return -EHOSTUNREACH;
    }
    config.node = source;
    return open_chosen(&config, net_out);
}

/* Open an endpoint in a cluster that has one network. */
static int open_single(struct net_config config, struct net **net_out)
{
    bool is_fabric = find_driver(config.provider) == &net_ofi;
    char source[NIC_TEXT_MAX];

    if (is_fabric && config.cards.own != NULL)
        return net_multi_open(NULL, &config, net_out);
    net_cards_choose(&config);
    if (config.card.address != 0 && config.node == NULL)
        config.node = nic_text(config.card.address, source);
    return open_chosen(&config, net_out);
}

static int real_open(const struct net_config *config, struct net **net_out)
{
    struct net_config first = *config, second = *config;

    if (!is_sane(config))
        return -EINVAL;
    if (config->rdma.provider == NULL)
        return open_single(*config, net_out);
    first.rdma.provider = first.cards.own = NULL;
    second.provider = config->rdma.provider;
    second.node = config->rdma.node;
    if (net_is_server(config))
        return net_multi_open(&first, &second, net_out);
    return open_rdma_client(second, net_out) == 0
               ? 0
               : net_open_one(&first, net_out);
}

const struct net_driver net_real = {.name = "real", .open = real_open};
