/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tracks peers, and routes each operation through shared memory or the driver
 * below.
 *
 * The happy path: the first operation for a peer looks for its table, later
 * ones check it every 10 ms or so. While a table is attached, messages go by
 * the lane and RMA is copied, both at once; the next poll reports their end.
 * Operations for all other peers go to the driver below, which reports their
 * end itself.
 *
 * Possible failure modes are:
 *  - the lane is full: operations wait in the peer's line, in order, while its
 *    owner lives, for LANE_NS at most: it may compute, or wait for a
 *    processor;
 *  - the peer dies: it is detached, and the driver below finds nobody there;
 *  - a key that the table does not have, as when another endpoint has the same
 *    name: the driver below moves the bytes.
 */
#include "net/local/local.h"

#include "base/err.h"
#include "base/mem.h"

#include <assert.h>
#include <string.h>
#include <utlist.h>

#define LANE_NS (60 * NS_PER_SEC)
#define CHECK_NS (10 * NS_PER_MS)
#define REST_MAX_NS (150 * NS_PER_MS)
#define REMOTE_REST_NS (10 * NS_PER_SEC)
#define BELOW 1 /* the driver below must do it */

/* --- Ends --- */

static void end_later(struct local_net *net, struct net_op *op, int rc)
{
    local_start_of(op)->rc = rc;
    net_line_add(&net->ended, op);
}

/* Run the callbacks of ended operations; new ones wait for the next call. */
int local_tell(struct local_net *net)
{
    struct net_op *op, *next = net->ended.first;
    int ntold = 0, rc;

    net_line_init(&net->ended);
    while ((op = next) != NULL) {
        next = *net_line_next(op);
        rc = local_start_of(op)->rc;
        net->nops--;
        op->done(op, rc);
        ntold++;
    }
    return ntold;
}

/* --- Adding and removing --- */

static int grow(struct local_net *net, uint64_t id)
{
    struct local_peer **peers;

    if (id < net->npeers)
        return 0;
    peers = mem_grow(net->peers, id + 1, sizeof(struct local_peer *));
    if (peers == NULL)
        return -ENOMEM;
    net->peers = peers;
    while (net->npeers <= id)
        net->peers[net->npeers++] = NULL;
    return 0;
}

int local_peer_insert(struct net *base, const void *name, size_t len,
                      uint64_t *peer_out)
{
    struct local_net *net = local_of(base);
    struct local_peer *peer;
    uint64_t id;
    int rc;

    if (len > NET_NAME_MAX)
        return -EINVAL;
    rc = net->below->driver->peer_insert(net->below, name, len, &id);
    if (rc != 0)
        return rc;
    if (grow(net, id) != 0)
        goto err_below;
    if (net->peers[id] == NULL) {
        peer = mem_calloc(1, sizeof(*peer));
        if (peer == NULL)
            goto err_below;
        peer->id = id;
        peer->address_len = local_address_len(net, len);
        memcpy(peer->address, name, peer->address_len);
        peer->lock_fd = peer->wake_fd = -1;
        net_line_init(&peer->line);
        net->peers[id] = peer;
    }
    net->peers[id]->nrefs++;
    *peer_out = id;
    return 0;

err_below:
    net->below->driver->peer_remove(net->below, id);
    return -ENOMEM;
}

static void give_up(struct local_net *net, struct local_peer *peer)
{
    struct net_op *op;

    if (peer->line.first == NULL)
        return;
    DL_DELETE(net->waiting, peer);
    while ((op = net_line_take(&peer->line)) != NULL)
        end_later(net, op, -ERR_LINK);
}

void local_peer_remove(struct net *base, uint64_t id)
{
    struct local_net *net = local_of(base);
    struct local_peer *peer;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    if (--peer->nrefs == 0) {
        give_up(net, peer);
        local_table_detach(peer);
        net->peers[id] = NULL;
        free(peer);
    }
    net->below->driver->peer_remove(net->below, id);
}

