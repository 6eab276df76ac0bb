/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Endpoints of the simulated fabric: the net_driver table over events.
 *
 * The happy path: a start draws a delay, puts events into the fabric's queue
 * and returns. When their time comes (fabric.c) the events move to the
 * endpoint's ready list; its net_poll() takes them from there and calls back.
 * So a callback runs in its own endpoint's poll only, as on a real fabric.
 *
 * A message is two events: its end for the sender, its arrival for the
 * receiver. Messages and RMA to one peer keep their order; a message that is
 * reordered may pass other messages, but never an earlier RMA: endpoints
 * promise send_after_write.
 *
 * Possible failure modes are: nobody listens (the operation ends with
 * ERR_LINK after a delay), the receiver's buffers are all out (the message
 * stays on its ready list), a key that is revoked or does not allow the access
 * (-EACCES), no memory for an event (-EAGAIN: nothing was started).
 */
#include "doubles/net/priv.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/number.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define STALL_NS (500 * NS_PER_MS)

/* --- Open and close --- */

static int listen_at(struct sim_ep *ep, const struct net_config *config)
{
    struct net_sim_fabric *fabric = ep->fabric;
    const char *service = config->service;
    char port[32];
    int rc;

    if (service == NULL || strcmp(service, NET_ANY_PORT) == 0) {
        snprintf(port, sizeof(port), "any-%" PRIu64, fabric->next_port++);
        service = port;
    }
    rc = sim_address_get(fabric, config->node == NULL ? "" : config->node,
                         service, &ep->address);
    if (rc != 0)
        return rc == -ENOMEM ? rc : -EINVAL;
    if (fabric->addresses[ep->address].ep != NULL)
        return -EADDRINUSE;
    fabric->addresses[ep->address].ep = ep;
    return 0;
}

static int sim_open(const struct net_config *config, struct net **net_out)
{
    struct sim_ep *ep;
    int rc;

    if (config->fabric == NULL || config->message_max == 0 ||
        config->receives == 0)
        return -EINVAL;
    ep = mem_calloc(1, sizeof(*ep));
    if (ep == NULL)
        return -ENOMEM;
    ep->net.driver = &net_sim;
    ep->fabric = config->fabric;
    ep->caps.send_after_write = true;
    ep->caps.message_max = config->message_max;
    ep->caps.rma_max = SIZE_MAX;
    ep->caps.pins_memory = ep->fabric->config.pins_memory;
    ep->receives = config->receives;
    ep->recv = config->recv;
    ep->recv_ctx = config->recv_ctx;
    ep->ready_end = &ep->ready;
    ep->inbox_end = &ep->inbox;
    ep->held_end = &ep->held;
    rc = listen_at(ep, config);
    if (rc != 0) {
        free(ep);
        return rc;
    }
    *net_out = &ep->net;
    return 0;
}

static void free_events(struct sim_event **first, struct sim_event ***end)
{
    struct sim_event *next;

    for (struct sim_event *event = *first; event != NULL; event = next) {
        next = event->next;
        free(event);
    }
    *first = NULL;
    *end = first;
}

void sim_ep_detach(struct net_sim_fabric *fabric, struct sim_ep *ep)
{
    if (ep->is_crashed)
        return;
    ep->is_crashed = true;
    fabric->addresses[ep->address].ep = NULL;
    fabric->addresses[ep->address].nbreaks++;
    sim_queue_forget(&fabric->queue, ep);
    free_events(&ep->ready, &ep->ready_end);
    free_events(&ep->inbox, &ep->inbox_end);
}

void net_sim_crash(struct net_sim_fabric *fabric, struct net *net)
{
    sim_ep_detach(fabric, ep_of(net));
}

void net_sim_stall(struct net *net, bool stalls)
{
    ep_of(net)->is_stalled = stalls;
    ep_of(net)->is_backed_up = false;
    ep_of(net)->stalled_ns = ep_of(net)->fabric->clock->now_ns;
}

static bool is_stalled(const struct sim_ep *ep)
{
    return ep != NULL && ep->is_stalled;
}

