/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Announces the fabric addresses of endpoints over TCP. Providers cxi, efa and
 * others have addresses of their own, which no host name resolves to and which
 * change with each start. Their endpoints still listen at the configured host
 * and service, and tell callers their address on the fabric.
 *
 * The happy path: a thread accepts a connection, sends the endpoint's card, and
 * closes. The peer connects, reads the card, and inserts the address that is on
 * it. A restarted server is found again because links resolve a failed peer
 * anew (rpc/link_open.c).
 *
 * Beside Capstan's TCP, which may listen at the same address and port, the card
 * travels by UDP. TCP is tried too, where UDP gets no answer.
 *
 * A card has 144 bytes: "CAPFABR1", u32 format (FI_ADDR_*), u32 length, and 128
 * bytes of which that many are the address. Callers first ask by UDP, at `rdma`
 * and `service`, with a datagram of 144 bytes that begins with "CAPFABR?".
 *
 * Possible failure modes are:
 *  - the service is taken (-EADDRINUSE), or the host is none of this machine's
 *    (-EINVAL);
 *  - nobody listens, or something else does: no card (-EHOSTUNREACH). The owner
 *    of the asking endpoint is held up meanwhile, for ASK_NS a transport;
 *  - no descriptor is free for a caller: it waits for NAP_MS.
 *
 * Threads  the thread has a copy of the card, which never changes.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"

#include <endian.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define MAGIC "CAPFABR1"
#define QUESTION "CAPFABR?" /* a card with this magic asks for one, by UDP */
#define BACKLOG 1024
#define ASK_NS (200 * NS_PER_MS)
#define NAP_MS 10

/* The announcement that a caller receives. */
struct card {
    [[gnu::nonstring]] char magic[8];
    uint32_t format; /* FI_ADDR_* */
    uint32_t len;
    char name[NET_NAME_MAX];
};

static_assert(sizeof(struct card) == 144, "travels on the wire");

struct ofi_announcer {
    int fd;
    atomic_bool is_stopping;
    pthread_t thread;
    struct card card;
};

/* --- Telling --- */

static void *serve(void *arg)
{
    struct ofi_announcer *self = arg;
    int fd;

    while (!atomic_load(&self->is_stopping)) {
        fd = accept4(self->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) {
            poll(NULL, 0, NAP_MS);
            continue;
        }
        /* A new connection has room for it, or is broken. */
        if (send(fd, &self->card, sizeof(self->card), MSG_NOSIGNAL) < 0)
            log_debug("tell the fabric's address: %m");
        close(fd);
    }
    return NULL;
}

/* Answer datagrams. A question is as long as its answer, so that a forged sender
 * gains nothing. */
static void *answer(void *arg)
{
    struct ofi_announcer *self = arg;
    struct sockaddr_storage from;
    struct card asked;

    while (!atomic_load(&self->is_stopping)) {
        socklen_t len = sizeof(from);

        if (recvfrom(self->fd, &asked, sizeof(asked), 0, (void *)&from, &len) ==
                sizeof(asked) &&
            memcmp(asked.magic, QUESTION, sizeof(asked.magic)) == 0)
            sendto(self->fd, &self->card, sizeof(self->card),
                   MSG_DONTWAIT | MSG_NOSIGNAL, (void *)&from, len);
    }
    return NULL;
}

static int listen_at(const struct net_address *at, int type, int *fd_out)
{
    int fd = socket(at->to.any.sa_family, type | SOCK_CLOEXEC, 0);
    int is_stream = type == SOCK_STREAM, rc;

    if (fd < 0)
        return -errno;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &is_stream, sizeof(is_stream));
    if (bind(fd, &at->to.any, at->len) == 0 &&
        (!is_stream || listen(fd, BACKLOG) == 0)) {
        *fd_out = fd;
        return 0;
    }
    rc = -errno;
    close(fd);
    return rc;
}

/* @return also 1: Capstan's TCP has this port. */
static int open_listener(const struct net_config *config, int type, int *fd_out)
{
    const char *node = config->node == NULL ? "0.0.0.0" : config->node;
    struct net_addresses found;
    int rc = -EINVAL;

    if (net_look_up(node, config->service, AF_UNSPEC, false, &found) == 0) {
        if (net_is_own_loopback(node, &found.at[0].to.any))
            found.at[0].to.in.sin_addr.s_addr = htonl(INADDR_ANY);
        rc = listen_at(&found.at[0], type, fd_out);
    }
    if (rc == -EADDRINUSE && type == SOCK_STREAM &&
        config->rdma.provider != NULL)
        return 1;
    if (rc != 0)
        log_error("listen at %s:%s: %s",
                  config->node == NULL ? "*" : config->node, config->service,
                  strerror(-rc));
    return rc == -EADDRNOTAVAIL ? -EINVAL : rc;
}

