/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The libfabric driver's endpoint: opening, closing, the ops table.
 *
 * The happy path: open chooses a provider and an address, opens fabric, domain,
 * queue, vector and endpoint in that order, posts receive buffers, and the
 * endpoint listens. If no host name leads to it, it is announced.
 *
 * Possible failure modes are: no such provider (-ENODATA), a bad address
 * (-EINVAL), one that is taken (-EADDRINUSE), too little locked memory
 * (-ENOMEM), one that keeps closed keys valid (-ENOTSUP), no memory. Whatever was opened is closed again in reverse.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/rdma.h"

#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#define POSTED_MAX 32 /* receives that a provider has, if it takes so many */

/* --- Opening --- */

static int say(const struct ofi_net *net, const struct net_config *config,
               const char *what, int rc)
{
    if (rc == -FI_EADDRINUSE || rc == -FI_EBUSY)
        rc = -EADDRINUSE;
    net_explain(config, "%s: %s%s", what, net->lib->strerror(-rc),
                rc == -FI_ENOMEM && net->caps.pins_memory
                    ? "; is `ulimit -l` too low?"
                    : "");
    return rc == -FI_EADDRNOTAVAIL ? -EINVAL : rc;
}

static int open_fabric(struct ofi_net *net, const struct net_config *config)
{
    int rc;

    rc = net->lib->fabric(net->info->fabric_attr, &net->fabric, NULL);
    if (rc != 0)
        return say(net, config, "open the fabric", rc);
    rc = ofi_provider_prepare(net, config);
    if (rc != 0)
        return rc;
    rc = fi_domain(net->fabric, net->info, &net->domain, NULL);
    if (rc == -FI_ENOSYS && strcmp(config->provider, RDMA_SLINGSHOT) == 0) {
        net_explain(config, NET_NO_SLINGSHOT); /* cxip_gen_auth_key() */
        return -ENOTSUP;
    }
    if (rc != 0)
        return say(net, config, "open the domain", rc);
    rc = ofi_provider_tune(net, config);
    if (rc != 0)
        return rc;
    if (net->is_verbs && ofi_memory_is_cached(net)) {
        net_explain(config, "this libfabric keeps closed keys valid; set "
                            "FI_MR_CACHE_MAX_COUNT=0");
        return -ENOTSUP;
    }
    rc = ofi_port_open(net, &net->ports[0], net->info);
    if (rc != 0)
        return say(net, config,
                   config->service == NULL ? "listen" : config->service, rc);
    if (net->is_verbs)
        ofi_neighbors_init(net);
    return 0;
}

/* Endpoints at any service are reached by their names alone. */
static int announce(struct ofi_net *net, const struct net_config *config)
{
    int rc;

    if (!net->is_announced || !net->is_server)
        return 0;
    rc = ofi_announce(net, config, SOCK_STREAM, &net->announcers[0]);
    if (rc == 0 && net->is_beside_tcp)
        rc = ofi_announce(net, config, SOCK_DGRAM, &net->announcers[1]);
    return rc;
}

static int make_slots(struct ofi_net *net)
{
    net->slots = mem_calloc(OFI_OPS_MAX, sizeof(*net->slots));
    net->receives = mem_calloc(net->pool.nbuffers, sizeof(*net->receives));
    if (net->slots == NULL || net->receives == NULL)
        return -ENOMEM;
    for (size_t i = OFI_OPS_MAX; i-- > 0;) {
        net->slots[i].next = net->free_slots;
        net->free_slots = &net->slots[i];
    }
    for (size_t i = net->pool.nbuffers; i-- > 0;) {
        net->receives[i].buffer = net->pool.base + i * net->pool.buffer_size;
        net->receives[i].next = net->idle;
        net->idle = &net->receives[i];
    }
    return 0;
}

static int start_receiving(struct ofi_net *net)
{
    int rc = 0;

    if ((net->info->domain_attr->mr_mode & FI_MR_LOCAL) != 0)
        rc = ofi_mr_reg(&net->net, net->pool.base,
                        net->pool.nbuffers * net->pool.buffer_size,
                        NET_MEM_HOST, NET_LOCAL, 0, &net->pool_mr);
    if (rc == 0)
        ofi_receives_post(net);
    return rc;
}