bool sim_ep_holds_up(const struct sim_event *event)
{
    if (event->kind == SIM_MESSAGE)
        return is_stalled(event->to) && event->to->is_backed_up;
    if (event->kind == SIM_WRITE && is_stalled(event->to))
        event->to->is_backed_up = true;
    return event->kind != SIM_DONE &&
           (is_stalled(event->to) || is_stalled(event->from));
}

bool sim_ep_jams(const struct sim_event *event)
{
    const struct net_sim_fabric *fabric = event->from->fabric;
    struct sim_lane *lane;

    if (fabric->narrow == NULL || event->kind == SIM_DONE || event->to == NULL)
        return false;
    lane = &event->from->lanes[event->to->address];
    lane->is_jammed |= fabric->narrow(fabric->narrow_ctx, &event->from->net,
                                      &event->to->net, event->len);
    return lane->is_jammed;
}

static void unjam(struct sim_ep *ep, uint64_t address)
{
    if (ep != NULL && address < ep->nlanes)
        ep->lanes[address].is_jammed = false;
}

static void sim_close(struct net *net)
{
    struct sim_ep *ep = ep_of(net);

    sim_ep_detach(ep->fabric, ep);
    sim_wake_actors(ep->fabric, ep);
    free_events(&ep->held, &ep->held_end);
    while (ep->mrs != NULL)
        sim_mr_dereg(net, ep->mrs);
    free(ep->lanes);
    free(ep);
}

/* --- Names and peers --- */

static int name_address(uint64_t address, void *name, size_t *len_inout)
{
    char text[32];
    int len;

    len = snprintf(text, sizeof(text), "sim:%" PRIu64, address);
    if (*len_inout < (size_t)len)
        return -ENOSPC;
    memcpy(name, text, (size_t)len);
    *len_inout = (size_t)len;
    return 0;
}

static int sim_name(struct net *net, void *name, size_t *len_inout)
{
    return name_address(ep_of(net)->address, name, len_inout);
}

static int sim_resolve(struct net *net, const char *node, const char *service,
                       void *name, size_t *len_inout)
{
    uint64_t address;
    int rc = sim_address_get(ep_of(net)->fabric, node == NULL ? "" : node,
                             service, &address);

    if (rc != 0)
        return rc;
    unjam(ep_of(net), address);
    unjam(ep_of(net)->fabric->addresses[address].ep, ep_of(net)->address);
    return name_address(address, name, len_inout);
}

static int sim_peer_insert(struct net *net, const void *name, size_t len,
                           uint64_t *peer_out)
{
    const char *digit = (const char *)name + 4;
    uint64_t index = 0;

    if (len < 5 || len > 12 || memcmp(name, "sim:", 4) != 0)
        return -EINVAL;
    for (; digit < (const char *)name + len; digit++) {
        if (*digit < '0' || *digit > '9')
            return -EINVAL;
        index = 10 * index + (uint64_t)(*digit - '0');
    }
    if (index >= ep_of(net)->fabric->naddresses)
        return -EINVAL;
    *peer_out = index;
    return 0;
}

static void sim_peer_remove(struct net *net, uint64_t peer)
{
    assert(peer < ep_of(net)->fabric->naddresses);
}

/* --- Starting operations --- */

static uint64_t draw_delay(struct net_sim_fabric *fabric)
{
    const struct net_sim_config *config = &fabric->config;

    return config->delay_min_ns +
           rng_below(&fabric->rng,
                     config->delay_max_ns - config->delay_min_ns + 1);
}

static int grow_lanes(struct sim_ep *ep)
{
    size_t want = ep->fabric->naddresses;
    struct sim_lane *lanes;

    if (ep->nlanes >= want)
        return 0;
    lanes = mem_grow(ep->lanes, want, sizeof(*lanes));
    if (lanes == NULL)
        return -EAGAIN;
    memset(lanes + ep->nlanes, 0, (want - ep->nlanes) * sizeof(*lanes));
    ep->lanes = lanes;
    ep->nlanes = want;
    return 0;
}

