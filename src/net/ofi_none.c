/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A build without libfabric: no endpoint of its providers opens, so clients of
 * a cluster with RDMA use TCP.
 */
#include "net/real.h"

#include <errno.h>

static int refuse(const struct net_config *config, struct net **net_out)
{
    net_explain(config, "provider %s: this Capstan was built --without-fabric",
                config->provider);
    return -ENOTSUP;
}

const struct net_driver net_ofi = {.name = "ofi", .open = refuse};

void net_prepare_server(const char *provider)
{
}

bool net_ofi_has_buffer(const struct net *net, const void *buffer)
{
    return false;
}

int net_ofi_wait_fd(const struct net *net)
{
    return -1;
}

bool net_ofi_has_parents_card(void)
{
    return false;
}
