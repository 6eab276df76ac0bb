/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Tests that the provider refuses RMA with a closed key. Clients rely on it:
 * after a timeout they close the key and give the memory back to the program,
 * and a late server must not write there.
 *
 * The happy path: an endpoint that is opened for this writes to itself with a
 * key, and the byte arrives. It closes the key and writes again, and that write
 * ends without the byte. The endpoint is closed, since a refused write can break
 * its connection.
 *
 * Possible failure modes are: the byte arrives all the same (-ENOTSUP); the
 * endpoint does not open, or does not reach itself. That tells nothing, and
 * `capstan check --fabric` makes the test between hosts.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"

#include <pthread.h>
#include <stdio.h>

#define LIVE_NS (2 * NS_PER_SEC)    /* for the write that must arrive */
#define CLOSED_NS (200 * NS_PER_MS) /* for the other one to end */
#define SETTLE_NS (2 * NS_PER_MS)   /* from its end to the last look */

struct trial {
    struct net_op op; /* first */
    struct net *net;
    uint64_t peer;
    struct net_remote remote;
    bool is_done;
    int rc;
    char source;
    volatile char target;
};

enum verdict { KEYS_UNTOLD, KEYS_DEAD, KEYS_ALIVE };

static void on_recv(void *ctx, struct net *net, void *buffer, size_t len)
{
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
    char name[NET_NAME_MAX];
    size_t len = sizeof(name);
    struct net_mr *mr;
    bool is_reached;

    if (net_name(trial->net, name, &len) != 0 ||
        net_peer_insert(trial->net, name, len, &trial->peer) != 0 ||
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
 * Run the test on a temporary endpoint.
 * @return false if that does not open; the caller's own open will say why.
 */
static bool run_trial(const struct net_config *like, enum verdict *verdict_out)
{
    char why[NET_WHY_MAX];
    const struct net_config config = {.provider = like->provider,
                                      .node = like->node,
                                      .cards.turn = like->cards.turn,
                                      .toward = like->toward,
                                      .toward_count = like->toward_count,
                                      .message_max = 64,
                                      .receives = 1,
                                      .recv = on_recv,
                                      .why = why};
    struct trial trial = {.target = 0};

    if (ofi_open_unchecked(&config, &trial.net) != 0)
        return false;
    *verdict_out = try_keys(&trial);
    net_close(trial.net);
    if (*verdict_out == KEYS_UNTOLD)
        log_debug("provider %s: closed keys were not tested, as it does not "
                  "reach itself",
                  like->provider);
    return true;
}

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char tested[64]; /* the provider of the last trial */
static enum verdict verdict;

/* Reset the lock after fork: a thread that held it is not in the child. */
static void in_child(void)
{
    pthread_mutex_init(&lock, NULL);
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, in_child);
}

int ofi_check_closed_keys(const struct net_config *config)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    bool is_alive;

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&lock);
    if (strcmp(tested, config->provider) != 0 && run_trial(config, &verdict))
        snprintf(tested, sizeof(tested), "%s", config->provider);
    is_alive = strcmp(tested, config->provider) == 0 && verdict == KEYS_ALIVE;
    pthread_mutex_unlock(&lock);
    if (!is_alive)
        return 0;
    net_explain(config,
                "provider %s keeps closed keys valid, so a late server could "
                "write into a program's memory; try FI_MR_CACHE_MAX_COUNT=0",
                config->provider);
    return -ENOTSUP;
}