/* May this endpoint start an operation to this peer? */
static int check_start(struct sim_ep *ep, uint64_t peer)
{
    assert(peer < ep->fabric->naddresses);
    if (ep->is_crashed)
        return -ERR_LINK;
    if (ep->nops == NET_OPS_MAX)
        return -EAGAIN;
    return grow_lanes(ep);
}

static struct sim_event *new_event(struct sim_ep *ep, enum sim_kind kind,
                                   uint64_t peer, size_t nbytes)
{
    struct sim_event *event = mem_calloc(1, sizeof(*event) + nbytes);

    if (event == NULL)
        return NULL;
    event->magic = SIM_EVENT_MAGIC;
    event->kind = kind;
    event->order = ep->fabric->order++;
    event->from = ep;
    event->to = ep->fabric->addresses[peer].ep;
    event->due_ns = ep->fabric->clock->now_ns + draw_delay(ep->fabric);
    event->len = nbytes;
    return event;
}

static void not_before(uint64_t *due_ns, uint64_t earliest_ns)
{
    if (*due_ns < earliest_ns)
        *due_ns = earliest_ns;
}

/* Send one copy on its way. A copy that finds no memory is lost. */
static void post_copy(struct sim_ep *ep, uint64_t peer, const void *message,
                      size_t len, bool keeps_order)
{
    struct sim_lane *lane = &ep->lanes[peer];
    struct sim_event *event = new_event(ep, SIM_MESSAGE, peer, len);

    if (event == NULL)
        return;
    memcpy(event->bytes, message, len);
    sim_flip(ep->fabric, event->bytes, len,
             &ep->fabric->counts.flipped_messages);
    not_before(&event->due_ns, lane->rma_ns);
    if (keeps_order) {
        not_before(&event->due_ns, lane->last_ns);
        lane->last_ns = event->due_ns;
    }
    if (event->to == NULL || sim_queue_push(&ep->fabric->queue, event) != 0)
        free(event);
}

/* Toss the coins of one message: every draw is made, whatever comes out. */
static void toss(struct sim_ep *ep, uint64_t peer, const void *message,
                 size_t len)
{
    struct net_sim_fabric *fabric = ep->fabric;
    const struct net_sim_config *odds = &fabric->config;
    bool is_dropped = rng_chance(&fabric->rng, odds->drop_percent);
    bool is_doubled = rng_chance(&fabric->rng, odds->duplicate_percent);
    bool is_reordered = rng_chance(&fabric->rng, odds->reorder_percent);

    fabric->counts.sent++;
    fabric->counts.sent_bytes += len;
    if (is_dropped) {
        fabric->counts.dropped++;
        return;
    }
    post_copy(ep, peer, message, len, !is_reordered);
    if (is_doubled) {
        fabric->counts.duplicated++;
        post_copy(ep, peer, message, len, false);
    }
}

static int sim_send(struct net *net, struct net_op *op, uint64_t peer,
                    const void *message, size_t len, struct net_mr *mr)
{
    struct sim_ep *ep = ep_of(net);
    struct sim_event *done;
    int rc;

    if (len > ep->caps.message_max)
        return -EMSGSIZE;
    rc = check_start(ep, peer);
    if (rc != 0)
        return rc;
    done = new_event(ep, SIM_DONE, peer, 0);
    if (done == NULL)
        return -EAGAIN;
    done->op = op;
    done->rc = done->to == NULL ? -ERR_LINK : 0;
    if (ep->fabric->config.is_buffered && done->rc == 0) {
        sim_ep_ready(ep, done);
    } else if (sim_queue_push(&ep->fabric->queue, done) != 0) {
        free(done);
        return -EAGAIN;
    }
    ep->nops++;
    toss(ep, peer, message, len);
    return 0;
}

void net_sim_attach(struct net *net, struct net_sim_card *card)
{
    ep_of(net)->card = card;
}

/* Queue bytes at an endpoint's card. @return the time until they have passed. */
static uint64_t pass_card(const struct sim_ep *ep, bool is_inbound, size_t len)
{
    uint64_t *busy_ns;

    if (ep == NULL || ep->card == NULL)
        return 0;
    busy_ns = &ep->card->busy_ns[is_inbound];
    not_before(busy_ns, ep->fabric->clock->now_ns);
    *busy_ns += len * NS_PER_SEC / ep->card->rate;
    return *busy_ns - ep->fabric->clock->now_ns;
}

