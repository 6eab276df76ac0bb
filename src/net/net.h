/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The fabric: one endpoint that sends messages to peers and moves memory by
 * RMA, behind one ops table. net_real opens endpoints on the network of the
 * configured provider; net_sim simulates one (one process, virtual time, drops
 * and delays from a seed). Callers need not know which they have.
 *
 *   tcp/    TCP connections, for provider "capstan-tcp"; Unix sockets for "shm"
 *   ofi/    libfabric, for all other providers
 *   local/  in front of either: shared memory between processes of one machine
 *   multi.c an endpoint on both, or on several cards of libfabric
 *   cards.h which card an endpoint takes
 *
 * The happy path: net_open() makes an endpoint that listens; net_name() is the
 * blob by which others reach it; net_peer_add() turns a host and service, or
 * such a blob, into a peer; net_send() and net_write()/net_read() start a
 * transfer; net_poll() completes transfers and hands over arrived messages by
 * calling back.
 *
 * Possible failure modes are: a peer that is gone (the operation's callback
 * gets ERR_LINK; the next operation to it connects anew), one that cannot be
 * reached (a message's callback may get the cause: ECONNREFUSED if nothing
 * listens there, ETIMEDOUT if its host is silent), a message lost or late (only
 * the layer above can tell), a registration refused.
 *
 * Units    bytes, nanoseconds.
 * Threads  one owner thread an endpoint; no locks. Callbacks run in net_poll()
 *          or net_wait() only, never inside the call that starts an operation.
 * Failure  a start that fails with -EAGAIN has done nothing: poll, then repeat.
 */
#ifndef CAPSTAN_NET_H
#define CAPSTAN_NET_H

#include "base/clock.h"
#include "base/nic.h"

#include <stddef.h>
#include <stdint.h>

#define NET_NAME_MAX 128         /* bytes of an endpoint's name */
#define NET_ANY_PORT "0"         /* service: let the system choose */
#define NET_PEER_NONE UINT64_MAX /* no peer */
#define NET_PEER_TCP                                                           \
    (1ull << 62) /* set in the TCP peers of a server with RDMA */
#define NET_WHY_MAX 448           /* bytes of net_config.why */
#define NET_OPS_MAX 1024u /* operations under way at one endpoint */

struct net;
struct net_op;
struct net_mr;

/** An arrived message. The bytes are valid until net_release(net, buffer). */
typedef void net_recv_fn(void *ctx, struct net *net, void *buffer, size_t len);

/** A peer's connection has ended and it has no other, or its process has. All
 *  that it sent has been handed over. libfabric does not tell. */
typedef void net_ended_fn(void *ctx, uint64_t peer);

/** The end of an operation: rc is 0 or negative. Runs exactly once. */
typedef void net_done_fn(struct net_op *op, int rc);

/**
 * One operation. Belongs to the caller, which keeps it, and the memory it
 * names, until its callback has run.
 */
struct net_op {
    net_done_fn *done;
    void *driver[12]; /* the driver's own */
    /* An RMA write should end only when it has left the queues on its way. This
     * is for pacing, and proves no arrival. */
    bool awaits_delivery;
};

