/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Choosing among what libfabric offers.
 *
 * The happy path: ask for reliable datagrams with messages and RMA, manual
 * progress, and a send that never overtakes an RMA write; take the first offer
 * of the named provider at the given address. When the provider does not keep
 * that order, ask again without it, and for writes that end when they have
 * arrived; net_caps tells.
 *
 * Left to itself, libfabric listens at the fastest interface, wherever it
 * leads. So an endpoint that may listen anywhere takes the address by which
 * others reach this machine (net/source.h), if the provider has such addresses.
 *
 * Some providers' addresses have nothing to do with hosts and ports (cxi, efa):
 * their endpoints get any, and tell it by announce.c.
 *
 * Possible failure modes are: the provider is not installed (-ENODATA), the
 * address is none of this machine's or not a number, messages would be longer
 * than the provider allows (-EINVAL).
 */
#include "net/ofi/ofi.h"

#include "base/rdma.h"
#include "net/real.h"

#include <stdlib.h>
#include <string.h>

/* Registration modes that memory.c can serve. */
#define MR_MODES                                                               \
    (FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_ALLOCATED | FI_MR_PROV_KEY |        \
     FI_MR_ENDPOINT)

static struct fi_info *make_hints(const struct ofi_lib *lib,
                                  const char *provider, uint64_t order)
{
    struct fi_info *hints = lib->dupinfo(NULL);

    if (hints == NULL)
        return NULL;
    hints->caps = FI_MSG | FI_RMA;
    hints->mode = FI_CONTEXT | FI_CONTEXT2;
    hints->ep_attr->type = FI_EP_RDM;
    hints->domain_attr->mr_mode = MR_MODES;
    hints->domain_attr->threading = FI_THREAD_DOMAIN;
    hints->domain_attr->data_progress = FI_PROGRESS_MANUAL;
    hints->domain_attr->resource_mgmt = FI_RM_ENABLED;
    hints->tx_attr->msg_order = order;
    hints->rx_attr->msg_order = order;
    if ((order & FI_ORDER_SAW) == 0) /* then the end of a write must tell */
        hints->tx_attr->op_flags = FI_DELIVERY_COMPLETE;
    hints->fabric_attr->prov_name = (char *)(uintptr_t)provider;
    return hints;
}

/* The name is borrowed: a private libfabric has another malloc() than we. */
static void free_hints(const struct ofi_lib *lib, struct fi_info *hints)
{
    hints->fabric_attr->prov_name = NULL;
    lib->freeinfo(hints);
}

/* The address of a host as digits: libfabric would wait for name servers. */
static int find_host(const char *node, const char *service, int family,
                     bool is_server, char text[NI_MAXHOST])
{
    struct net_addresses found;
    int rc = net_look_up(node, service, family, is_server, &found);

    if (rc == 0 && getnameinfo(&found.at[0].to.any, found.at[0].len, text,
                               NI_MAXHOST, NULL, 0, NI_NUMERICHOST) != 0)
        rc = -EHOSTUNREACH;
    return rc;
}

/* Where an endpoint shall listen. */
struct wish {
    const struct ofi_lib *lib;
    const char *provider, *node, *service;
};

static int ask(const struct wish *wish, uint64_t order,
               struct fi_info **info_out)
{
    bool is_any = wish->node == NULL && wish->service == NULL;
    struct fi_info *hints = make_hints(wish->lib, wish->provider, order);
    int rc;

    if (hints == NULL)
        return -ENOMEM;
    rc = wish->lib->getinfo(ofi_provider_api(wish->lib), wish->node,
                            wish->service, is_any ? 0 : FI_SOURCE, hints,
                            info_out);
    free_hints(wish->lib, hints);
    return rc == -FI_ENOMEM ? -ENOMEM : rc;
}

/* Ask for both orders, else for the one that we cannot do without. */
static int ask_either(const struct wish *wish, struct fi_info **info_out)
{
    int rc;

    rc = ask(wish, FI_ORDER_SAS | FI_ORDER_SAW, info_out);
    if (rc == 0 || rc == -ENOMEM)
        return rc;
    return ask(wish, FI_ORDER_SAS, info_out);
}

bool ofi_info_has_ports(const struct fi_info *info)
{
    switch (info->addr_format) {
    case FI_SOCKADDR:
    case FI_SOCKADDR_IN:
    case FI_SOCKADDR_IN6:
    case FI_SOCKADDR_IB:
        return true;
    default:
        return false;
    }
}

/* Not at a host's address: elsewhere if the provider has no such addresses,
 * else say why. */
