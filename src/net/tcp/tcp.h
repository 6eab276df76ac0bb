/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inside of the TCP driver: messages and RMA over one connection between a
 * client and a server.
 *
 *   endpoint.c  open, close, poll, memory, the ops table
 *   address.c   names of endpoints
 *   peer.c      peers, and operations that wait for a connection
 *   link.c      connections
 *   out.c       frames to send
 *   in.c        frames received
 *   offer.c     bytes that are sent before the peer reads them
 *   delivery.c  RMA writes that wait for their acknowledgement
 *   stall.c     peers that have stopped reading or sending
 *
 * A connection carries frames, each a head and the bytes that it announces. One
 * system call sends all queued frames, and one receives what has arrived: an
 * RMA's bytes go straight to the memory that they are for.
 *
 * Provider "shm" is this driver over Unix sockets, for processes of one user on
 * one machine; names take the place of ports there.
 *
 * Units    bytes, nanoseconds.
 * Threads  one owner thread an endpoint; no locks.
 * Failure  a malformed frame, or one for memory that the peer may not touch,
 *          ends its connection: all its operations end with ERR_LINK.
 */
#ifndef CAPSTAN_NET_TCP_H
#define CAPSTAN_NET_TCP_H

#include "base/pool.h"
#include "base/spin.h"
#include "net/real.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <uthash.h>

#define TCP_MAGIC 0x31504354u    /* "TCP1": of every frame */
#define TCP_SCRATCH_BYTES 16384u /* read at once, beside an RMA's bytes */
#define TCP_OPS_MAX NET_OPS_MAX
#define TCP_OFFER_MIN 32768u     /* larger than a message's first read */

enum tcp_kind {
    TCP_HELLO = 1, /* the caller's own name: first, once */
    TCP_MESSAGE,
    TCP_WRITE,   /* RMA write: bytes for the memory of a key */
    TCP_READ,    /* RMA read: no bytes; `len` are asked for */
    TCP_DATA,    /* the answer to the oldest TCP_READ */
    TCP_OFFER,   /* no bytes; `len` of that memory follow the next message */
    TCP_OFFERED, /* those */
};

/* In front of every frame's bytes; little-endian. */
struct tcp_head {
    uint32_t magic;
    uint32_t kind;
    uint64_t len;
    uint64_t key;
    uint64_t addr; /* from the first byte of the registration */
};

static_assert(sizeof(struct tcp_head) == 32, "a head has 32 bytes");

/* An endpoint's name: the address at which it listens, and a number that proves
 * the name: address.c. */
struct tcp_name {
    socklen_t len;
    union {
        struct sockaddr any;
        struct sockaddr_in in;
        struct sockaddr_in6 in6;
        struct sockaddr_un un;
    } address;
};

struct net_mr {
    uint64_t key;
    char *memory;
    size_t len;
    unsigned access;
    unsigned nusers; /* frames under way that read or write it */
    size_t offered; /* bytes of its last offer; 0 once a read has asked for it */
    UT_hash_handle hh;
};

/* A frame to send, or a TCP_READ that waits for its bytes. */
struct tcp_out {
    struct tcp_out *next;
    struct tcp_head head; /* as it travels */
    enum tcp_kind kind;
    void *memory; /* read from, or, for a TCP_READ, written to */
    size_t len;
    struct net_op *op; /* NULL: nobody is told of its end */
    struct net_mr *mr; /* of a TCP_DATA */
    void *copy;        /* ours, of memory that its owner has got back */
    uint64_t end, sent_ns; /* delivery.c: the link's nsent behind it, and when */
};

struct tcp_line { /* first in, first out */
    struct tcp_out *first, **end;
};

/* Part of the peer's memory that is on its way without having been asked for.
 */
struct tcp_offer {
    uint64_t key, addr;    /* of the first byte that no read has taken */
    uint64_t free;         /* bytes from there on that reads may take */
    uint64_t coming;       /* bytes that have not come; 0: there is no offer */
    unsigned turns;        /* that they have waited for a read */
    struct tcp_line reads; /* that take them, in order */
};

/* What is known of one name. Without references it has no id, and lives as long
 * as there are links of that name. */
