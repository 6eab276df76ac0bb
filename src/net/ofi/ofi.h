/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Internals of the libfabric driver: one domain with a reliable-datagram
 * endpoint (FI_EP_RDM), its completion queue and its address vector.
 *
 *   endpoint.c  open, close, the ops table
 *   port.c      libfabric's endpoints, and their renewal
 *   memory.c    registrations
 *   lib.c       libfabric itself, loaded when first needed
 *   signals.c   what one of its libraries takes from the process
 *   info.c      which provider, which address, what was granted
 *   provider.c  what single providers need: their keys and settings
 *   trial.c     tests of a provider: closed keys, and its descriptor
 *   announce.c  addresses that are no host's, told over TCP
 *   peer.c      peers, and operations that wait for a connection
 *   hang_up.c   ends connections that the provider cannot close safely
 *   neighbor.c  ARP, without blocking
 *   start.c     starting operations
 *   poll.c      completions, receiving, sleeping
 *
 * Units    bytes, nanoseconds.
 * Threads  one owner thread an endpoint.
 * Failure  as net.h says.
 */
#ifndef CAPSTAN_NET_OFI_H
#define CAPSTAN_NET_OFI_H

#include "base/err.h"
#include "base/pool.h"
#include "base/spin.h"
#include "net/line.h"
#include "net/real.h"

#include <dlfcn.h>
#include <locale.h>
#include <pthread.h>
#include <signal.h>

#include <rdma/fabric.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_domain.h>
#include <rdma/fi_endpoint.h>
#include <rdma/fi_errno.h>
#include <rdma/fi_rma.h>

#define OFI_OPS_MAX NET_OPS_MAX
#define OFI_SIGNALS 8 /* that a library of libfabric's takes */

struct ofi_announcer;
struct ofi_net;
struct ofi_peer;

/* One of libfabric's endpoints. */
struct ofi_port {
    struct fid_ep *ep; /* NULL: closed */
    struct fid_av *av;
    struct fid_cq *cq;
    int wait_fd;    /* of the queue, or -1 */
    size_t nposted; /* receives */
    char name[NET_NAME_MAX];
    size_t name_len;
};

/* A receive buffer or an operation that is posted to the provider. */
struct ofi_slot {
    struct fi_context2 context; /* first: the provider's, while it has it */
    struct ofi_slot *next;      /* free list, or the peer's list */
    struct ofi_slot **link;
    struct net_op *op;     /* NULL: a receive */
    struct ofi_peer *peer; /* NULL: removed meanwhile */
    struct ofi_port *port; /* a receive's is NULL unless it is posted */
    uint64_t connection;   /* the peer's, when it was posted */
    void *buffer;          /* receives only */
    struct fid_mr *own_mr; /* registered for this operation only */
    bool is_read;
};

enum ofi_verb { OFI_SEND, OFI_WRITE, OFI_READ };

/* An operation's arguments, in net_op.driver while it waits. */
struct ofi_start {
    struct net_op *next; /* first: net/line.h */
    enum ofi_verb verb;
    void *memory;
    size_t len;
    struct net_mr *mr;
    uint64_t remote_addr;
    uint64_t key;
    int rc; /* with which it ends */
};

static_assert(sizeof(struct ofi_start) <= sizeof(((struct net_op *)0)->driver),
              "an operation's room is too small");

struct ofi_peer {
    uint64_t id;
    unsigned nrefs;
    struct ofi_port *port; /* NULL: that was closed */
    fi_addr_t addr;
    size_t name_len;
    char name[NET_NAME_MAX];
    struct ofi_slot *posted;      /* operations that the provider has */
    struct net_line line;         /* operations that wait for the link */
    struct ofi_peer *prev, *next; /* while there are any */
    uint64_t give_up_ns;
    uint64_t next_try_ns;
    uint64_t nap_ns;
    uint64_t nended; /* operations that the provider has completed */
    struct net_progress progress;
    /* The last operation was refused at once, as without a route. ofi_rxm of
     * libfabric 1.17 crashes if the address is removed then, so it is kept. */
    bool is_refused;
    struct {
        bool is_under_way; /* the connection takes no further operation */
        uint64_t due_ns, nap_ns;
        struct ofi_peer *prev, *next;
    } hang_up;
    /* Over verbs: */
    uint64_t connection; /* a number that no other has had; new after a break */
    uint64_t moved_ns;   /* when `posted` last began or shrank */
    uint64_t next_arp_ns;
    bool is_called;    /* we looked it up; kept as long as its port */
    bool is_connected; /* the provider has taken an operation since a break */
    bool is_broken;    /* and none has succeeded since */
};

struct net_mr {
    struct net_mr *next, **link;
    struct fid_mr *fid;
    uint64_t addr; /* as peers must say it */
};

/* The functions that libfabric exports; all else of its interface is inline
 * calls through what they return. */