static int start_rma(struct sim_ep *ep, const struct sim_event *what,
                     uint64_t peer)
{
    struct sim_event *event;
    struct sim_lane *lane;
    int rc;

    rc = check_start(ep, peer);
    if (rc != 0)
        return rc;
    event = new_event(ep, what->kind, peer, 0);
    if (event == NULL)
        return -EAGAIN;
    event->op = what->op;
    event->memory = what->memory;
    event->len = what->len;
    event->remote_addr = what->remote_addr;
    event->key = what->key;
    event->due_ns +=
        greatest(pass_card(ep, what->kind == SIM_READ, what->len),
                 pass_card(event->to, what->kind == SIM_WRITE, what->len));
    lane = &ep->lanes[peer];
    not_before(&event->due_ns, lane->last_ns);
    if (sim_queue_push(&ep->fabric->queue, event) != 0) {
        free(event);
        return -EAGAIN;
    }
    lane->last_ns = lane->rma_ns = event->due_ns;
    ep->nops++;
    ep->fabric->counts.rma++;
    ep->fabric->counts.rma_bytes += event->len;
    return 0;
}

static int sim_write(struct net *net, struct net_op *op, uint64_t peer,
                     const void *memory, size_t len, struct net_mr *mr,
                     uint64_t remote_addr, uint64_t key)
{
    const struct sim_event what = {.kind = SIM_WRITE,
                                   .op = op,
                                   .memory = (void *)memory,
                                   .len = len,
                                   .remote_addr = remote_addr,
                                   .key = key};

    return start_rma(ep_of(net), &what, peer);
}

static int sim_read(struct net *net, struct net_op *op, uint64_t peer,
                    void *memory, size_t len, struct net_mr *mr,
                    uint64_t remote_addr, uint64_t key)
{
    const struct sim_event what = {.kind = SIM_READ,
                                   .op = op,
                                   .memory = memory,
                                   .len = len,
                                   .remote_addr = remote_addr,
                                   .key = key};

    return start_rma(ep_of(net), &what, peer);
}

/* --- Ends of operations --- */

static void append(struct sim_event ***end, struct sim_event *event)
{
    event->next = NULL;
    **end = event;
    *end = &event->next;
}

void sim_ep_ready(struct sim_ep *ep, struct sim_event *event)
{
    append(event->kind == SIM_MESSAGE ? &ep->inbox_end : &ep->ready_end, event);
    if (sim_ep_has_news(ep))
        sim_wake_actors(ep->fabric, ep);
}

static struct sim_event *take(struct sim_event **first, struct sim_event ***end)
{
    struct sim_event *event = *first;

    if (event == NULL)
        return NULL;
    *first = event->next;
    if (*first == NULL)
        *end = first;
    return event;
}

static int finish_one(struct sim_ep *ep)
{
    struct sim_event *event = take(&ep->ready, &ep->ready_end);
    struct net_op *op;
    int rc;

    if (event == NULL)
        return 0;
    op = event->op;
    rc = event->rc;
    ep->nops--;
    free(event);
    op->done(op, rc);
    return 1;
}

static int receive_one(struct sim_ep *ep)
{
    struct sim_event *event;

    if (ep->nheld == ep->receives)
        return 0;
    event = take(&ep->inbox, &ep->inbox_end);
    if (event == NULL)
        return 0;
    ep->nheld++;
    append(&ep->held_end, event);
    ep->recv(ep->recv_ctx, &ep->net, event->bytes, event->len);
    return 1;
}

/* Whoever wants them asks for them. */
static void sim_offer(struct net *net, uint64_t peer, uint64_t key,
                      uint64_t addr, size_t len)
{
    (void)net;
    (void)peer;
    (void)key;
    (void)addr;
    (void)len;
}

static size_t sim_eager_max(const struct net *net, uint64_t peer)
{
    (void)peer;
    return ((const struct sim_ep *)net)->fabric->config.eager_max;
}