void local_peers_free(struct local_net *net)
{
    for (size_t i = 0; i < net->npeers; i++) {
        if (net->peers[i] == NULL)
            continue;
        local_table_detach(net->peers[i]);
        free(net->peers[i]);
    }
    free(net->peers);
}

/* --- Tables of peers --- */

/*
 * Try to attach a peer's table, and back off on failure: a try costs more than
 * testing a lock, and a remote peer stays remote. A server backs off faster:
 * it has many peers, and finds a restarted one by inserting it anew.
 */
static void look_for_table(struct local_net *net, struct local_peer *peer)
{
    if (local_table_attach(net, peer))
        peer->rest_ns = 0;
    else if (net->is_server && peer->rest_ns > 0 && peer->nbreaks == 0)
        peer->rest_ns = REMOTE_REST_NS;
    else if (peer->nbreaks == 0 && peer->rest_ns >= REST_MAX_NS)
        peer->rest_ns = 4 * peer->rest_ns < REMOTE_REST_NS ? 4 * peer->rest_ns
                                                           : REMOTE_REST_NS;
    else if (peer->rest_ns < REST_MAX_NS)
        peer->rest_ns = 2 * peer->rest_ns + CHECK_NS;
    peer->next_check_ns += peer->rest_ns;
    if (peer->table != NULL)
        local_withhold_files(net);
}

/* Detach a dead peer, and schedule its report to the owner. */
static void let_go(struct local_net *net, struct local_peer *peer)
{
    peer->has_ended = net->has_ended_peers = net->on_ended != NULL;
    peer->nbreaks += peer->table != NULL;
    local_table_detach(peer);
}

/* Return a peer; check its table (a system call) at most every CHECK_NS. */
struct local_peer *local_peer_look(struct local_net *net, uint64_t id)
{
    struct local_peer *peer;
    uint64_t now_ns;

    assert(id < net->npeers && net->peers[id] != NULL);
    peer = net->peers[id];
    if (net->table == NULL)
        return peer;
    now_ns = clock_now(net->clock);
    if (now_ns < peer->next_check_ns)
        return peer;
    peer->next_check_ns = now_ns + CHECK_NS;
    if (peer->table == NULL)
        look_for_table(net, peer);
    else if (local_table_is_stale(peer))
        let_go(net, peer);
    return peer;
}

void local_peers_let_go(struct local_net *net)
{
    for (size_t i = 0; i < net->npeers; i++)
        if (net->peers[i] != NULL && net->peers[i]->table != NULL &&
            local_table_is_stale(net->peers[i]))
            let_go(net, net->peers[i]);
}

int local_peers_tell(struct local_net *net)
{
    int ntold = 0;

    net->has_ended_peers = false;
    for (size_t i = 0; i < net->npeers; i++) {
        struct local_peer *peer = net->peers[i];

        if (peer == NULL || !peer->has_ended)
            continue;
        peer->has_ended = false;
        if (peer->table == NULL)
            net->on_ended(net->recv_ctx, i);
        ntold++;
    }
    return ntold;
}

/* --- Operations --- */

/*
 * Try an operation through shared memory or a direct copy.
 * @return 0 or an error: it has ended; -EAGAIN: the lane is full; or BELOW.
 */
static int do_here(struct local_net *net, struct local_peer *peer,
                   const struct local_start *start)
{
    int rc;

    if (start->verb == LOCAL_SEND) {
        rc = peer->lane == NULL
                 ? -ERR_LINK
                 : local_lane_send(peer, start->memory, start->len);
        if (rc != -ERR_LINK)
            return rc;
        if (peer->lane != NULL && local_table_is_stale(peer))
            let_go(net, peer);
        local_lane_drop(peer);
        return net->net.distrusts_ports && peer->nbreaks > 0 &&
                       peer->table == NULL
                   ? -ERR_LINK
                   : BELOW;
    }
    if (peer->table == NULL || !peer->can_copy)
        return BELOW;
    rc = local_move(peer->table, start);
    if (rc == -ERR_LINK)
        let_go(net, peer);
    return rc == -EACCES ? BELOW : rc;
}

