/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated fabric: endpoints in one process, virtual time, one seed.
 *
 * Messages take a random delay, may be dropped or delivered twice; order
 * between two endpoints is kept among messages that are delivered unless
 * `reorder_percent` says otherwise. RMA is a copy at its time of completion,
 * never dropped alone: to a crashed endpoint it ends with ERR_LINK, and so does
 * one under which the connection breaks, with all that is under way between
 * the two; what is started later travels by a new connection.
 *
 * Actors are the other loops of the process (servers): while anybody waits,
 * every actor is run and the clock jumps to the next event.
 *
 * Threads  one thread for everything on a fabric.
 * Failure  -ENOMEM only.
 */
#ifndef CAPSTAN_DOUBLES_NET_SIM_H
#define CAPSTAN_DOUBLES_NET_SIM_H

#include "doubles/clock.h"
#include "net/net.h"

#include <stdint.h>

extern const struct net_driver net_sim;

struct net_sim_fabric;

struct net_sim_config {
    uint64_t seed;
    uint64_t delay_min_ns; /* of a message or RMA */
    uint64_t delay_max_ns;
    unsigned drop_percent;      /* of messages */
    unsigned duplicate_percent; /* of messages */
    unsigned reorder_percent;   /* of messages: delay without keeping order */
    unsigned break_percent;     /* of RMA: the connection breaks under it */
    unsigned flip_percent;      /* of messages and RMA: a bit is flipped */
    size_t eager_max;           /* what net_eager_max() says */
    bool is_buffered; /* a send ends at once, as into a socket; else later */
    bool pins_memory; /* what net_caps() says */
    size_t register_max; /* longer memory for peers is refused; 0: none is */
};

/** One turn of a loop; returns how many things it did. */
typedef int net_sim_actor_fn(void *ctx);

int net_sim_create(const struct net_sim_config *config,
                   struct clock_virtual *clock,
                   struct net_sim_fabric **fabric_out);
void net_sim_destroy(struct net_sim_fabric **fabric_p);

/** Change the odds from now on. */
void net_sim_set_odds(struct net_sim_fabric *fabric, unsigned drop_percent,
                      unsigned duplicate_percent, unsigned reorder_percent);

/** Add a loop. @return 0 or -ENOMEM. */
int net_sim_actor_add(struct net_sim_fabric *fabric, net_sim_actor_fn *run,
                      void *ctx);
void net_sim_actor_remove(struct net_sim_fabric *fabric, void *ctx);

/**
 * Cut an endpoint off as kill -9 would: what is under way to or from it is
 * lost, operations of others to it end with ERR_LINK. net_close() it after.
 */
void net_sim_crash(struct net_sim_fabric *fabric, struct net *net);

/**
 * Let RMA to and from an endpoint hang, as to a process that is stopped or
 * computes; false lets it go on.
 */
void net_sim_stall(struct net *net, bool stalls);

/* A host's link: a FIFO queue in each direction, for RMA of its endpoints. */
struct net_sim_card {
    uint64_t rate;       /* bytes a second */
    uint64_t busy_ns[2]; /* until when it sends, and receives */
};

/** Lead all RMA from and to an endpoint through a card, which is borrowed. */
void net_sim_attach(struct net *net, struct net_sim_card *card);

/** When what `from` sends may reach `to`: 0, now; NET_SIM_NEVER, it is lost,
 * and an RMA fails; else not before that time, and in order. */
#define NET_SIM_NEVER UINT64_MAX
typedef uint64_t net_sim_link_fn(void *ctx, const struct net *from,
                                 const struct net *to);

/** Cut or slow links. @param link  asked for all that arrives; NULL: all well.
 */
void net_sim_set_links(struct net_sim_fabric *fabric, net_sim_link_fn *link,
                       void *ctx);

/** True if `len` bytes are too many for the link between two endpoints. */
typedef bool net_sim_narrow_fn(void *ctx, const struct net *a, const struct net *b,
                               size_t len);

/** Lose large frames. As over TCP, all that follows on their connection is lost
 *  too, until either side looks the other up anew. @param narrow  NULL: none. */
void net_sim_set_narrow(struct net_sim_fabric *fabric, net_sim_narrow_fn *narrow,
                        void *ctx);

/**
 * Run actors and deliver what is due; when nobody did anything, jump to the
 * next event, but not beyond until_ns. @return things done.
 */
int net_sim_step(struct net_sim_fabric *fabric, uint64_t until_ns);

/** Called by an actor in its turn: it needs no other before `until_ns`, unless
 *  something comes to this endpoint or the endpoint is closed. */
void net_sim_rest(struct net_sim_fabric *fabric, const struct net *net,
                  uint64_t until_ns);

/** Call `visit` for each registration of an endpoint that is open to peers. */
void net_sim_visit_open(struct net *net,
                        void (*visit)(const char *memory, size_t len,
                                      unsigned access));

/** Messages sent, dropped, duplicated so far: for reports of a failed seed,
 *  and for what operations cost. */
struct net_sim_counts {
    uint64_t sent, dropped, duplicated, rma;
    uint64_t sent_bytes, rma_bytes;
    uint64_t registrations;
    uint64_t flipped_messages, flipped_rma;
};
void net_sim_counts(const struct net_sim_fabric *fabric,
                    struct net_sim_counts *counts_out);

#endif