static void close_fabric(struct ofi_net *net)
{
    ofi_port_close(net, &net->ports[0]);
    ofi_port_close(net, &net->ports[1]);
    for (size_t i = 0; net->slots != NULL && i < OFI_OPS_MAX; i++)
        if (net->slots[i].own_mr != NULL)
            fi_close(&net->slots[i].own_mr->fid);
    if (net->domain != NULL)
        ofi_close_fid(net, &net->domain->fid, "domain");
    if (net->fabric != NULL)
        ofi_close_fid(net, &net->fabric->fid, "fabric");
}

/* Registrations first: after that no peer touches the caller's memory. */
static void ofi_close(struct net *base)
{
    struct ofi_net *net = ofi_of(base);

    ofi_announce_end(net->announcers[0]);
    ofi_announce_end(net->announcers[1]);
    while (net->mrs != NULL)
        ofi_mr_dereg(base, net->mrs);
    ofi_flush_at_close(net);
    if (ofi_may_close(net))
        close_fabric(net);
    else
        log_info("fabric: a transfer is half done; the endpoint stays open");
    if (net->sleep_fd >= 0)
        close(net->sleep_fd);
    ofi_provider_restore(net);
    net->lib->freeinfo(net->info);
    ofi_peers_free(net);
    free(net->slots);
    free(net->receives);
    pool_fini(&net->pool);
    free(net);
}

static void init(struct ofi_net *net, const struct net_config *config)
{
    net->net.driver = &net_ofi;
    net->clock = config->clock == NULL ? clock_real() : config->clock;
    net->recv = config->recv;
    net->recv_ctx = config->recv_ctx;
    net->is_server = net_is_server(config);
    net->is_beside_tcp = config->rdma.provider != NULL;
    net->is_verbs = rdma_is_verbs(config->provider);
    net->caller = &net->ports[0];
    net->called_mark = net_key_make(&net->keys);
    net->sleep_fd = -1;
    net_line_init(&net->ended);
    if (getrandom(&net->next_key, sizeof(net->next_key), 0) < 0)
        net->next_key = clock_wall(net->clock);
    net->next_key = (net->next_key & 0x7fffffff) + 1; /* some take no more */
}

/* ofi_rxm pins half of its buffers at the first send, and would say "again" for
 * ever if it cannot. */
static int check_pinning(const struct net_config *config)
{
    struct rdma_fault fault = {"", ""};

    if (rdma_check_pinning(net_is_server(config) ? RDMA_PIN_TARGET
                                                 : RDMA_PIN_SESSION,
                           &fault))
        return 0;
    net_explain(config, "%s: %s", fault.text, fault.remedy);
    return -ENOMEM;
}

/* What was granted. */
static void see_limits(struct ofi_net *net, const struct net_config *config)
{
    const struct fi_info *info = net->info;
    const struct fi_domain_attr *domain = info->domain_attr;

    net->caps.send_after_write = (info->tx_attr->msg_order & FI_ORDER_SAW) != 0;
    net->caps.takes_keys = (domain->mr_mode & FI_MR_PROV_KEY) == 0 &&
                           domain->mr_key_size >= sizeof(uint64_t);
    net->caps.keeps_unsent = true;
    net->caps.pins_memory = rdma_is_card(config->provider);
    net->caps.is_rdma = net->caps.pins_memory || net->is_beside_tcp;
    net->caps.message_max = config->message_max;
    net->caps.rma_max = info->ep_attr->max_msg_size;
    net->posted_max =
        info->rx_attr->size < POSTED_MAX ? info->rx_attr->size : POSTED_MAX;
}

int ofi_open_untested(const struct net_config *config, bool may_wait,
                      struct net **net_out)
{
    struct ofi_net *net;
    int rc;

    if (rdma_is_verbs(config->provider) && check_pinning(config) != 0)
        return -ENOMEM;
    net = mem_calloc(1, sizeof(*net));
    if (net == NULL)
        return -ENOMEM;
    init(net, config);
    net->may_wait = may_wait;
    net->lib = ofi_lib_get(config);
    ofi_signals_free();
    rc = net->lib == NULL ? -ENODATA
                          : ofi_info_get(net->lib, config, &net->info);
    if (rc != 0) {
        free(net);
        return rc;
    }
    net->is_announced = config->is_announced || !ofi_info_has_ports(net->info);
    net->must_hang_up = ofi_hang_up_is_needed(net);
    net->caps.card = config->card;
    ofi_provider_choose_card(net, config);
    see_limits(net, config);
    rc = pool_init(&net->pool, config->receives, config->message_max);
    if (rc == 0)
        rc = make_slots(net);
    if (rc == 0)
        rc = open_fabric(net, config);
    if (rc == 0)
        rc = start_receiving(net);
    if (rc == 0)
        rc = announce(net, config);
    if (rc != 0) {
        ofi_close(&net->net);
        return rc;
    }
    *net_out = &net->net;
    return 0;
}