static int do_below(struct local_net *net, struct local_peer *peer,
                    struct net_op *op, const struct local_start *start)
{
    const struct net_driver *driver = net->below->driver;

    net->nempty_looks = 0;
    if (start->verb == LOCAL_SEND)
        return driver->send(net->below, op, peer->id, start->memory, start->len,
                            start->mr);
    peer->is_wired = true; /* no message may overtake it */
    local_lane_drop(peer);
    if (start->verb == LOCAL_WRITE)
        return driver->write(net->below, op, peer->id, start->memory,
                             start->len, start->mr, start->remote_addr,
                             start->key);
    return driver->read(net->below, op, peer->id, start->memory, start->len,
                        start->mr, start->remote_addr, start->key);
}

int local_begin(struct local_net *net, uint64_t id, struct net_op *op,
                const struct local_start *start)
{
    struct local_peer *peer = local_peer_look(net, id);
    int rc = -EAGAIN;

    if (net->nops == LOCAL_OPS_MAX)
        return -EAGAIN;
    if (peer->line.first == NULL)
        rc = do_here(net, peer, start);
    if (rc == BELOW)
        return do_below(net, peer, op, start);
    *local_start_of(op) = *start;
    net->nops++;
    if (rc != -EAGAIN) {
        end_later(net, op, rc);
        return 0;
    }
    if (peer->line.first == NULL) {
        peer->give_up_ns = clock_now(net->clock) + LANE_NS;
        DL_APPEND(net->waiting, peer);
    }
    net_line_add(&peer->line, op);
    return 0;
}

/*
 * Retry a peer's waiting operations in order. @return how many left the line.
 */
static int retry(struct local_net *net, struct local_peer *peer)
{
    struct local_start start;
    struct net_op *op;
    int ngone = 0, rc;

    for (; (op = peer->line.first) != NULL; ngone++) {
        start = *local_start_of(op);
        rc = do_here(net, peer, &start);
        if (rc == -EAGAIN)
            break;
        if (rc != BELOW) {
            end_later(net, net_line_take(&peer->line), rc);
            continue;
        }
        net_line_take(&peer->line);
        rc = do_below(net, peer, op, &start);
        if (rc == 0) {
            net->nops--;
            continue;
        }
        *local_start_of(op) = start;
        if (rc != -EAGAIN) {
            end_later(net, op, rc);
            continue;
        }
        net_line_put_back(&peer->line, op);
        break;
    }
    return ngone;
}

int local_peers_retry(struct local_net *net)
{
    uint64_t now_ns = clock_now(net->clock);
    struct local_peer *peer, *next;
    int ngone = 0, n;

    DL_FOREACH_SAFE (net->waiting, peer, next) {
        local_peer_look(net, peer->id);
        n = retry(net, peer);
        ngone += n;
        if (peer->line.first == NULL)
            DL_DELETE(net->waiting, peer);
        else if (n > 0)
            peer->give_up_ns = now_ns + LANE_NS;
        else if (now_ns >= peer->give_up_ns)
            give_up(net, peer);
    }
    return ngone;
}

uint64_t local_stalled(struct net *base, uint64_t id)
{
    struct local_net *net = local_of(base);
    const struct local_peer *peer = net->peers[id];
    uint64_t full_ns = clock_now(net->clock) + LANE_NS - peer->give_up_ns;

    if (peer->line.first != NULL && full_ns >= NET_STALL_NS)
        return full_ns;
    return net_stalled(net->below, id);
}

void local_reset(struct net *base, uint64_t id)
{
    struct local_net *net = local_of(base);

    give_up(net, net->peers[id]);
    net_reset(net->below, id);
}
