/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The wrapper's endpoint: a driver's endpoint, and a table beside it.
 *
 * The happy path: the driver below opens its endpoint, whose name names the
 * table too. A registration has one key for both. A poll takes what lanes have,
 * and looks at the driver below unless it is likely to have nothing.
 *
 * Processes that may access each other's memory use ring buffers in /dev/shm, 128
 * KiB for each pair and direction, and process_vm_readv(2). TCP would copy each
 * byte twice more. libfabric's shm checks no key, so a late answer could write
 * into memory that the program has back; it also waits for dead peers, and must
 * be polled. The provider must let us choose keys, which verbs does not.
 *
 * Possible failure modes are: those of the driver below; no table (then the
 * driver below does it all).
 */
#include "net/local/local.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <string.h>

#define SKIPS_MAX 8    /* polls that look at lanes only */
#define QUIET_LOOKS 64 /* in a row at a driver that had nothing */
#define RETRY_US 1000  /* while a lane is full */

static const struct net_driver driver;

/* --- Polling and sleeping --- */

static void on_recv(void *ctx, struct net *below, void *buffer, size_t len)
{
    struct local_net *net = ctx;

    (void)below;
    net->recv(net->recv_ctx, &net->net, buffer, len);
}

static void on_ended(void *ctx, uint64_t peer)
{
    struct local_net *net = ctx;

    net->on_ended(net->recv_ctx, peer);
}

/*
 * True if the driver below should be polled now, which costs a system call.
 * That is deferred while lanes have messages or callbacks are pending, and
 * while all messages come by lanes.
 */
static bool is_below_due(struct local_net *net, int nhandled)
{
    bool is_quiet = net->nlanes > 0 && net->nempty_looks >= QUIET_LOOKS;

    if ((nhandled > 0 || net->ended.first != NULL || is_quiet) &&
        ++net->nskipped < SKIPS_MAX)
        return false;
    net->nskipped = 0;
    return true;
}

static int look_below(struct local_net *net)
{
    int nhandled = net->below->driver->poll(net->below);

    if (nhandled > 0)
        net->nempty_looks = 0;
    else if (net->nempty_looks < QUIET_LOOKS)
        net->nempty_looks++;
    return nhandled;
}

static int local_poll(struct net *base)
{
    struct local_net *net = local_of(base);
    int nhandled;

    if (net->is_resting)
        local_lanes_wake(net);
    nhandled = local_lanes_poll(net);
    if (net->has_ended_peers)
        nhandled += local_peers_tell(net);
    if (is_below_due(net, nhandled))
        nhandled += look_below(net);
    if (net->waiting != NULL)
        nhandled += local_peers_retry(net);
    return nhandled + local_tell(net);
}

/*
 * Sleep in the driver below; only briefly while a lane is full, since no event
 * signals that it has room again.
 */
static bool local_sleep(struct net *base, int for_us)
{
    struct local_net *net = local_of(base);
    bool has_more = true;

    if (net->ended.first != NULL)
        return true;
    if (local_lanes_rest(net))
        has_more = net->below->driver->sleep(
            net->below, net->waiting == NULL ? for_us : RETRY_US);
    local_lanes_wake(net);
    if (has_more)
        net->nskipped = SKIPS_MAX;
    return has_more;
}

static int local_arm(struct net *base, int for_us, int *fd_out)
{
    struct local_net *net = local_of(base);

    net->nskipped = SKIPS_MAX;
    if (net->ended.first != NULL || !local_lanes_rest(net))
        return 0;
    if (net->waiting != NULL && for_us > RETRY_US)
        for_us = RETRY_US;
    return net_arm(net->below, for_us, fd_out);
}

static int local_watch(struct net *base, int fd)
{
    struct local_net *net = local_of(base);

    return net->below->driver->watch(net->below, fd);
}

static int local_wait(struct net *base, uint64_t until_ns)
{
    struct local_net *net = local_of(base);

    return net_wait_awake(base, net->clock, &net->spin, until_ns);
}

static void local_release(struct net *base, void *buffer)
{
    struct local_net *net = local_of(base);

    if (!local_lanes_release(net, buffer))
        net->below->driver->release(net->below, buffer);
}