struct net_config {
    const char *provider;      /* "capstan-tcp", "shm", or one of libfabric's */
    const char *node;          /* address to listen on; NULL: any */
    const char *const *toward; /* with node NULL: nodes that must reach us */
    unsigned toward_count;
    const char *service; /* port or name to listen on; NULL or "0": any */
    size_t message_max;  /* longest message sent or received */
    unsigned receives;   /* receive buffers kept posted */
    net_recv_fn *recv;
    net_ended_fn *ended; /* gets recv_ctx; or NULL */
    void *recv_ctx;
    /* That the process may spend on peers (fd_peers()); 0: any number. Beyond
     * half of them there is no shortcut; a little beyond all, a server's
     * callers wait in the backlog. */
    unsigned descriptors;
    const struct clock *clock;
    void *fabric;      /* net_sim: the struct net_sim_fabric; else NULL */
    bool no_shortcut;  /* all by the provider, on one machine too */
    bool is_announced; /* libfabric's: as if addresses were no host's */
    /* A second network. A server listens on both. A client takes this one if it
     * can, else the first. */
    struct {
        const char *provider; /* one of libfabric's; NULL: there is none */
        const char *node;     /* a server's own; a client's: some server's */
    } rdma;
    /* Several cards (cards.h): of the second network, if there is one. */
    struct {
        const char
            *own; /* a server's list, from its node's address on; or NULL */
        /* Return a server's list or node; NULL behind the last. May be NULL. */
        const char *(*of_server)(const void *map, unsigned index);
        const void *map;
        unsigned turn; /* for nic_choose() */
    } cards;
    struct nic card; /* net_real's choice, for its drivers; zeroed: none */
    char *why; /* NET_WHY_MAX bytes: why libfabric failed; NULL: log that */
};

struct sockaddr;

/* What memory is made of; a GPU kind will join. */
enum net_mem_kind { NET_MEM_HOST };

/* What peers may do to registered memory. */
enum net_access {
    NET_LOCAL = 0,       /* local side of our own operations only */
    NET_REMOTE_READ = 1, /* peers may read it */
    NET_REMOTE_WRITE = 2 /* peers may write it */
};

/** How a peer names registered memory: travels on the wire. */
struct net_remote {
    uint64_t key;
    uint64_t addr; /* of the registration's first byte, as peers must say it */
};

/** What an endpoint's provider can do; fixed when it is open. */
struct net_caps {
    bool send_after_write; /* a send to a peer never overtakes an RMA write */
    bool has_wait_fd;      /* net_sleep() ends at an event */
    bool takes_keys;       /* registrations get the keys that are asked for */
    bool is_rdma;          /* by a card, or by config.rdma */
    bool pins_memory;      /* registering is slow, limited, and may be refused */
    bool keeps_unsent;     /* messages to a removed peer may still arrive */
    size_t message_max;    /* as configured */
    size_t address_len;    /* of a name; a proof follows. 0: no proof */
    size_t rma_max;        /* bytes of one RMA */
    struct nic card;       /* by which it calls; zeroed: as the routes lead */
    bool may_change_card;  /* calls can take another one */
    bool has_sides;        /* each card has an endpoint of its own (multi.c) */
    char listens
        [NIC_LIST_BYTES]; /* the further cards at which a server listens */
};

/** The packets that a server has sent by each of its addresses. */
struct net_packets {
    unsigned count;
    struct net_card_packets {
        char address[46]; /* INET6_ADDRSTRLEN */
        uint64_t sent, resent;
    } cards[NIC_LIST_MAX];
};

