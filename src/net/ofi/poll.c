/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Completions, receiving and sleeping on libfabric. Progress is manual: nothing
 * moves, on some providers not even a peer's RMA to us, unless somebody polls.
 *
 * The happy path: net_poll() reads the completion queue. An entry's context is
 * a slot: an operation's slot is freed and its callback runs; a receive's slot
 * hands its buffer to the owner, which releases it later. Providers fill the
 * buffer that they have had for longest, so they get few at a time, those used
 * last first: these are still in the cache, and the others may never be
 * touched.
 *
 * Possible failure modes are: an operation that failed (its error is mapped
 * once, by ofi_error), a receive that failed (its buffer is posted again), a
 * provider that has no room for a receive (tried again at the next poll).
 */
#include "net/ofi/ofi.h"

#include "base/err.h"
#include "base/log.h"
#include "net/real.h"

#include <sys/epoll.h>

#define BATCH 32
#define BATCHES_MAX 8 /* a poll */
#define EVENTS_MAX 8
#define RETRY_US 1000 /* while a link is opened or ended */

int ofi_error(int code)
{
    switch (code) {
    case FI_EAGAIN:
    case FI_ENOMEM:
    case FI_EMSGSIZE:
    case FI_EINVAL:
    case FI_EACCES:
        return -code;
    case FI_EPERM:
    case FI_EKEYREJECTED:
    case FI_ENOKEY:
    case FI_EFAULT:
        return -EACCES;
    default:
        return -ERR_LINK;
    }
}

/* --- Receiving --- */

static void set_idle(struct ofi_net *net, struct ofi_slot *slot)
{
    slot->next = net->idle;
    net->idle = slot;
}

static void post_receives(struct ofi_net *net, struct ofi_port *port)
{
    void *desc = net->pool_mr == NULL ? NULL : fi_mr_desc(net->pool_mr->fid);
    struct ofi_slot *slot;
    ssize_t rc;

    while (port->nposted < net->posted_max && (slot = net->idle) != NULL) {
        rc = fi_recv(port->ep, slot->buffer, net->pool.buffer_size, desc,
                     FI_ADDR_UNSPEC, &slot->context);
        if (rc != 0) {
            if (rc != -FI_EAGAIN)
                log_warn("post a receive buffer: %s",
                         net->lib->strerror((int)-rc));
            return;
        }
        net->idle = slot->next;
        slot->port = port;
        port->nposted++;
    }
}

void ofi_receives_post(struct ofi_net *net)
{
    for (unsigned i = 2; i-- > 0;)
        if (net->ports[i].ep != NULL)
            post_receives(net, &net->ports[i]);
}

static void end_receive(struct ofi_slot *slot)
{
    slot->port->nposted--;
    slot->port = NULL;
}

void ofi_receive_cancel(struct ofi_net *net, struct ofi_slot *slot)
{
    end_receive(slot);
    set_idle(net, slot);
}

bool net_ofi_has_buffer(const struct net *base, const void *buffer)
{
    const struct pool *pool = &ofi_of(base)->pool;

    return (uintptr_t)buffer - (uintptr_t)pool->base <
           pool->nbuffers * pool->buffer_size;
}

void ofi_release(struct net *base, void *buffer)
{
    struct ofi_net *net = ofi_of(base);

    set_idle(net, &net->receives[pool_index(&net->pool, buffer)]);
    ofi_receives_post(net);
}

/* --- Completions --- */

/*
 * Update a verbs connection's state after a completion; every error breaks it.
 * @return the operation's code.
 */
static int watch_connection(struct ofi_net *net, struct ofi_slot *slot, int rc)
{
    struct ofi_peer *peer = slot->peer;

    if (peer != NULL && slot->connection == peer->connection) {
        peer->moved_ns = clock_now(net->clock);
        if (rc == 0)
            peer->is_broken = false;
        else
            ofi_peer_break(net, peer);
    }
    return rc == 0 ? 0 : -ERR_LINK;
}

/*
 * Complete an operation. If it died with its connection, fail those that wait
 * behind it too: over the next connection, a reply would report RMA writes that
 * never arrived.
 */
static void end_op(struct ofi_net *net, struct ofi_slot *slot, int rc)
{
    struct ofi_peer *peer = slot->peer;
    struct net_op *op;

    if (peer != NULL)
        peer->nended++;
    if (net->is_verbs)
        rc = watch_connection(net, slot, rc);
    op = ofi_slot_end(net, slot);
    if (rc == -ERR_LINK && peer != NULL)
        ofi_peer_fail(net, peer);
    net->nops--;
    op->done(op, rc);
}

static void handle(struct ofi_net *net, const struct fi_cq_msg_entry *entry)
{
    struct ofi_slot *slot = entry->op_context;

    if (slot == NULL)
        return;
    if (slot->buffer == NULL) {
        end_op(net, slot, 0);
        return;
    }
    end_receive(slot);
    ofi_receives_post(net);
    net->recv(net->recv_ctx, &net->net, slot->buffer, entry->len);
}

