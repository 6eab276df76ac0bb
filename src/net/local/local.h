/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Internals of the shortcut between processes of one machine. It wraps a
 * network driver, carries messages through shared-memory ring buffers
 * ("lanes"), and copies directly between the processes' memories. Everything
 * else goes to the driver below.
 *
 *   endpoint.c  open, close, poll, the ops table
 *   peer.c      which way an operation takes; operations that wait
 *   table.c     the file by which an endpoint shows itself
 *   lane.c      messages
 *   copy.c      RMA
 *   backing.c   which memory peers must not copy
 *
 * Units    bytes, nanoseconds.
 * Threads  one owner thread an endpoint.
 * Failure  whatever does not work here is left to the driver below.
 */
#ifndef CAPSTAN_NET_LOCAL_H
#define CAPSTAN_NET_LOCAL_H

#include "base/pool.h"
#include "base/spin.h"
#include "net/line.h"
#include "net/local/backing.h"
#include "net/real.h"

#include <stdatomic.h>
#include <sys/uio.h>

#define LOCAL_OPS_MAX NET_OPS_MAX /* of an endpoint, that the wrapper has */
#define LOCAL_KEYS_MAX 4096       /* registrations of one endpoint for peers */
#define LOCAL_LANES_MAX 256       /* senders on its machine to one endpoint */
#define LOCAL_COPIES_MAX 64 /* peers that access an endpoint's memory at once */
#define LOCAL_LANE_BYTES (128u << 10)

enum local_verb { LOCAL_SEND, LOCAL_WRITE, LOCAL_READ };

/* An operation's arguments, in net_op.driver while the wrapper has it. */
struct local_start {
    struct net_op *next; /* first: net/line.h */
    enum local_verb verb;
    void *memory;
    size_t len;
    struct net_mr *mr;
    uint64_t remote_addr;
    uint64_t key;
    int rc; /* with which it ends */
};

static_assert(sizeof(struct local_start) <=
                  sizeof(((struct net_op *)0)->driver),
              "an operation's room is too small");

struct local_peer {
    uint64_t id; /* the driver's too */
    unsigned nrefs;
    size_t address_len;
    char address[NET_NAME_MAX]; /* its name, without a proof */
    struct net_line line;       /* operations that wait for room in the lane */
    struct local_peer *prev, *next; /* while there are any */
    uint64_t give_up_ns;
    struct local_table *table; /* of the peer, if it is on this machine */
    int lock_fd;               /* tells whether the peer lives; else -1 */
    uint64_t next_check_ns;
    uint64_t rest_ns;        /* between looks for a table that is not there */
    uint64_t nbreaks;        /* tables whose owner has gone */
    bool has_ended;          /* one has, and our owner is to be told */
    bool can_copy;           /* we may access its memory */
    bool is_wired;           /* the driver below has moved bytes for it */
    struct local_lane *lane; /* ours in its table, or NULL */
    uint8_t *lane_bytes;
    int wake_fd; /* wakes it; with a lane only */
};

struct local_net {
    struct net net; /* first */
    struct net *below;
    const struct clock *clock;
    net_recv_fn *recv;
    net_ended_fn *on_ended;
    void *recv_ctx;
    unsigned descriptors; /* as configured */
    bool has_ended_peers;
    struct spin spin; /* of net_wait() */
    bool is_server;   /* listens at a service of its own */

    char address[NET_NAME_MAX]; /* as a peer's */
    size_t address_len;
    struct local_table *table; /* shows us to peers on this machine, or NULL */
    int lock_fd;               /* held while this endpoint lives */
    struct backing backing;    /* open once a client has a peer here */
    struct net_keys keys;
    unsigned next_entry;             /* of the table, for a registration */
    int wake_fd;                     /* wakes us; -1: no lanes */
    bool is_resting;                 /* the table says that we sleep */
    struct pool pool;                /* receive buffers of lanes */
    uint16_t lanes[LOCAL_LANES_MAX]; /* those open, as of nlanes_seen */
    unsigned nlanes;
    uint32_t nlanes_seen;
    uint64_t next_sweep_ns;
    unsigned npolls;
    unsigned nskipped;     /* polls that left the driver below alone */
    unsigned nempty_looks; /* at it, in a row, that found nothing */

    unsigned nops; /* in lines, or ended and not yet told of */
    struct net_line ended;
    struct local_peer **peers; /* by id; NULL where free */
    size_t npeers;
    struct local_peer *waiting; /* peers with operations in line */
};

static inline struct local_net *local_of(const struct net *net)
{
    return (struct local_net *)net;
}

static inline struct local_start *local_start_of(struct net_op *op)
{
    return (struct local_start *)op->driver;
}

/* --- endpoint.c --- */

/** Return how many leading bytes of a name are the address. */
size_t local_address_len(const struct local_net *net, size_t name_len);

/**
 * Open an endpoint of this driver with the wrapper in front of it.
 *
 * @return as net_open().
 */
int local_open(const struct net_driver *driver, const struct net_config *config,
               struct net **net_out);

/* --- peer.c --- */
int local_peer_insert(struct net *net, const void *name, size_t len,
                      uint64_t *peer_out);