/* Every slot is filled; a driver without an operation returns -ENOTSUP. */
struct net_driver {
    const char *name;
    int (*open)(const struct net_config *config, struct net **net_out);
    void (*close)(struct net *net);
    int (*name_get)(struct net *net, void *name, size_t *len_inout);
    int (*resolve)(struct net *net, const char *node, const char *service,
                   void *name, size_t *len_inout);
    int (*peer_insert)(struct net *net, const void *name, size_t len,
                       uint64_t *peer_out);
    void (*peer_remove)(struct net *net, uint64_t peer);
    int (*mr_reg)(struct net *net, void *memory, size_t len,
                  enum net_mem_kind kind, unsigned access, uint64_t key,
                  struct net_mr **mr_out); /* key 0: any */
    void (*mr_dereg)(struct net *net, struct net_mr *mr);
    void (*mr_remote)(struct net *net, const struct net_mr *mr,
                      struct net_remote *remote_out);
    int (*key_for)(struct net *net, uint64_t peer, uint64_t *key_inout);
    int (*send)(struct net *net, struct net_op *op, uint64_t peer,
                const void *message, size_t len, struct net_mr *mr);
    int (*write)(struct net *net, struct net_op *op, uint64_t peer,
                 const void *memory, size_t len, struct net_mr *mr,
                 uint64_t remote_addr, uint64_t key);
    int (*read)(struct net *net, struct net_op *op, uint64_t peer, void *memory,
                size_t len, struct net_mr *mr, uint64_t remote_addr,
                uint64_t key);
    uint64_t (*losses)(const struct net *net, uint64_t peer);
    uint64_t (*breaks)(struct net *net, uint64_t peer);
    uint64_t (*placed)(const struct net *net, uint64_t peer);
    uint64_t (*stalled)(struct net *net, uint64_t peer);
    uint64_t (*resent)(const struct net *net, uint64_t peer);
    void (*packets)(const struct net *net, struct net_packets *packets_out);
    void (*reset)(struct net *net, uint64_t peer);
    size_t (*eager_max)(const struct net *net, uint64_t peer);
    void (*offer)(struct net *net, uint64_t peer, uint64_t key, uint64_t addr,
                  size_t len);
    void (*release)(struct net *net, void *buffer);
    int (*poll)(struct net *net);
    int (*watch)(struct net *net, int fd);
    /* false: nothing has come that a poll would find */
    bool (*sleep)(struct net *net, int for_us);
    int (*arm)(struct net *net, int for_us, int *fd_out);
    int (*wait)(struct net *net, uint64_t until_ns);
    const struct net_caps *(*caps)(const struct net *net);
};

/* Drivers embed this first. */
struct net {
    const struct net_driver *driver;
    /* Set by the owner, for good, if a stranger may listen at a server's address.
     * Each look-up then makes a peer that learns a name of its own for us, where
     * names have a proof, and no message follows a dead process to its port. */
    bool distrusts_ports;
};

extern const struct net_driver net_real;

/* Without the shortcut on one machine: for net_real and for tests. */
extern const struct net_driver net_tcp;
extern const struct net_driver net_ofi;

/** Set libfabric's variables for a server. Call it before there are threads. */
void net_prepare_server(const char *provider);

/**
 * Open an endpoint and start to receive.
 *
 * @param net_out  set on success only; ended with net_close().
 * @return 0, -EINVAL (unknown provider, bad address; logged), -EADDRINUSE,
 *         -ENODATA (no such provider here), -ENOMEM.
 */
static inline int net_open(const struct net_driver *driver,
                           const struct net_config *config,
                           struct net **net_out)
{
    return driver->open(config, net_out);
}

/** Close. Callbacks of operations still under way do not run. */
static inline void net_close(struct net *net)
{
    net->driver->close(net);
}

/**
 * The endpoint's own name, for peers to insert. net_peer_resolve() may change
 * it; the peer that it makes must be told the new one.
 *
 * @param len_inout  in: room at name (NET_NAME_MAX suffices); out: bytes.
 * @return 0 or -ENOSPC.
 */
static inline int net_name(struct net *net, void *name, size_t *len_inout)
{
    return net->driver->name_get(net, name, len_inout);
}

/** Make a peer of an endpoint's name. The bytes may come from outside; a
 *  server must then get them during the callback for their message.
 *  @return 0, -EINVAL (not a name) or -ENOMEM. */
static inline int net_peer_insert(struct net *net, const void *name, size_t len,
                                  uint64_t *peer_out)
{
    return net->driver->peer_insert(net, name, len, peer_out);
}

/** Look up a host and service. @return 0, -ENXIO (no such host), -EAGAIN (names
 *  cannot be looked up now), -EHOSTUNREACH or -ENOMEM. */
static inline int net_peer_resolve(struct net *net, const char *node,
                                   const char *service, uint64_t *peer_out)
{
    char name[NET_NAME_MAX];
    size_t len = sizeof(name);
    int rc = net->driver->resolve(net, node, service, name, &len);

    return rc != 0 ? rc : net_peer_insert(net, name, len, peer_out);
}

/** Is a node this host's own name, for which it knows a loopback address only?
 *  Debian's /etc/hosts has 127.0.1.1. Others know a real address, so endpoints
 *  listen at all of them. */