struct ofi_lib {
    int (*getinfo)(uint32_t version, const char *node, const char *service,
                   uint64_t flags, const struct fi_info *hints,
                   struct fi_info **info);
    void (*freeinfo)(struct fi_info *info);
    struct fi_info *(*dupinfo)(const struct fi_info *info);
    int (*fabric)(struct fi_fabric_attr *attr, struct fid_fabric **fabric,
                  void *context);
    const char *(*strerror)(int errnum);
    uint32_t (*version)(void);
    struct ofi_libc {
        locale_t (*uselocale)(locale_t); /* NULL: this is no private copy */
        int (*setenv)(const char *name, const char *value, int overwrite);
        Lmid_t space;
        pthread_key_t first_key;
    } libc;
};

struct ofi_net {
    struct net net; /* first */
    struct net_caps caps;
    const struct clock *clock;
    net_recv_fn *recv;
    void *recv_ctx;
    struct spin spin; /* of net_wait() */

    const struct ofi_lib *lib;
    struct fi_info *info;
    struct {
        uint8_t bytes[16]; /* that `info` points to while it is lent */
        uint8_t *own[2];   /* of the domain and the endpoint, to be put back */
        size_t own_size[2];
        bool is_lent;
    } auth_key;
    struct fid_fabric *fabric;
    struct fid_domain *domain;
    struct ofi_port ports[2]; /* the first listens; the second may be closed */
    struct ofi_port *caller;  /* of the peers that we look up */
    bool is_verbs;
    bool may_wait;      /* the trial has found no fault of the descriptor */
    char interface[16]; /* of our IPv4 address, over verbs; or "" */
    uint64_t nconnections;
    uint64_t called_mark; /* follows the names that we looked up, over verbs */
    int sleep_fd; /* shows the queues and net_watch()'s; -1: the provider has no
                     descriptor */
    struct net_keys keys;
    uint64_t next_key; /* where keys are too short to be random */
    bool is_announced; /* as all endpoints of this provider */
    bool is_server;
    bool is_beside_tcp;                  /* the cluster has both networks */
    struct ofi_announcer *announcers[2]; /* by TCP and by UDP, or NULL */

    struct pool pool; /* receive buffers */
    struct net_mr *pool_mr;
    struct ofi_slot *receives; /* one a buffer */
    struct ofi_slot *idle;     /* that the provider does not have */
    size_t posted_max;         /* of a port */

    struct ofi_slot *slots;
    struct ofi_slot *free_slots;
    unsigned nops;         /* posted, waiting, or ended and not yet told of */
    struct net_line ended; /* to be called back at the next poll */

    struct net_mr *mrs;
    struct ofi_peer **peers; /* by id; NULL where free */
    size_t npeers;
    struct ofi_peer *waiting; /* peers whose line is not empty */
    bool must_hang_up;        /* ofi_hang_up_is_needed() */
    struct ofi_peer *hanging_up;
};

/** Load a second C library into a new namespace (private.c). */
bool ofi_libc_open(struct ofi_libc *libc);

/**
 * Prepare this thread for calls into that library.
 *
 * The second library sets up its tables for <ctype.h> only in the thread that
 * loads it. And the block for its keys must come from the program's malloc(),
 * since the program's free() gets it when the thread ends.
 */
static inline void ofi_libc_enter(const struct ofi_libc *libc)
{
    libc->uselocale(LC_GLOBAL_LOCALE);
    pthread_setspecific(libc->first_key, libc);
}

static inline void ofi_lib_enter(const struct ofi_lib *lib)
{
    if (lib != NULL && lib->libc.uselocale != NULL)
        ofi_libc_enter(&lib->libc);
}

/** Begin an operation of the driver. Any thread can be new to libfabric, and a
 *  send or a poll can connect, which compares names. */
static inline struct ofi_net *ofi_of(const struct net *net)
{
    ofi_lib_enter(((const struct ofi_net *)net)->lib);
    return (struct ofi_net *)net;
}

static inline struct ofi_start *ofi_start_of(struct net_op *op)
{
    return (struct ofi_start *)op->driver;
}

/** Complete an operation that is not posted, at the next poll. */
static inline void ofi_end_later(struct ofi_net *net, struct net_op *op, int rc)
{
    ofi_start_of(op)->rc = rc;
    net_line_add(&net->ended, op);
}

/** Return the version of the API to ask a library for. */
uint32_t ofi_provider_api(const struct ofi_lib *lib);

/** False if the wait descriptor of the endpoint's provider can miss events. */
bool ofi_provider_may_wait(const struct ofi_net *net);

/** Move the offer of this endpoint's card to the head of net->info, where a
 *  provider's cards have no IP addresses and all reach each other. */
void ofi_provider_choose_card(struct ofi_net *net,
                              const struct net_config *config);