static int ofi_open(const struct net_config *config, struct net **net_out)
{
    bool may_wait;
    int rc = ofi_test_provider(config, &may_wait);

    return rc != 0 ? rc : ofi_open_untested(config, may_wait, net_out);
}

/* --- The rest of the table --- */

static int ofi_name(struct net *base, void *name, size_t *len_inout)
{
    const struct ofi_port *port = ofi_of(base)->caller;

    if (*len_inout < port->name_len)
        return -ENOSPC;
    memcpy(name, port->name, port->name_len);
    *len_inout = port->name_len;
    return 0;
}

/* The mark tells ofi_peer_insert() that we are the caller. */
static int prepare_call(struct ofi_net *net, char *name, size_t room,
                        size_t *len_inout)
{
    if (*len_inout + sizeof(net->called_mark) > room)
        return -ENOSPC;
    if ((net->caller->ep == NULL ||
         ofi_peer_needs_port(net, name, *len_inout)) &&
        ofi_port_renew(net) != 0)
        return -EHOSTUNREACH;
    memcpy(name + *len_inout, &net->called_mark, sizeof(net->called_mark));
    *len_inout += sizeof(net->called_mark);
    return 0;
}

static int ofi_resolve(struct net *base, const char *node, const char *service,
                       void *name, size_t *len_inout)
{
    struct ofi_net *net = ofi_of(base);
    size_t room = *len_inout;
    int rc;

    if (net->is_announced)
        return ofi_announce_ask(net, node, service, name, len_inout);
    rc = ofi_info_resolve(net, node, service, name, len_inout);
    if (rc != 0 || !net->is_verbs)
        return rc;
    return prepare_call(net, name, room, len_inout);
}

/* Constant but over verbs: other providers do not tell. */
static uint64_t ofi_losses(const struct net *base, uint64_t peer)
{
    return ofi_of(base)->peers[peer]->connection;
}

static uint64_t ofi_breaks(struct net *base, uint64_t peer)
{
    return ofi_losses(base, peer);
}

/* RMA is not seen by its passive side. */
static uint64_t ofi_placed(const struct net *net, uint64_t peer)
{
    return 0;
}

/* Providers announce long messages first, and have them fetched by RMA. */
static size_t ofi_eager_max(const struct net *base, uint64_t peer)
{
    (void)base;
    (void)peer;
    return 0;
}

/* The reader asks for them. */
static void ofi_offer(struct net *base, uint64_t peer, uint64_t key,
                      uint64_t addr, size_t len)
{
    (void)base;
    (void)peer;
    (void)key;
    (void)addr;
    (void)len;
}

static const struct net_caps *ofi_caps(const struct net *base)
{
    return &ofi_of(base)->caps;
}

const struct net_driver net_ofi = {
    .name = "ofi",
    .open = ofi_open,
    .close = ofi_close,
    .name_get = ofi_name,
    .resolve = ofi_resolve,
    .peer_insert = ofi_peer_insert,
    .peer_remove = ofi_peer_remove,
    .mr_reg = ofi_mr_reg,
    .mr_dereg = ofi_mr_dereg,
    .mr_remote = ofi_mr_remote,
    .key_for = net_same_key,
    .send = ofi_send,
    .write = ofi_write,
    .read = ofi_read,
    .losses = ofi_losses,
    .breaks = ofi_breaks,
    .placed = ofi_placed,
    .stalled = ofi_stalled,
    .resent = net_no_resent,
    .packets = net_no_packets,
    .reset = ofi_reset,
    .eager_max = ofi_eager_max,
    .offer = ofi_offer,
    .release = ofi_release,
    .poll = ofi_poll,
    .watch = ofi_watch,
    .sleep = ofi_sleep,
    .arm = ofi_arm,
    .wait = ofi_wait,
    .caps = ofi_caps,
};