/* --- Memory --- */

/* Register memory below and in the table, under the same key. */
static int local_mr_reg(struct net *base, void *memory, size_t len,
                        enum net_mem_kind kind, unsigned access, uint64_t key,
                        struct net_mr **mr_out)
{
    struct local_net *net = local_of(base);
    struct net_remote remote;
    int rc;

    if (net->table != NULL && key == 0)
        key = local_key(net);
    if (net->table != NULL && key == 0 && access != NET_LOCAL)
        return -ENOMEM;
    rc = net->below->driver->mr_reg(net->below, memory, len, kind, access, key,
                                    mr_out);
    if (rc != 0 || net->table == NULL || access == NET_LOCAL)
        return rc;
    net_mr_remote(net->below, *mr_out, &remote);
    local_publish(net, key, memory, len, remote.addr, access);
    return 0;
}

static void local_mr_dereg(struct net *base, struct net_mr *mr)
{
    struct local_net *net = local_of(base);
    struct net_remote remote;

    if (mr != NULL && net->table != NULL) {
        net_mr_remote(net->below, mr, &remote);
        local_revoke(net->table, remote.key, net->clock);
    }
    net->below->driver->mr_dereg(net->below, mr);
}

/* --- Operations --- */

static int local_send(struct net *base, struct net_op *op, uint64_t peer,
                      const void *message, size_t len, struct net_mr *mr)
{
    const struct local_start start = {
        .verb = LOCAL_SEND, .memory = (void *)message, .len = len, .mr = mr};

    if (len > net_caps(base)->message_max)
        return -EMSGSIZE;
    return local_begin(local_of(base), peer, op, &start);
}

static int local_write(struct net *base, struct net_op *op, uint64_t peer,
                       const void *memory, size_t len, struct net_mr *mr,
                       uint64_t remote_addr, uint64_t key)
{
    const struct local_start start = {.verb = LOCAL_WRITE,
                                      .memory = (void *)memory,
                                      .len = len,
                                      .mr = mr,
                                      .remote_addr = remote_addr,
                                      .key = key};

    return local_begin(local_of(base), peer, op, &start);
}

static int local_read(struct net *base, struct net_op *op, uint64_t peer,
                      void *memory, size_t len, struct net_mr *mr,
                      uint64_t remote_addr, uint64_t key)
{
    const struct local_start start = {.verb = LOCAL_READ,
                                      .memory = memory,
                                      .len = len,
                                      .mr = mr,
                                      .remote_addr = remote_addr,
                                      .key = key};

    return local_begin(local_of(base), peer, op, &start);
}

static bool is_near(const struct local_peer *peer)
{
    return peer->table != NULL && peer->can_copy;
}

static uint64_t local_losses(const struct net *base, uint64_t id)
{
    const struct local_net *net = local_of(base);

    return net->below->driver->losses(net->below, id);
}

static uint64_t local_breaks(struct net *base, uint64_t id)
{
    struct local_net *net = local_of(base);

    return local_peer_look(net, id)->nbreaks + net_breaks(net->below, id);
}

static uint64_t local_resent(const struct net *net, uint64_t peer)
{
    return net_resent(local_of(net)->below, peer);
}

static void local_packets(const struct net *net,
                          struct net_packets *packets_out)
{
    net_packets(local_of(net)->below, packets_out);
}

static uint64_t local_placed(const struct net *net, uint64_t peer)
{
    return net_placed(local_of(net)->below, peer);
}

/*
 * Return how many bytes to send inline rather than by RMA. Over a lane, one
 * message costs less than a request for the bytes and their copy by the kernel.
 */
static size_t local_eager_max(const struct net *base, uint64_t id)
{
    const struct local_net *net = local_of(base);
    const struct local_peer *peer = net->peers[id];

    if (!is_near(peer))
        return net->below->driver->eager_max(net->below, id);
    return peer->lane != NULL ? net_caps(base)->message_max : 0;
}

/* Pass net_offer() down, unless the peer is local or has operations queued. */
static void local_offer(struct net *base, uint64_t id, uint64_t key,
                        uint64_t addr, size_t len)
{
    const struct local_net *net = local_of(base);
    const struct local_peer *peer = net->peers[id];

    if (!is_near(peer) && peer->line.first == NULL)
        net->below->driver->offer(net->below, id, key, addr, len);
}