/*
 * Handle one error completion. Link errors are logged only for debugging: the
 * caller reports them, since it knows what it was doing.
 */
static int handle_error(struct ofi_net *net, struct fid_cq *cq)
{
    struct fi_cq_err_entry entry = {0};
    struct ofi_slot *slot;

    if (fi_cq_readerr(cq, &entry, 0) != 1)
        return 0;
    log_debug("completion error: %s (provider: %s)",
              net->lib->strerror(entry.err),
              fi_cq_strerror(cq, entry.prov_errno, entry.err_data, NULL, 0));
    slot = entry.op_context;
    if (slot == NULL)
        return 1;
    if (slot->buffer == NULL) {
        end_op(net, slot, ofi_error(entry.err));
        return 1;
    }
    ofi_receive_cancel(net, slot);
    return 1;
}

static int read_queue(struct ofi_net *net, struct fid_cq *cq)
{
    struct fi_cq_msg_entry entries[BATCH];
    int nhandled = 0;
    ssize_t n;

    for (int i = 0; i < BATCHES_MAX; i++) {
        n = fi_cq_read(cq, entries, BATCH);
        if (n == -FI_EAVAIL) {
            nhandled += handle_error(net, cq);
            continue;
        }
        if (n <= 0) {
            if (n != -FI_EAGAIN && n != 0)
                log_error("read completion queue: %s",
                          net->lib->strerror((int)-n));
            break;
        }
        for (ssize_t k = 0; k < n; k++)
            handle(net, &entries[k]);
        nhandled += (int)n;
        if (n < BATCH)
            break;
    }
    return nhandled;
}

/*
 * Run the callbacks of operations that ended outside the queue. Those that the
 * callbacks add wait for the next poll.
 */
static int call_ended(struct ofi_net *net)
{
    struct net_op *op, *next = net->ended.first;
    int nended = 0, rc;

    net_line_init(&net->ended);
    while ((op = next) != NULL) {
        next = *net_line_next(op);
        rc = ofi_start_of(op)->rc;
        net->nops--;
        op->done(op, rc);
        nended++;
    }
    return nended;
}

int ofi_poll(struct net *base)
{
    struct ofi_net *net = ofi_of(base);
    int nhandled = 0;

    ofi_receives_post(net);
    for (unsigned i = 0; i < 2; i++)
        if (net->ports[i].ep != NULL)
            nhandled += read_queue(net, net->ports[i].cq);
    if (net->hanging_up != NULL)
        ofi_hang_ups_poll(net);
    if (net->waiting != NULL)
        nhandled += ofi_peers_retry(net);
    return nhandled + call_ended(net);
}

/* --- Sleeping --- */

int ofi_watch(struct net *base, int fd)
{
    struct ofi_net *net = ofi_of(base);
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};

    if (net->sleep_fd < 0)
        return 0; /* nobody sleeps: net_wait() takes naps */
    return epoll_ctl(net->sleep_fd, EPOLL_CTL_ADD, fd, &event) == 0 ? 0
                                                                    : -errno;
}

static bool has_retries(const struct ofi_net *net)
{
    return net->waiting != NULL || net->hanging_up != NULL;
}

static bool may_sleep(struct ofi_net *net)
{
    if (net->sleep_fd < 0 || net->ended.first != NULL)
        return false;
    for (unsigned i = 0; i < 2; i++) {
        const struct ofi_port *port = &net->ports[i];
        struct fid *fid;

        if (port->ep == NULL)
            continue;
        fid = &port->cq->fid;
        if ((port->nposted == 0 && net->idle != NULL) ||
            fi_trywait(net->fabric, &fid, 1) != 0)
            return false;
    }
    return true;
}

int net_ofi_wait_fd(const struct net *base)
{
    return ofi_of(base)->sleep_fd;
}

/*
 * Return how long the caller may sleep on our descriptor; 0 if work is pending
 * or the descriptor is ready already, since the sleeper sees only its edges.
 */
int ofi_arm(struct net *base, int for_us, int *fd_out)
{
    struct ofi_net *net = ofi_of(base);
    struct epoll_event event;

    *fd_out = net->sleep_fd;
    if (!may_sleep(net) || epoll_wait(net->sleep_fd, &event, 1, 0) > 0)
        return 0;
    return has_retries(net) && for_us > RETRY_US ? RETRY_US : for_us;
}

bool ofi_sleep(struct net *base, int for_us)
{
    struct ofi_net *net = ofi_of(base);
    struct epoll_event events[EVENTS_MAX];
    int n;

    if (!may_sleep(net))
        return true;
    n = net_epoll_wait(net->sleep_fd, events, EVENTS_MAX,
                       has_retries(net) ? RETRY_US : for_us);
    for (int i = 0; i < n; i++)
        if (events[i].data.u32 != 0) /* the provider's */
            return true;
    return has_retries(net);
}

int ofi_wait(struct net *base, uint64_t until_ns)
{
    struct ofi_net *net = ofi_of(base);

    return net_wait_awake(base, net->clock, &net->spin, until_ns);
}