struct tcp_peer {
    unsigned nrefs;
    size_t id;
    struct tcp_name name;
    struct tcp_name told;   /* our name for it, if we looked it up; else empty */
    UT_hash_handle hh;      /* by name */
    struct tcp_link *links; /* all of that name, the newest first */
    struct tcp_link *link;  /* by which we send to it, or NULL */
    bool has_called;        /* us: it listens for as long as it lives */
    struct tcp_peer *prev_ended, *next_ended; /* until the owner is told */
    uint64_t nlosses;      /* links that may have taken RMA writes with them */
    uint64_t nbreaks;      /* all that were up and broke */
    uint64_t nplaced;      /* bytes of its RMA */
    size_t untold; /* done_tail behind operations that died with a link */
    struct tcp_line line;         /* operations that wait for a link */
    struct tcp_peer *prev, *next; /* while there are any */
    uint64_t give_up_ns;
    int cause; /* of its last call, which failed since; 0: no call has */
    uint64_t next_call_ns;
};

struct tcp_link {
    struct tcp_link *next, **pprev;
    struct tcp_link *next_due, *prev_held, *next_held;
    struct tcp_peer *peer; /* of its name; NULL: not yet known */
    struct tcp_link *next_of_peer;
    int fd;
    uint32_t events;      /* that epoll shows */
    bool is_up;           /* connected */
    bool is_accepted;     /* they called us */
    bool is_due;          /* frames were queued and not yet sent */
    bool is_held;         /* a frame waits: tcp_held_list() */
    bool has_written;     /* an RMA write has gone by it */
    bool expects_long;    /* the last frame was a long message */
    struct tcp_name name; /* of the other side; len 0: not yet known */

    struct tcp_line out;
    unsigned nout;
    size_t sent;             /* of the first frame */
    struct tcp_line reads;   /* ours, that wait for their bytes */
    struct tcp_out *offered; /* what follows the next message, or NULL */
    uint64_t offered_key;    /* of the last offer, unless it was in vain */
    struct spin offers;      /* are they taken? */

    struct tcp_head head; /* of the frame that comes */
    size_t have;          /* of the head */
    enum tcp_kind kind;
    char *to; /* where the next of its bytes belongs; NULL: nowhere */
    size_t left;
    struct net_mr *mr;      /* that it writes to */
    char *message;          /* the receive buffer that it fills */
    struct tcp_offer offer; /* theirs */
    char *rest;             /* held: what was read behind the head */
    size_t rest_len, rest_room;

    uint64_t nsent;              /* bytes that the kernel has taken */
    struct tcp_line undelivered; /* delivery.c, as the next two */
    struct tcp_link *prev_delivering, *next_delivering;
    uint64_t delivery_ns; /* time of the next look */

    uint64_t ntransfers; /* system calls that moved bytes */
    struct net_progress progress;
    struct tcp_counted {
        uint32_t sent, resent;
    } counted; /* packets that are in tcp_net.packets */
};

/* The owner is to be told: an operation has ended, or a message has come. */
struct tcp_done {
    struct net_op *op; /* NULL: a message */
    int rc;
    void *message;
    size_t len;
};

struct tcp_net {
    struct net net; /* first */
    struct net_caps caps;
    const struct clock *clock;
    net_recv_fn *recv;
    net_ended_fn *ended;
    void *recv_ctx;
    unsigned descriptors; /* as configured */
    struct spin spin; /* of net_wait() */

    struct tcp_name name;    /* told to the peer that we looked up last */
    struct tcp_name address; /* the same without its number: told to others */
    uint64_t found_number;   /* in that peer's name: told to nobody */
    int listen_fd, epoll_fd;
    int card_fds[NIC_LIST_MAX]; /* listen at a server's further cards */
    unsigned ncard_fds;
    struct net_packets packets;
    bool is_server;
    bool is_everywhere; /* listens at all addresses */
    bool is_deaf;       /* nobody can be accepted until then: */
    uint64_t deaf_until_ns;
    uint64_t next_reclaim_ns; /* of tcp_reclaim_receives() */
    char pacing[16]; /* TCP_CONGESTION of the system, if that paces, or "" */
    struct tcp_link *links, *due;
    struct tcp_link *delivering; /* links with undelivered writes */
    uint64_t delivery_ns; /* the earliest of theirs */
    struct tcp_link *held, *offered; /* is_held: by what waits */
    struct tcp_peer **peers;         /* by id; NULL where free */
    size_t npeers, peers_room;
    size_t *free_ids;
    size_t nfree_ids, free_ids_room;
    struct tcp_peer *by_name;
    struct tcp_peer *untold;  /* peers whose connection has ended */
    struct tcp_peer *waiting; /* peers with operations in line */
    struct net_mr *mrs;       /* by key */
    struct net_keys keys;
    struct tcp_out *free_outs;
    struct pool pool; /* receive buffers */

