/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tests a provider before a process opens its first endpoint. The endpoints of
 * the tests are temporary, since a refused write can break a connection.
 *
 * Its descriptor must wake a sleeper. psm3 gives one that only its own polls
 * signal. So one endpoint sends to another, which is not polled meanwhile.
 *
 * It must refuse RMA with a closed key: after a timeout a client closes the key
 * and gives the memory back to the program, and a late server must not write
 * there. So an endpoint writes to itself with a key, closes it, and writes again.
 *
 * Possible failure modes are: the descriptor stays silent (endpoints then poll
 * between naps); the second byte arrives (-ENOTSUP); an endpoint does not open,
 * or is not reached. That tells nothing, and `capstan check --fabric` tests keys
 * between hosts.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"
#include "base/rdma.h"

#include <poll.h>
#include <pthread.h>
#include <stdio.h>

#define LIVE_NS (2 * NS_PER_SEC)    /* for the write that must arrive */
#define CLOSED_NS (200 * NS_PER_MS) /* for the other one to end */
#define WAKE_NS (50 * NS_PER_MS)    /* for the descriptor */
#define SETTLE_NS (2 * NS_PER_MS)   /* from its end to the last look */

struct trial {
    struct net_op op; /* first */
    struct net *net;
    uint64_t peer;
    struct net_remote remote;
    bool is_done;
    int rc;
    unsigned nreceived;
    char source;
    volatile char target;
};

enum verdict { KEYS_UNTOLD, KEYS_DEAD, KEYS_ALIVE };

static void on_recv(void *ctx, struct net *net, void *buffer, size_t len)
{
    ((struct trial *)ctx)->nreceived++;
    net_release(net, buffer);
}

static void on_done(struct net_op *op, int rc)
{
    struct trial *trial = (struct trial *)op;

    trial->is_done = true;
    trial->rc = rc;
}

static bool write_byte(struct trial *trial, char byte)
{
    trial->op = (struct net_op){.done = on_done};
    trial->is_done = false;
    trial->source = byte;
    return net_write(trial->net, &trial->op, trial->peer, &trial->source, 1,
                     NULL, trial->remote.addr, trial->remote.key) == 0;
}

static uint64_t in_ns(uint64_t ns)
{
    return clock_now(clock_real()) + ns;
}

/* Poll for 0.5 ms at most: the passive side of RMA gets no event. */
static void poll_once(struct trial *trial)
{
    net_wait(trial->net, in_ns(NS_PER_MS / 2));
}

static bool insert_peer(struct trial *trial, struct net *peer)
{
    char name[NET_NAME_MAX];
    size_t len = sizeof(name);

    return net_name(peer, name, &len) == 0 &&
           net_peer_insert(trial->net, name, len, &trial->peer) == 0;
}

/*
 * The descriptor.
 */

static bool send_byte(struct trial *trial)
{
    trial->op = (struct net_op){.done = on_done};
    trial->is_done = false;
    return net_send(trial->net, &trial->op, trial->peer, &trial->source, 1,
                    NULL) == 0;
}

/* Poll both until the sleeper has so many messages, and the send has ended. */
static bool deliver(struct trial *sender, struct trial *sleeper, unsigned count)
{
    uint64_t until_ns = in_ns(LIVE_NS);

    while (!sender->is_done ||
           (sender->rc == 0 && sleeper->nreceived < count)) {
        if (in_ns(0) >= until_ns)
            return false;
        if (net_poll(sender->net) + net_poll(sleeper->net) == 0)
            poll(NULL, 0, 1);
    }
    return sender->rc == 0;
}

/* True if a message arrives without waking the endpoint that is armed for it. The
 * first message makes the connection. */
static bool sleeps_through(struct trial *sender, struct trial *sleeper)
{
    struct pollfd event = {.events = POLLIN};
    bool has_woken = false;
    uint64_t until_ns;

    if (!insert_peer(sender, sleeper->net) || !send_byte(sender) ||
        !deliver(sender, sleeper, 1))
        return false;
    until_ns = in_ns(WAKE_NS);
    while (net_arm(sleeper->net, 1, &event.fd) == 0) {
        if (in_ns(0) >= until_ns)
            return false;
        net_poll(sleeper->net);
    }
    if (!send_byte(sender))
        return false;
    for (unsigned ms = 0; !has_woken && ms < WAKE_NS / NS_PER_MS; ms++) {
        net_poll(sender->net);
        has_woken = poll(&event, 1, 1) > 0;
    }
    return deliver(sender, sleeper, 2) && !has_woken;
}

/*
 * Closed keys.
 */