/* --- endpoint.c --- */

/** As net_open(), without the trial. @param may_wait  use the descriptor. */
int ofi_open_untested(const struct net_config *config, bool may_wait,
                      struct net **net_out);

/* --- trial.c --- */

/** Test a provider, once in a process. Any thread.
 *  @param may_wait_out  false if its descriptor does not wake.
 *  @return 0, also if it cannot tell; -ENOTSUP: it takes closed keys
 *          (net_explain()). */
int ofi_test_provider(const struct net_config *config, bool *may_wait_out);

/* --- provider.c --- */

/** Put the authorization key of psm or cxi into net->info, before the domain is
 *  opened; check the settings of verbs. @return 0, -EINVAL or -ENOTSUP (net_explain()). */
int ofi_provider_prepare(struct ofi_net *net, const struct net_config *config);

/** On cxi, make closed keys invalid at once. @return 0 or -ENOTSUP. */
int ofi_provider_tune(struct ofi_net *net, const struct net_config *config);

/** Undo ofi_provider_prepare(), before net->info is freed. */
void ofi_provider_restore(struct ofi_net *net);

/* --- port.c --- */

/** Open endpoint, CQ and AV, all or none. @return 0 or the provider's code. */
int ofi_port_open(struct ofi_net *net, struct ofi_port *port,
                  struct fi_info *info);

/** Close a port; a closed one is allowed. */
void ofi_port_close(struct ofi_net *net, struct ofi_port *port);

/**
 * Open a new port for outgoing connections. If that closes an old port, its
 * operations end with ERR_LINK. Do not call it from a callback.
 * @return 0 or -EHOSTUNREACH.
 */
int ofi_port_renew(struct ofi_net *net);

/** fi_close(), with a warning if it fails. */
void ofi_close_fid(const struct ofi_net *net, struct fid *fid,
                   const char *what);

/* --- memory.c --- */
int ofi_mr_reg(struct net *net, void *memory, size_t len,
               enum net_mem_kind kind, unsigned access, uint64_t key,
               struct net_mr **mr_out);
void ofi_mr_dereg(struct net *net, struct net_mr *mr);
void ofi_mr_remote(struct net *net, const struct net_mr *mr,
                   struct net_remote *remote_out);

/** True if the provider caches registrations, so a closed key stays valid. */
bool ofi_memory_is_cached(struct ofi_net *net);

/**
 * Register memory with the provider, ready for use by the endpoint.
 *
 * @param access   as net_mr_reg().
 * @param fid_out  set on success only; ended with fi_close().
 * @return 0, -ENOTSUP (a key longer than 64 bits) or the provider's refusal.
 */
int ofi_register(struct ofi_net *net, const void *memory, size_t len,
                 unsigned access, uint64_t key, struct fid_mr **fid_out);

/* --- lib.c --- */

/**
 * Return libfabric's functions; the first call loads the library. Any thread
 * may call this, and all wait for the one that loads.
 *
 * @return it, for the life of the process, or NULL (net_explain()).
 */
const struct ofi_lib *ofi_lib_get(const struct net_config *config);

/* --- signals.c --- */

/** The signal state that one of libfabric's libraries changes when it loads. */
struct ofi_signals {
    sigset_t mask;
    struct sigaction actions[OFI_SIGNALS];
};

/**
 * Save and restore the signal mask and handlers around the loading of
 * libfabric. In between, no signal reaches this thread.
 */
void ofi_signals_keep(struct ofi_signals *kept);
void ofi_signals_restore(const struct ofi_signals *kept);

/**
 * Reset the signals that the library still handles to their defaults, for when
 * other code of the program has loaded it.
 */
void ofi_signals_free(void);

/* --- info.c --- */

/** Choose provider and address. @return 0, -EINVAL, -ENODATA or -ENOMEM. */
int ofi_info_get(const struct ofi_lib *lib, const struct net_config *config,
                 struct fi_info **info_out);

/** True if this provider's endpoints are addressed by host address and port. */
bool ofi_info_has_ports(const struct fi_info *info);

/** Resolve a host and service to an address of the provider in use. */
int ofi_info_resolve(const struct ofi_net *net, const char *node,
                     const char *service, void *name, size_t *len_inout);

/* --- announce.c --- */

/**
 * Listen at config's node and service, and send our endpoint's fabric address
 * to each caller, until ofi_announce_end().
 *
 * @param type      SOCK_STREAM or SOCK_DGRAM.
 * @param self_out  is not set if Capstan's TCP listens at that port.
 * @return 0, -EADDRINUSE, -EINVAL (not our address; both logged), or -errno.
 */
int ofi_announce(const struct ofi_net *net, const struct net_config *config,
                 int type, struct ofi_announcer **self_out);

/** Stop announcing, and free the announcer. NULL is allowed. */
void ofi_announce_end(struct ofi_announcer *self);