    struct tcp_done *done; /* a ring of ndone_max */
    size_t ndone_max, done_head, done_tail;
    unsigned nops; /* started, and not yet told of */

    char scratch[TCP_SCRATCH_BYTES];
};

static inline struct tcp_net *tcp_of(const struct net *net)
{
    return (struct tcp_net *)net;
}

/* --- endpoint.c --- */

/** Tell the owner at the next poll that an operation has ended. op NULL: no
 *  effect. */
void tcp_end(struct tcp_net *net, struct net_op *op, int rc);

/** Hand a message over at the next poll. */
void tcp_deliver(struct tcp_net *net, void *message, size_t len);

/* --- address.c --- */

/** The own address, and whether to listen at all others too. @return 0, or
 *  -EINVAL: no such address here. */
int tcp_address_own(const struct net_config *config, struct tcp_name *name_out,
                    bool *is_everywhere_out);

/** The name of the endpoint at a node and service. @return 0, -EHOSTUNREACH or
 *  as net_lookup_code(). */
int tcp_address_find(const struct tcp_net *net, const char *node,
                     const char *service, struct tcp_name *name_out);

/** Is this the name of an endpoint that ours can reach? */
bool tcp_address_is_valid(const struct tcp_net *net, const void *name,
                          size_t len);

bool tcp_name_is(const struct tcp_name *a, const struct tcp_name *b);

/** Put this number behind the address. Names of Unix sockets have none. */
void tcp_name_number(struct tcp_name *name, uint64_t number);

/** Is this the number behind the address? */
bool tcp_name_has(const struct tcp_name *name, uint64_t number);

/** Choose the numbers of an endpoint that listens. @return 0 or -errno. */
int tcp_address_prove(struct tcp_net *net);

/* --- peer.c --- */
int tcp_peer_insert(struct net *net, const void *name, size_t len,
                    uint64_t *peer_out);
void tcp_peer_remove(struct net *net, uint64_t id);
void tcp_peers_free(struct tcp_net *net);

/** Start an operation, now or when there is a connection. @return 0 or
 *  -EAGAIN. */
int tcp_start(struct tcp_net *net, uint64_t id, const struct tcp_out *what,
              uint64_t key, uint64_t addr);

/** Connect to peers with operations in line, send those, or give them up. */
void tcp_peers_connect(struct tcp_net *net);

/** Enter a link under its name. @return false: no memory. */
bool tcp_peer_adopt(struct tcp_net *net, struct tcp_link *link);

/** The link ends. Its peer sends by another one that is there, if any. */
void tcp_peer_disown(struct tcp_net *net, struct tcp_link *link);

/** Tell the owner of peers whose connection has ended. @return how many. */
int tcp_peers_tell(struct tcp_net *net);

/* --- link.c --- */

/** Listen at net->name, whose port may be 0. @return 0 or -errno. */
int tcp_listen(struct tcp_net *net);

/** Listen at all but the first address of a list too. @return 0 or -errno. */
int tcp_listen_further(struct tcp_net *net, const char *list);

/** Connect to a peer that has no link. It is usable when link->is_up. */
void tcp_call(struct tcp_net *net, struct tcp_peer *peer);

/** Accept connections. */
void tcp_accept(struct tcp_net *net);

/** Try again, some time after that had failed. */
void tcp_accept_again(struct tcp_net *net);

/** epoll has shown these events of the link. */
void tcp_link_event(struct tcp_net *net, struct tcp_link *link,
                    uint32_t events);

/** Choose which events of the link epoll shows. */
void tcp_link_watch(struct tcp_net *net, struct tcp_link *link,
                    uint32_t events);

/** The other side has said its name: the peer of that name uses the link.
 *  @return false: no memory. */
bool tcp_link_known(struct tcp_net *net, struct tcp_link *link);

/** Close the link; all its operations end with ERR_LINK. */
void tcp_link_fail(struct tcp_net *net, struct tcp_link *link, int error);

/* --- out.c --- */

/** Make a frame. @return NULL: no memory. */
struct tcp_out *tcp_out_make(struct tcp_net *net, const struct tcp_out *what,
                             uint64_t key, uint64_t addr);
void tcp_out_free(struct tcp_net *net, struct tcp_out *out);

/** Put a frame at the end of the link's line. */
void tcp_out_queue(struct tcp_link *link, struct tcp_out *out);

