/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inside of the simulated fabric: what endpoint.c (endpoints), memory.c,
 * fabric.c (time, odds, actors) and event.c (the queue of events) share.
 *
 * Units    nanoseconds of the virtual clock; bytes.
 * Threads  one for everything on a fabric.
 * Failure  -ENOMEM only.
 */
#ifndef CAPSTAN_DOUBLES_NET_PRIV_H
#define CAPSTAN_DOUBLES_NET_PRIV_H

#include "base/rng.h"
#include "doubles/net/sim.h"

#define SIM_NODE_MAX 64
#define SIM_ADDRESSES_MAX 65536
#define SIM_HOP_NS (1 * NS_PER_MS) /* actors are asked that often at least */
#define SIM_EVENT_MAGIC 0x51e7e47u

/* The latest event to one address, so that no other overtakes it. */
struct sim_lane {
    uint64_t last_ns;
    uint64_t rma_ns;
    bool is_jammed; /* a large frame was lost */
};

struct sim_ep {
    struct net net; /* first */
    struct net_sim_fabric *fabric;
    struct net_caps caps;
    uint64_t address;
    bool is_crashed;
    bool is_stalled;
    bool is_backed_up;   /* an RMA write to it hangs, and messages behind that */
    uint64_t stalled_ns; /* since when */
    struct net_sim_card *card; /* or NULL */
    unsigned receives;
    unsigned nheld; /* messages handed over and not released */
    unsigned nops;
    net_recv_fn *recv;
    void *recv_ctx;
    struct net_mr *mrs;
    struct sim_lane *lanes; /* by address; grows with the addresses */
    size_t nlanes;
    struct sim_event *ready, **ready_end; /* ends of our operations */
    struct sim_event *inbox, **inbox_end; /* arrived messages */
    struct sim_event *held, **held_end;   /* handed over, not released */
};

static inline struct sim_ep *ep_of(struct net *net)
{
    return (struct sim_ep *)net;
}

enum sim_kind {
    SIM_MESSAGE, /* bytes for `to` */
    SIM_DONE,    /* op of `from` ends with rc */
    SIM_WRITE,   /* copy into memory of `to`, then op of `from` ends */
    SIM_READ     /* copy from memory of `to`, then op of `from` ends */
};

/*
 * Something that happens at due_ns. A message's bytes lie behind it, and its
 * event is what the receiver holds until net_release(). When an endpoint goes,
 * its operations go with it (from), and RMA towards it loses its `to`.
 */
struct sim_event {
    unsigned magic;
    enum sim_kind kind;
    uint64_t due_ns;
    uint64_t order; /* of events due at the same time: first come */
    struct sim_ep *from;
    struct sim_ep *to;
    struct sim_event *next; /* in an endpoint's ready list */
    struct net_op *op;
    int rc;
    void *memory;
    uint64_t remote_addr;
    uint64_t key;
    size_t len;
    char bytes[];
};

/* A binary heap of events, the earliest on top. */
struct sim_queue {
    struct sim_event **events;
    size_t nevents;
    size_t room;
};

/** Add an event; the queue owns it. @return 0 or -ENOMEM (still yours). */
int sim_queue_push(struct sim_queue *queue, struct sim_event *event);

/** The earliest event, still queued, or NULL. */
struct sim_event *sim_queue_top(const struct sim_queue *queue);

/** Take the earliest event. The queue must not be empty. */
struct sim_event *sim_queue_pop(struct sim_queue *queue);

/** An endpoint is gone: free its events, turn RMA towards it into failures. */
void sim_queue_forget(struct sim_queue *queue, struct sim_ep *ep);

/** A connection broke: messages between the two are lost, RMA fails. */
void sim_queue_cut(struct sim_queue *queue, const struct sim_ep *a,
                   const struct sim_ep *b);

/** Free the queue and all events in it. */
void sim_queue_fini(struct sim_queue *queue);

/* A place at which an endpoint listens, listened or is hoped to listen. */
struct sim_address {
    char node[SIM_NODE_MAX]; /* "": any node */
    char service[SIM_NODE_MAX];
    struct sim_ep *ep; /* NULL: nobody listens */
    uint64_t nbreaks;  /* endpoints that have gone */
    uint64_t nlosses;  /* connections that broke under RMA to it */
};

struct sim_actor {
    net_sim_actor_fn *run; /* NULL: removed */
    void *ctx;
    bool is_running;         /* an actor that waits is not entered again */
    uint64_t rest_ns;        /* no turn before, unless something comes to: */
    const struct sim_ep *ep; /* or NULL */
};

struct net_sim_fabric {
    struct net_sim_config config;
    struct net_sim_counts counts;
    struct clock_virtual *clock;
    struct rng rng;
    struct sim_queue queue;
    uint64_t order;
    uint64_t nhappened; /* events */
    uint64_t next_key;
    uint64_t next_port;
    struct sim_address *addresses; /* a peer is an index into this */
    size_t naddresses;
    net_sim_link_fn *link; /* or NULL */
    void *link_ctx;
    net_sim_narrow_fn *narrow; /* or NULL */
    void *narrow_ctx;
    struct sim_actor *actors;
    size_t nactors;
    size_t running; /* the actor whose turn it is */
    bool has_removed;
};

/** Find or make the address. @return 0, -ENOMEM or -EHOSTUNREACH (limits). */
int sim_address_get(struct net_sim_fabric *fabric, const char *node,
                    const char *service, uint64_t *index_out);

/** Make every event happen whose time has come. @return how many. */
int sim_deliver(struct net_sim_fabric *fabric);

/** An event has come: the endpoint keeps it until it is polled. */
void sim_ep_ready(struct sim_ep *ep, struct sim_event *event);

int sim_mr_reg(struct net *net, void *memory, size_t len,
               enum net_mem_kind kind, unsigned access, uint64_t key,
               struct net_mr **mr_out);
void sim_mr_dereg(struct net *net, struct net_mr *mr);
void sim_mr_remote(struct net *net, const struct net_mr *mr,
                   struct net_remote *remote_out);

/** Flip a bit of what arrives, now and then, and count that. */
void sim_flip(struct net_sim_fabric *fabric, char *bytes, size_t len,
              uint64_t *count);

/** Copy an RMA event's bytes. @return 0, -EACCES or -ERR_LINK. */
int sim_ep_rma(struct sim_event *event);

/** Would a poll find anything? */
bool sim_ep_has_news(const struct sim_ep *ep);

/** An endpoint has news, or goes: actors that wait for it have a turn. */
void sim_wake_actors(struct net_sim_fabric *fabric, const struct sim_ep *ep);

/** True if a stalled endpoint keeps an event from happening now. */
bool sim_ep_holds_up(const struct sim_event *event);

/** True if an event is lost to net_sim_set_narrow(). */
bool sim_ep_jams(const struct sim_event *event);

/** Cut an endpoint off: its address is free and its events are gone. */
void sim_ep_detach(struct net_sim_fabric *fabric, struct sim_ep *ep);

#endif