bool net_is_own_loopback(const char *node, const struct sockaddr *address);

/** Forget a peer and its connection. */
static inline void net_peer_remove(struct net *net, uint64_t peer)
{
    net->driver->peer_remove(net, peer);
}

/**
 * Register memory. After net_mr_dereg() no peer can touch it any more.
 *
 * @param access  NET_REMOTE_* or'ed, or NET_LOCAL.
 * @return 0, -EINVAL, -ENOMEM or the provider's refusal.
 */
static inline int net_mr_reg(struct net *net, void *memory, size_t len,
                             enum net_mem_kind kind, unsigned access,
                             struct net_mr **mr_out)
{
    return net->driver->mr_reg(net, memory, len, kind, access, 0, mr_out);
}

static inline void net_mr_dereg(struct net *net, struct net_mr *mr)
{
    net->driver->mr_dereg(net, mr);
}

static inline void net_mr_remote(struct net *net, const struct net_mr *mr,
                                 struct net_remote *remote_out)
{
    net->driver->mr_remote(net, mr, remote_out);
}

/**
 * Turn a key of net_mr_remote() into the one that this peer must use. They differ
 * if it is called by another card than the endpoint's own. An unknown key stays.
 *
 * @return as net_mr_reg().
 */
static inline int net_key_for(struct net *net, uint64_t peer,
                              uint64_t *key_inout)
{
    return net->driver->key_for(net, peer, key_inout);
}

/** The `key_for` of a driver that has one key for all peers. */
static inline int net_same_key(struct net *net, uint64_t peer,
                               uint64_t *key_inout)
{
    return 0;
}

/**
 * Send a message. done(0) means the buffer may be reused, not that the peer
 * has it. mr is the registration of message, or NULL.
 *
 * @return 0, -EAGAIN (queue full), -EMSGSIZE, or ERR_LINK negated.
 */
static inline int net_send(struct net *net, struct net_op *op, uint64_t peer,
                           const void *message, size_t len, struct net_mr *mr)
{
    return net->driver->send(net, op, peer, message, len, mr);
}

/**
 * RMA write of local memory to a peer's. done(0) means the memory may be
 * reused; that the bytes have arrived, a message sent behind them tells, when
 * caps.send_after_write, else done(0) tells it. They may wait for that message,
 * until the next poll or sleep. @return as net_send(); -EMSGSIZE: longer than
 * caps.rma_max.
 */
static inline int net_write(struct net *net, struct net_op *op, uint64_t peer,
                            const void *memory, size_t len, struct net_mr *mr,
                            uint64_t remote_addr, uint64_t key)
{
    return net->driver->write(net, op, peer, memory, len, mr, remote_addr, key);
}

/** RMA read of a peer's memory into ours. @return as net_send(). */
static inline int net_read(struct net *net, struct net_op *op, uint64_t peer,
                           void *memory, size_t len, struct net_mr *mr,
                           uint64_t remote_addr, uint64_t key)
{
    return net->driver->read(net, op, peer, memory, len, mr, remote_addr, key);
}

/**
 * Count the connections to a peer that broke and may have lost RMA writes which
 * had ended with 0. When the count has changed, no message may tell of writes
 * that began before: it would arrive by another connection.
 */
static inline uint64_t net_losses(const struct net *net, uint64_t peer)
{
    return net->driver->losses(net, peer);
}

/**
 * Count the connections to a peer that broke, as far as the provider tells:
 * what was sent by them may never be answered.
 */
static inline uint64_t net_breaks(struct net *net, uint64_t peer)
{
    return net->driver->breaks(net, peer);
}

/**
 * Count the bytes that a peer's RMA has moved to or from our memory, also of
 * operations that are under way. Constant where the provider does not tell.
 */
static inline uint64_t net_placed(const struct net *net, uint64_t peer)
{
    return net->driver->placed(net, peer);
}