/** Make and queue a frame of our own. @return false: no memory for it. */
bool tcp_out_add(struct tcp_net *net, struct tcp_link *link,
                 const struct tcp_out *what, uint64_t key, uint64_t addr);

/** Queue an operation's frame, with an offer's bytes behind a message. */
void tcp_out_start(struct tcp_link *link, struct tcp_out *out);

/** Send what is queued, or leave it for the next frame. The link may fail. */
void tcp_out_go(struct tcp_net *net, struct tcp_link *link, bool is_followed);

/** Send what is queued, as much as the kernel takes. @return false: the link
 *  has failed. */
bool tcp_flush(struct tcp_net *net, struct tcp_link *link);

/** Send what was left for later. */
void tcp_flush_due(struct tcp_net *net);

/** Copy what is still to be sent, so that its memory may go. @return false:
 *  there is no memory, or it is gone. */
bool tcp_out_keep(const struct tcp_link *link, struct tcp_out *out);

/** The list of a link that is held. Many may wait for a receive buffer; links
 *  with offered bytes are looked at more often. */
static inline struct tcp_link **tcp_held_list(struct tcp_net *net,
                                              const struct tcp_link *link)
{
    return link->kind == TCP_OFFERED ? &net->offered : &net->held;
}

static inline void tcp_line_init(struct tcp_line *line)
{
    line->first = NULL;
    line->end = &line->first;
}

static inline void tcp_line_add(struct tcp_line *line, struct tcp_out *out)
{
    out->next = NULL;
    *line->end = out;
    line->end = &out->next;
}

static inline struct tcp_out *tcp_line_take(struct tcp_line *line)
{
    struct tcp_out *out = line->first;

    if (out == NULL)
        return NULL;
    line->first = out->next;
    if (line->first == NULL)
        line->end = &line->first;
    return out;
}

/* --- offer.c --- */

/** The next message to a peer will have it read `len` bytes of ours: they may
 *  go with it. */
void tcp_offer(struct tcp_net *net, uint64_t id, uint64_t key, uint64_t addr,
               size_t len);

/** The message is queued: the offered bytes follow. */
void tcp_offer_follow(struct tcp_link *link);

/** Their memory goes: what was not sent yet is sent from copies. */
void tcp_offers_keep(struct tcp_link *link, struct net_mr *mr);

/** A peer asks for `len` bytes of that memory. */
void tcp_offer_was_vain(struct tcp_net *net, struct net_mr *mr, size_t len);

/** Frames TCP_OFFER and TCP_OFFERED: as begin() and end() of in.c. */
int tcp_offer_begin(struct tcp_link *link);
int tcp_offered_begin(struct tcp_link *link);
void tcp_offered_end(struct tcp_net *net, struct tcp_link *link);

/** Put a read in line for the bytes that are coming, if it fits them. */
bool tcp_offer_take(struct tcp_link *link, struct tcp_out *read, uint64_t key,
                    uint64_t addr);

/* --- delivery.c --- */

/** Take a write that was just sent, and end it when it is delivered. */
void tcp_delivery_await(struct tcp_net *net, struct tcp_link *link,
                        struct tcp_out *out);

/** End those of a failing link. Like other writes, they count in its losses. */
void tcp_delivery_abandon(struct tcp_net *net, struct tcp_link *link);

/** End delivered writes. @return the longest sleep, at most for_us. */
int tcp_delivery_poll(struct tcp_net *net, int for_us);

/* --- stall.c --- */

/** Implement net_stalled() and net_reset(). */
uint64_t tcp_stalled(struct net *net, uint64_t id);
void tcp_reset(struct net *net, uint64_t id);

/** Reset links that have stalled in the middle of a message, to get their receive
 *  buffers back. */
void tcp_reclaim_receives(struct tcp_net *net);

/* --- in.c --- */

/** Receive what has come. The link may fail. */
void tcp_take(struct tcp_net *net, struct tcp_link *link);

/** Go on with messages that waited for a receive buffer, if there is one, and
 *  with offered bytes, whether they are read or not. */
void tcp_take_held(struct tcp_net *net);

/* --- packets.c --- */
uint64_t tcp_resent(const struct net *net, uint64_t peer);
void tcp_packets(const struct net *net, struct net_packets *packets_out);

/** Add a socket's new packets to the counts of its card. */
void tcp_packets_add(struct tcp_net *net, int fd, struct tcp_counted *counted);

#endif