/* --- Opening and closing --- */

/* Close the endpoint. Keys go first, so no peer touches the caller's memory. */
static void local_close(struct net *base)
{
    struct local_net *net = local_of(base);

    for (unsigned i = 0; net->table != NULL && i < LOCAL_KEYS_MAX; i++) {
        uint64_t key = atomic_load(&net->table->entries[i].key);

        if (key != 0)
            local_revoke(net->table, key, net->clock);
    }
    local_table_destroy(net);
    if (net->below != NULL)
        net->below->driver->close(net->below);
    local_lanes_close(net);
    local_peers_free(net);
    backing_close(&net->backing);
    free(net);
}

static void init(struct local_net *net, const struct net_config *config)
{
    net->net.driver = &driver;
    net->clock = config->clock == NULL ? clock_real() : config->clock;
    net->recv = config->recv;
    net->on_ended = config->ended;
    net->recv_ctx = config->recv_ctx;
    net->descriptors = config->descriptors;
    net->is_server = net_is_server(config);
    net->lock_fd = net->wake_fd = -1;
    net_line_init(&net->ended);
}

size_t local_address_len(const struct local_net *net, size_t name_len)
{
    size_t len = net_caps(net->below)->address_len;

    return len > 0 && len < name_len ? len : name_len;
}

static void open_table(struct local_net *net, const struct net_config *config)
{
    size_t len = sizeof(net->address);
    int rc = -ENOTSUP;

    if (net_caps(net->below)->takes_keys)
        rc = net_name(net->below, net->address, &len);
    net->address_len = local_address_len(net, len);
    if (rc == 0)
        rc = local_table_create(net);
    if (rc != 0)
        log_info("no shortcut between processes: %s", err_text(rc));
    local_lanes_open(net, config);
}

int local_open(const struct net_driver *driver_below,
               const struct net_config *config, struct net **net_out)
{
    struct net_config below = *config;
    struct local_net *net = mem_calloc(1, sizeof(*net));
    int rc;

    if (net == NULL)
        return -ENOMEM;
    init(net, config);
    below.recv = on_recv;
    below.ended = config->ended != NULL ? on_ended : NULL;
    below.recv_ctx = net;
    rc = driver_below->open(&below, &net->below);
    if (rc != 0) {
        free(net);
        return rc;
    }
    open_table(net, config);
    *net_out = &net->net;
    return 0;
}

/* --- The rest of the table --- */

static int local_name(struct net *base, void *name, size_t *len_inout)
{
    return net_name(local_of(base)->below, name, len_inout);
}

static int local_resolve(struct net *base, const char *node,
                         const char *service, void *name, size_t *len_inout)
{
    const struct local_net *net = local_of(base);

    net->below->distrusts_ports = base->distrusts_ports;
    return net->below->driver->resolve(net->below, node, service, name,
                                       len_inout);
}

static void local_mr_remote(struct net *base, const struct net_mr *mr,
                            struct net_remote *remote_out)
{
    net_mr_remote(local_of(base)->below, mr, remote_out);
}

static const struct net_caps *local_caps(const struct net *base)
{
    return net_caps(local_of(base)->below);
}

static const struct net_driver driver = {
    .name = "local",
    .close = local_close,
    .name_get = local_name,
    .resolve = local_resolve,
    .peer_insert = local_peer_insert,
    .peer_remove = local_peer_remove,
    .mr_reg = local_mr_reg,
    .mr_dereg = local_mr_dereg,
    .mr_remote = local_mr_remote,
    .key_for = net_same_key,
    .send = local_send,
    .write = local_write,
    .read = local_read,
    .losses = local_losses,
    .breaks = local_breaks,
    .placed = local_placed,
    .stalled = local_stalled,
    .resent = local_resent,
    .packets = local_packets,
    .reset = local_reset,
    .eager_max = local_eager_max,
    .offer = local_offer,
    .release = local_release,
    .poll = local_poll,
    .watch = local_watch,
    .sleep = local_sleep,
    .arm = local_arm,
    .wait = local_wait,
    .caps = local_caps,
};