/**
 * Fetch the fabric address that is announced at a node and service.
 * @return 0 or -EHOSTUNREACH: no endpoint of our provider answers.
 */
int ofi_announce_ask(const struct ofi_net *net, const char *node,
                     const char *service, void *name, size_t *len_inout);

/* --- peer.c --- */
int ofi_peer_insert(struct net *net, const void *name, size_t len,
                    uint64_t *peer_out);
void ofi_peer_remove(struct net *net, uint64_t id);
void ofi_peers_free(struct ofi_net *net);

/** Queue an operation at its peer until the provider can take it. */
void ofi_peer_wait(struct ofi_net *net, struct ofi_peer *peer,
                   struct net_op *op);

/** Post queued operations again; fail stalled peers. @return how many went. */
int ofi_peers_retry(struct ofi_net *net);

/** Fail all operations that wait for the peer's link, which is dead. */
void ofi_peer_fail(struct ofi_net *net, struct ofi_peer *peer);

/** As ofi_peer_fail(); over verbs, also never use the connection again. */
void ofi_peer_break(struct ofi_net *net, struct ofi_peer *peer);

/** Finish the removal or reset of a peer whose connection has ended. */
void ofi_peer_hung_up(struct ofi_net *net, struct ofi_peer *peer);

/** Implement net_stalled() and net_reset(). Only ofi_rxm closes a connection. */
uint64_t ofi_stalled(struct net *net, uint64_t id);
void ofi_reset(struct net *net, uint64_t id);

/** True if our connection to this address is broken or stalled. */
bool ofi_peer_needs_port(struct ofi_net *net, const void *name, size_t len);

/** Detach the peers of a closed port; their operations fail from now on. */
void ofi_peers_detach(struct ofi_net *net, const struct ofi_port *port);

/* --- hang_up.c --- */

/** True if this endpoint's provider may close only connections that have ended. */
bool ofi_hang_up_is_needed(const struct ofi_net *net);

/** Begin to end a peer's connection. A later poll calls ofi_peer_hung_up(). */
void ofi_hang_up_start(struct ofi_net *net, struct ofi_peer *peer);
void ofi_hang_ups_poll(struct ofi_net *net);

/** Let a client's new connection drop its unsent messages if the process dies. */
void ofi_abort_at_kill(const struct ofi_net *net, const struct ofi_peer *peer);

/** Undo ofi_abort_at_kill() before a close, so that the servers get the last messages. */
void ofi_flush_at_close(const struct ofi_net *net);

/** False if closing the provider's endpoint could crash. No poll may follow. */
bool ofi_may_close(struct ofi_net *net);

/* --- neighbor.c --- */

/** Set net->interface to the one that has our IPv4 address, if any. */
void ofi_neighbors_init(struct ofi_net *net);

/**
 * True if our interface is down. No connection is opened or closed then: the
 * peer would not notice, and soft RoCE makes no more connections once it has
 * failed to send such a message.
 */
bool ofi_interface_is_down(const struct ofi_net *net);

/** True if connecting to this peer would wait for ARP. Starts ARP if so. */
bool ofi_neighbor_is_pending(struct ofi_net *net, struct ofi_peer *peer);

/* --- start.c --- */
int ofi_send(struct net *net, struct net_op *op, uint64_t peer,
             const void *message, size_t len, struct net_mr *mr);
int ofi_write(struct net *net, struct net_op *op, uint64_t peer,
              const void *memory, size_t len, struct net_mr *mr,
              uint64_t remote_addr, uint64_t key);
int ofi_read(struct net *net, struct net_op *op, uint64_t peer, void *memory,
             size_t len, struct net_mr *mr, uint64_t remote_addr, uint64_t key);

/** Post an operation to the provider. @return 0, -EAGAIN or an error. */
int ofi_post(struct ofi_net *net, struct ofi_peer *peer, struct net_op *op,
             const struct ofi_start *start);

/** Free a slot, and return its operation. */
struct net_op *ofi_slot_end(struct ofi_net *net, struct ofi_slot *slot);

/* --- poll.c --- */

/** Post idle receive buffers, up to posted_max at each open port. */
void ofi_receives_post(struct ofi_net *net);

/** Reclaim the buffer of a posted receive that will not complete. */
void ofi_receive_cancel(struct ofi_net *net, struct ofi_slot *slot);
void ofi_release(struct net *net, void *buffer);
int ofi_poll(struct net *net);
int ofi_watch(struct net *net, int fd);
bool ofi_sleep(struct net *net, int for_us);
int ofi_arm(struct net *net, int for_us, int *fd_out);
int ofi_wait(struct net *net, uint64_t until_ns);

/** Translate a provider's positive error number. @return a negative code. */
int ofi_error(int fi_errno_code);

#endif