void local_peer_remove(struct net *net, uint64_t id);
void local_peers_free(struct local_net *net);

/**
 * Start an operation, locally or by the driver below. @return as net_send().
 */
int local_begin(struct local_net *net, uint64_t id, struct net_op *op,
                const struct local_start *start);

/** Return a peer by id; when due, attach its table, or detach it if it died. */
struct local_peer *local_peer_look(struct local_net *net, uint64_t id);

/** Implement net_stalled() and net_reset(), for a full lane too. */
uint64_t local_stalled(struct net *net, uint64_t id);
void local_reset(struct net *net, uint64_t id);

/** Retry the waiting operations. @return how many left their queues. */
int local_peers_retry(struct local_net *net);

/** Detach peers that died. */
void local_peers_let_go(struct local_net *net);

/** Report dead peers to the endpoint's owner. @return how many. */
int local_peers_tell(struct local_net *net);

/** Run the callbacks of ended operations. @return how many. */
int local_tell(struct local_net *net);

/* --- table.c --- */

/* Memory that peers may reach. The key is written last and removed first. */
struct local_entry {
    _Atomic uint64_t key;    /* 0: free */
    _Atomic uint32_t access; /* 0: the driver below must move the bytes */
    uint64_t addr;           /* of the first byte, as peers say it */
    uint64_t base;           /* of the first byte, in the owner's memory */
    uint64_t len;
};

enum { LOCAL_LANE_FREE, LOCAL_LANE_OPEN, LOCAL_LANE_SHUT };

/* A ring buffer's state and running byte counts, each on a cache line. */
struct local_lane {
    alignas(64) _Atomic uint32_t state;
    alignas(64) _Atomic uint64_t tail; /* the sender's */
    alignas(64) _Atomic uint64_t head; /* the owner's */
};

struct local_table {
    uint64_t magic;
    uint64_t cookie; /* tells the owner from another process of its number */
    uint64_t self;   /* where the owner sees this table */
    int64_t pid;
    uint64_t network;        /* the owner's network: namespace number */
    _Atomic int32_t wake_fd; /* the owner's number for it; -1: no lanes */
    alignas(64) _Atomic uint32_t is_asleep; /* wake it, and set to 0 */
    alignas(64) _Atomic uint32_t nopened;   /* lanes ever opened */
    alignas(64) _Atomic uint64_t copying[LOCAL_COPIES_MAX]; /* keys; 0: free */
    struct iovec pieces[LOCAL_COPIES_MAX]; /* the kernel reads them from here */
    struct local_entry entries[LOCAL_KEYS_MAX];
    struct local_lane lanes[LOCAL_LANES_MAX];
    alignas(4096) uint8_t rings[LOCAL_LANES_MAX][LOCAL_LANE_BYTES]; /* a hole,
                                                     but for what is in use */
};

/** Create and lock the shared file net->table. @return 0 or -errno. */
int local_table_create(struct local_net *net);

/** Remove the table, if there is one. */
void local_table_destroy(struct local_net *net);

/** Map the peer's table. @return false: it is not here, or not alive. */
bool local_table_attach(struct local_net *net, struct local_peer *peer);

/** True if the peer has died. It must be attached. */
bool local_table_is_stale(const struct local_peer *peer);

/** Unmap the peer's table, if there is one. */
void local_table_detach(struct local_peer *peer);

/* --- lane.c --- */

/** Set up the receiving side, if there is a table. A failure means no lanes. */
void local_lanes_open(struct local_net *net, const struct net_config *config);
void local_lanes_close(struct local_net *net);

/** Claim a free lane in an attached peer's table, if there is one. */
void local_lane_take(struct local_net *net, struct local_peer *peer);
void local_lane_drop(struct local_peer *peer);

/** Send by the peer's lane. @return 0, -EAGAIN (full) or -ERR_LINK (shut). */
int local_lane_send(struct local_peer *peer, const void *message, size_t len);

/** Deliver the messages that have arrived. @return how many. */
int local_lanes_poll(struct local_net *net);

/** Release a receive buffer. @return false: it belongs to no lane. */
bool local_lanes_release(struct local_net *net, void *buffer);

/** Mark this endpoint as asleep. @return false: a message has arrived. */
bool local_lanes_rest(struct local_net *net);

/** Mark this endpoint as awake again. */
void local_lanes_wake(struct local_net *net);

/* --- copy.c --- */

/** Pick a free entry for a registration. @return its key; 0: none is free. */
uint64_t local_key(struct local_net *net);

/** Enter memory in the table, so that local peers can access it by its key. */
void local_publish(struct local_net *net, uint64_t key, const void *memory,
                   size_t len, uint64_t addr, unsigned access);

/** Keep peers out of a client's memory that files back, from now on. */
void local_withhold_files(struct local_net *net);

/** Revoke a key, if it is present. On return no peer uses the memory. */
void local_revoke(struct local_table *table, uint64_t key,
                  const struct clock *clock);

/** Copy an RMA's bytes between processes. @return 0, -EACCES or -ERR_LINK. */
int local_move(struct local_table *table, const struct local_start *start);

#endif