/**
 * Tell how long a peer has left our operations waiting, as a stopped process
 * does. A slow or congested link is no stall. Some drivers compare with their
 * last answer, so ask regularly.
 *
 * @return nanoseconds; 0 if the peer has not stalled, or cannot be reset.
 */
static inline uint64_t net_stalled(struct net *net, uint64_t peer)
{
    return net->driver->stalled(net, peer);
}

/** Count the packets sent again on a peer's connection; 0 where that is unknown. */
static inline uint64_t net_resent(const struct net *net, uint64_t peer)
{
    return net->driver->resent(net, peer);
}

/** The `resent` of a driver that cannot tell. */
static inline uint64_t net_no_resent(const struct net *net, uint64_t peer)
{
    return 0;
}

/** Count a server's packets. That takes two system calls for each connection. */
static inline void net_packets(const struct net *net,
                               struct net_packets *packets_out)
{
    net->driver->packets(net, packets_out);
}

/** The `packets` of a driver that cannot tell. */
static inline void net_no_packets(const struct net *net,
                                  struct net_packets *packets_out)
{
    packets_out->count = 0;
}

/** Break the connection to a stalled peer: its operations end with ERR_LINK. */
static inline void net_reset(struct net *net, uint64_t peer)
{
    net->driver->reset(net, peer);
}

/**
 * Up to which length does a message to a peer cost less than a short one and an
 * RMA by the peer? @return bytes; 0: RMA is cheap, or long messages are not.
 */
static inline size_t net_eager_max(const struct net *net, uint64_t peer)
{
    return net->driver->eager_max(net, peer);
}

/**
 * Announce that the next message to a peer will have it read this memory of
 * ours, named as the peer would: where that saves a round trip, the bytes go
 * with the message. Nothing depends on it.
 */
static inline void net_offer(struct net *net, uint64_t peer, uint64_t key,
                             uint64_t addr, size_t len)
{
    net->driver->offer(net, peer, key, addr, len);
}

/** Give a received message's buffer back, so that it can receive again. */
static inline void net_release(struct net *net, void *buffer)
{
    net->driver->release(net, buffer);
}

/** Move everything on; never blocks. @return events handled (0: idle). */
static inline int net_poll(struct net *net)
{
    return net->driver->poll(net);
}

/**
 * Let net_sleep() end when another descriptor becomes readable too, each time
 * anew: an eventfd need not be read for that. For the life of the endpoint.
 *
 * @return 0 or -errno.
 */
static inline int net_watch(struct net *net, int fd)
{
    return net->driver->watch(net, fd);
}

/**
 * Sleep until something comes, for a loop that polls more than the net and has
 * found nothing; caps.has_wait_fd only. It may end for nothing, or at once.
 *
 * @param for_us  1 .. 100000: links that do not come up are given up by
 * net_poll().
 */
static inline void net_sleep(struct net *net, int for_us)
{
    net->driver->sleep(net, for_us);
}

/**
 * Prepare a sleep outside the endpoint, during which another thread may own it;
 * caps.has_wait_fd only. The descriptor becomes readable when net_poll() has
 * work, but only until the next poll.
 *
 * @param for_us  as for net_sleep().
 * @return the longest sleep in microseconds; 0: poll again at once.
 */
static inline int net_arm(struct net *net, int for_us, int *fd_out)
{
    return net->driver->arm(net, for_us, fd_out);
}

/**
 * Wait for something to do: polls, spins a little, then sleeps until an event
 * or until the clock says until_ns. net_sim moves the whole simulated world on
 * instead. @return events handled; 0 when the time came first.
 */
static inline int net_wait(struct net *net, uint64_t until_ns)
{
    return net->driver->wait(net, until_ns);
}

static inline const struct net_caps *net_caps(const struct net *net)
{
    return net->driver->caps(net);
}

static inline bool net_peer_is_rdma(const struct net *net, uint64_t peer)
{
    return net_caps(net)->is_rdma && (peer & NET_PEER_TCP) == 0;
}

#endif