static bool arrives_with_live_key(struct trial *trial)
{
    uint64_t until_ns = in_ns(LIVE_NS);

    if (!write_byte(trial, 1))
        return false;
    while (in_ns(0) < until_ns &&
           !(trial->is_done && (trial->rc != 0 || trial->target == 1)))
        poll_once(trial);
    return trial->is_done && trial->target == 1;
}

/*
 * True if a write with the closed key arrives. A write can complete before it
 * has arrived, so some polls follow its completion.
 */
static bool arrives_with_closed_key(struct trial *trial)
{
    uint64_t until_ns = in_ns(CLOSED_NS);

    if (!write_byte(trial, 2))
        return false;
    while (!trial->is_done && in_ns(0) < until_ns)
        poll_once(trial);
    until_ns = in_ns(SETTLE_NS);
    for (unsigned i = 0; i < 4 || in_ns(0) < until_ns; i++)
        poll_once(trial);
    return trial->target == 2;
}

static enum verdict try_keys(struct trial *trial)
{
    struct net_mr *mr;
    bool is_reached;

    if (!insert_peer(trial, trial->net) ||
        net_mr_reg(trial->net, (void *)(uintptr_t)&trial->target, 1,
                   NET_MEM_HOST, NET_REMOTE_WRITE, &mr) != 0)
        return KEYS_UNTOLD;
    net_mr_remote(trial->net, mr, &trial->remote);
    is_reached = arrives_with_live_key(trial);
    net_mr_dereg(trial->net, mr);
    if (!is_reached)
        return KEYS_UNTOLD;
    return arrives_with_closed_key(trial) ? KEYS_ALIVE : KEYS_DEAD;
}

/*
 * Both tests.
 */

struct verdicts {
    enum verdict keys;
    bool is_deaf; /* its descriptor does not wake */
};

static bool open_endpoint(const struct net_config *like, struct trial *trial)
{
    char why[NET_WHY_MAX];
    const struct net_config config = {.provider = like->provider,
                                      .node = like->node,
                                      .cards.turn = like->cards.turn,
                                      .toward = like->toward,
                                      .toward_count = like->toward_count,
                                      .message_max = 64,
                                      .receives = 2,
                                      .recv = on_recv,
                                      .recv_ctx = trial,
                                      .why = why};

    return ofi_open_untested(&config, true, &trial->net) == 0;
}

/* Over verbs a second endpoint would need twice the locked memory, and the
 * descriptor is the kernel's own. */
static bool is_deaf(const struct net_config *like, struct trial *sleeper)
{
    struct trial sender = {.target = 0};
    bool is;

    if (!net_caps(sleeper->net)->has_wait_fd || rdma_is_verbs(like->provider) ||
        !open_endpoint(like, &sender))
        return false;
    is = sleeps_through(&sender, sleeper);
    net_close(sender.net);
    return is;
}

/* @return false if no endpoint opens; the caller's own open will say why. */
static bool run_trial(const struct net_config *like,
                      struct verdicts *verdicts_out)
{
    struct trial trial = {.target = 0};

    if (!open_endpoint(like, &trial))
        return false;
    verdicts_out->is_deaf = is_deaf(like, &trial);
    verdicts_out->keys = try_keys(&trial);
    net_close(trial.net);
    if (verdicts_out->is_deaf)
        log_info("provider %s: its descriptor does not wake, so waits poll",
                 like->provider);
    if (verdicts_out->keys == KEYS_UNTOLD)
        log_debug("provider %s: closed keys were not tested, as it does not "
                  "reach itself",
                  like->provider);
    return true;
}

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char tested[64]; /* the provider of the last trial */
static struct verdicts last;

/* Reset the lock after fork: a thread that held it is not in the child. */
static void in_child(void)
{
    pthread_mutex_init(&lock, NULL);
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, in_child);
}

int ofi_test_provider(const struct net_config *config, bool *may_wait_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct verdicts verdicts = {.keys = KEYS_UNTOLD};

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&lock);
    if (strcmp(tested, config->provider) != 0 && run_trial(config, &last))
        snprintf(tested, sizeof(tested), "%s", config->provider);
    if (strcmp(tested, config->provider) == 0)
        verdicts = last;
    pthread_mutex_unlock(&lock);
    *may_wait_out = !verdicts.is_deaf;
    if (verdicts.keys != KEYS_ALIVE)
        return 0;
    net_explain(config,
                "provider %s keeps closed keys valid, so a late server could "
                "write into a program's memory; try FI_MR_CACHE_MAX_COUNT=0",
                config->provider);
    return -ENOTSUP;
}