static void sim_release(struct net *net, void *buffer)
{
    struct sim_ep *ep = ep_of(net);
    struct sim_event **link = &ep->held;
    struct sim_event *event;

    while (*link != NULL && (*link)->bytes != (char *)buffer)
        link = &(*link)->next;
    event = *link;
    assert(event != NULL && event->magic == SIM_EVENT_MAGIC);
    *link = event->next;
    if (*link == NULL)
        ep->held_end = link;
    ep->nheld--;
    free(event);
}

/* Bounded by what is ready now: callbacks may start more. */
static int sim_poll(struct net *net)
{
    struct sim_ep *ep = ep_of(net);
    int nhandled = 0, n;

    sim_deliver(ep->fabric);
    do {
        n = finish_one(ep);
        if (!ep->is_crashed)
            n += receive_one(ep);
        nhandled += n;
    } while (n > 0 && nhandled < (int)NET_OPS_MAX);
    return nhandled;
}

bool sim_ep_has_news(const struct sim_ep *ep)
{
    return ep->ready != NULL || (ep->inbox != NULL && ep->nheld < ep->receives);
}

static uint64_t sim_losses(const struct net *net, uint64_t peer)
{
    return ((const struct sim_ep *)net)->fabric->addresses[peer].nlosses;
}

static uint64_t sim_breaks(struct net *net, uint64_t peer)
{
    return ep_of(net)->fabric->addresses[peer].nbreaks;
}

static uint64_t sim_placed(const struct net *net, uint64_t peer)
{
    return 0;
}

static uint64_t sim_stalled(struct net *net, uint64_t peer)
{
    const struct net_sim_fabric *fabric = ep_of(net)->fabric;
    const struct sim_ep *other = fabric->addresses[peer].ep;

    if (!is_stalled(other) ||
        fabric->clock->now_ns - other->stalled_ns < STALL_NS)
        return 0;
    return fabric->clock->now_ns - other->stalled_ns;
}

static void sim_reset(struct net *net, uint64_t peer)
{
    struct net_sim_fabric *fabric = ep_of(net)->fabric;

    if (fabric->addresses[peer].ep != NULL)
        sim_queue_cut(&fabric->queue, ep_of(net), fabric->addresses[peer].ep);
}

/* Nobody sleeps in virtual time. */
static int sim_watch(struct net *net, int fd)
{
    (void)net;
    (void)fd;
    return 0;
}

static bool sim_sleep(struct net *net, int for_us)
{
    (void)net;
    (void)for_us;
    return true;
}

static int sim_arm(struct net *net, int for_us, int *fd_out)
{
    *fd_out = -1;
    return 0;
}

static int sim_wait(struct net *net, uint64_t until_ns)
{
    struct net_sim_fabric *fabric = ep_of(net)->fabric;
    int nhandled;

    for (;;) {
        nhandled = sim_poll(net);
        if (nhandled > 0 || fabric->clock->now_ns >= until_ns)
            return nhandled;
        net_sim_step(fabric, until_ns);
    }
}

static const struct net_caps *sim_caps(const struct net *net)
{
    return &((const struct sim_ep *)net)->caps;
}

const struct net_driver net_sim = {
    .name = "sim",
    .open = sim_open,
    .close = sim_close,
    .name_get = sim_name,
    .resolve = sim_resolve,
    .peer_insert = sim_peer_insert,
    .peer_remove = sim_peer_remove,
    .mr_reg = sim_mr_reg,
    .mr_dereg = sim_mr_dereg,
    .mr_remote = sim_mr_remote,
    .key_for = net_same_key,
    .send = sim_send,
    .write = sim_write,
    .read = sim_read,
    .losses = sim_losses,
    .breaks = sim_breaks,
    .placed = sim_placed,
    .stalled = sim_stalled,
    .resent = net_no_resent,
    .packets = net_no_packets,
    .reset = sim_reset,
    .eager_max = sim_eager_max,
    .offer = sim_offer,
    .release = sim_release,
    .poll = sim_poll,
    .watch = sim_watch,
    .sleep = sim_sleep,
    .arm = sim_arm,
    .wait = sim_wait,
    .caps = sim_caps,
};