static int choose_any(const struct wish *wish, const struct net_config *config,
                      int why, struct fi_info **info_out)
{
    const struct wish any = {.lib = wish->lib, .provider = wish->provider};
    const char *reason = wish->lib->strerror(-why);
    struct rdma_fault fault = {"", ""};

    if (rdma_is_verbs(wish->provider) && !rdma_check_port(wish->node, &fault)) {
        net_explain(config, "%s: %s", fault.text, fault.remedy);
        return -ENODATA;
    }
    if (ask_either(&any, info_out) != 0) {
        net_explain(config, "provider %s: not available here (%s)",
                    wish->provider, reason);
        return -ENODATA;
    }
    if (!ofi_info_has_ports(*info_out))
        return 0;
    wish->lib->freeinfo(*info_out);
    *info_out = NULL;
    net_explain(config, "address %s:%s: %s",
                wish->node == NULL ? "*" : wish->node, wish->service, reason);
    return -EINVAL;
}

static int choose(const struct ofi_lib *lib, const struct net_config *config,
                  struct fi_info **info_out)
{
    struct wish wish = {.lib = lib, .provider = config->provider};
    char source[NI_MAXHOST], own[NI_MAXHOST];
    int rc = -FI_ENODATA;

    wish.service = config->service == NULL || config->is_announced
                       ? NET_ANY_PORT
                       : config->service;
    if (config->node == NULL && net_source_find(config, source)) {
        wish.node = source;
        rc = ask_either(&wish, info_out);
    }
    if (rc != 0 && rc != -ENOMEM) {
        wish.node = config->node;
        if (wish.node != NULL &&
            find_host(wish.node, wish.service, AF_UNSPEC, false, own) == 0)
            wish.node = own;
        rc = ask_either(&wish, info_out);
    }
    if (rc == -ENOMEM || (rc == 0 && ofi_info_has_ports(*info_out)))
        return rc;
    if (rc == 0) /* it took host and service for something else */
        lib->freeinfo(*info_out);
    return choose_any(&wish, config, rc, info_out);
}

int ofi_info_get(const struct ofi_lib *lib, const struct net_config *config,
                 struct fi_info **info_out)
{
    int rc = choose(lib, config, info_out);
    size_t message_max;

    if (rc != 0)
        return rc;
    message_max = (*info_out)->ep_attr->max_msg_size;
    if (message_max >= config->message_max)
        return 0;
    net_explain(config,
                "provider %s: messages of %zu bytes at most; %zu are needed",
                config->provider, message_max, config->message_max);
    lib->freeinfo(*info_out);
    *info_out = NULL;
    return -EINVAL;
}

static int family_of(const struct fi_info *info)
{
    switch (info->addr_format) {
    case FI_SOCKADDR_IN:
        return AF_INET;
    case FI_SOCKADDR_IN6:
        return AF_INET6;
    default:
        return AF_UNSPEC;
    }
}

static int copy_name(const void *found, size_t len, void *name,
                     size_t *len_inout)
{
    if (found == NULL || len > *len_inout)
        return -EHOSTUNREACH;
    memcpy(name, found, len);
    *len_inout = len;
    return 0;
}

static int ask_provider(const struct ofi_net *net, const char *node,
                        const char *service, void *name, size_t *len_inout)
{
    const struct fi_info *own = net->info;
    char host[NI_MAXHOST];
    struct fi_info *hints, *info;
    int rc = find_host(node, service, family_of(own), net->is_server, host);

    if (rc != 0)
        return rc;
    hints = make_hints(net->lib, own->fabric_attr->prov_name,
                       own->tx_attr->msg_order);
    if (hints == NULL)
        return -ENOMEM;
    hints->addr_format = own->addr_format;
    rc = net->lib->getinfo(ofi_provider_api(net->lib), host, service, 0, hints,
                           &info);
    free_hints(net->lib, hints);
    if (rc != 0)
        return rc == -FI_ENOMEM ? -ENOMEM : -EHOSTUNREACH;
    rc = copy_name(info->dest_addr, info->dest_addrlen, name, len_inout);
    net->lib->freeinfo(info);
    return rc;
}

/* Names of verbs are socket addresses. The provider would wait for ARP. */
int ofi_info_resolve(const struct ofi_net *net, const char *node,
                     const char *service, void *name, size_t *len_inout)
{
    int family = family_of(net->info), rc;
    struct net_addresses found;

    if (!net->is_verbs || family == AF_UNSPEC)
        return ask_provider(net, node, service, name, len_inout);
    rc = net_look_up(node, service, family, net->is_server, &found);
    return rc != 0
               ? rc
               : copy_name(&found.at[0].to, found.at[0].len, name, len_inout);
}