int ofi_announce(const struct ofi_net *net, const struct net_config *config,
                 int type, struct ofi_announcer **self_out)
{
    struct ofi_announcer *self = mem_calloc(1, sizeof(*self));
    int rc;

    if (self == NULL)
        return -ENOMEM;
    memcpy(self->card.magic, MAGIC, sizeof(self->card.magic));
    self->card.format = htole32(net->info->addr_format);
    self->card.len = htole32((uint32_t)net->ports[0].name_len);
    memcpy(self->card.name, net->ports[0].name, net->ports[0].name_len);
    rc = open_listener(config, type, &self->fd);
    if (rc != 0)
        goto err_self;
    rc =
        thread_start(&self->thread, type == SOCK_STREAM ? serve : answer, self);
    if (rc != 0)
        goto err_fd;
    *self_out = self;
    return 0;

err_fd:
    close(self->fd);
err_self:
    free(self);
    return rc < 0 ? rc : 0;
}

void ofi_announce_end(struct ofi_announcer *self)
{
    if (self == NULL)
        return;
    atomic_store(&self->is_stopping, true);
    shutdown(self->fd, SHUT_RDWR); /* ends accept4() and recvfrom() */
    pthread_join(self->thread, NULL);
    close(self->fd);
    free(self);
}

/* --- Asking --- */

/* Wait for events on a descriptor. @return false on a timeout. */
static bool wait_for(int fd, short events, const struct clock *clock,
                     uint64_t until_ns)
{
    struct pollfd entry = {.fd = fd, .events = events};
    uint64_t now_ns = clock_now(clock);

    return now_ns < until_ns &&
           poll(&entry, 1, (int)((until_ns - now_ns) / NS_PER_MS) + 1) > 0;
}

static bool read_card(int fd, const struct clock *clock, uint64_t until_ns,
                      struct card *card_out)
{
    size_t done = 0;
    ssize_t n;

    while (done < sizeof(*card_out)) {
        if (!wait_for(fd, POLLIN, clock, until_ns))
            return false;
        n = recv(fd, (char *)card_out + done, sizeof(*card_out) - done, 0);
        if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR))
            return false;
        done += n > 0 ? (size_t)n : 0;
    }
    return memcmp(card_out->magic, MAGIC, sizeof(card_out->magic)) == 0;
}

static bool ask(const struct net_address *at, int type,
                const struct clock *clock, uint64_t until_ns,
                struct card *card_out)
{
    static const struct card question = {.magic = QUESTION};
    int fd =
        socket(at->to.any.sa_family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    bool is_told;

    if (fd < 0)
        return false;
    is_told =
        (connect(fd, &at->to.any, at->len) == 0 ||
         (errno == EINPROGRESS && wait_for(fd, POLLOUT, clock, until_ns))) &&
        (type == SOCK_STREAM || send(fd, &question, sizeof(question), 0) > 0) &&
        read_card(fd, clock, until_ns, card_out);
    close(fd);
    return is_told;
}

static bool ask_any(const struct net_addresses *found, int type,
                    const struct clock *clock, struct card *card_out)
{
    uint64_t until_ns = clock_now(clock) + ASK_NS;

    for (unsigned i = 0; i < found->count; i++)
        if (ask(&found->at[i], type, clock, until_ns, card_out))
            return true;
    return false;
}

int ofi_announce_ask(const struct ofi_net *net, const char *node,
                     const char *service, void *name, size_t *len_inout)
{
    struct net_addresses found;
    bool is_told;
    struct card card;
    size_t len;
    int rc = net_look_up(node, service, AF_UNSPEC, net->is_server, &found);

    if (rc != 0)
        return rc;
    is_told = (net->is_beside_tcp &&
               ask_any(&found, SOCK_DGRAM, net->clock, &card)) ||
              ask_any(&found, SOCK_STREAM, net->clock, &card);
    len = is_told ? le32toh(card.len) : 0;
    if (len == 0 || le32toh(card.format) != net->info->addr_format ||
        len > sizeof(card.name) || len > *len_inout)
        return -EHOSTUNREACH;
    memcpy(name, card.name, len);
    *len_inout = len;
    return 0;
}
