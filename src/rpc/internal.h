/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What rpc's files share: messages on their way out, links to targets, sessions
 * of clients.
 *
 * Units    nanoseconds, bytes.
 * Threads  the rpc's owner thread.
 * Failure  said at each call.
 */
#ifndef CAPSTAN_RPC_INTERNAL_H
#define CAPSTAN_RPC_INTERNAL_H

#include "base/pool.h"
#include "net/net.h"
#include "proto/counters.h"
#include "proto/status.h"
#include "rpc/rpc.h"

#include <uthash.h>

#define RPC_SMALL_SIZE 2304u /* room for all but long lists and pages */
#define RPC_SMALL_COUNT 1024u /* or four for each request served at once */
#define RPC_LARGE_COUNT 32u
#define RPC_LARGE_COUNT_SERVER 128u /* sums ride in replies of large reads */
#define RPC_HELD_MAX 256u           /* answers; more are asked for again */
#define RPC_KEPT_MAX 640u           /* bytes of a reply kept for a retry */

#define RPC_PASS_MAX 65536u /* numbers by which a call may pass the oldest */
#define RPC_UNNUMBERED UINT64_MAX /* a write that waits for its number */
#define RPC_OFFER_MAX (1u << 20) /* bytes of a client's writes under way */

#define RPC_RESEND_NS (1000 * NS_PER_MS)     /* ask again after this */
#define RPC_RESEND_MAX_NS (8000 * NS_PER_MS) /* doubled up to this */
#define RPC_LOOK_NS (100 * NS_PER_MS)        /* at connections, meanwhile */
#define RPC_REMIND_LOOKS 20u /* between reminders of a read that is still arriving */
#define RPC_MUTE_NS (1000 * NS_PER_MS)       /* after no credential */
#define RPC_HELLO_NS (250 * NS_PER_MS)
#define RPC_HELLO_MAX_NS (2000 * NS_PER_MS)
#define RPC_HELLO_TRIES 4 /* then the connection itself is given up */
/* A first contact is tried so long; until its deadline in a process that has
 * worked for RPC_NEW_NS. */
#define RPC_FIRST_NS (4 * NS_PER_SEC)
#define RPC_FIRST_COPY_NS (12 * NS_PER_SEC) /* another copy may take over */
#define RPC_NEW_NS (10 * NS_PER_SEC)
#define RPC_HELLO_TRIES_COPY 1 /* or another copy is asked */
#define RPC_UNREACHED_NS (4 * NS_PER_SEC) /* longer than a takeover needs */
#define RPC_SCOUTS 32u     /* more places that are asked for a map at once */
#define RPC_SCOUTS_FROM 4u /* places: so few are asked one after the other */
#define RPC_BUSY_NS (10 * NS_PER_MS)
#define RPC_BUSY_MAX_NS (500 * NS_PER_MS)
#define RPC_STOPPED_NS NS_PER_SEC /* a poll that takes so long was stopped */
#define RPC_DRAIN_POLLS 4 /* of the net, before timers count */
#define RPC_BAD_PATHS 32u /* addresses that an endpoint avoids at once */
#define RPC_PLEA_NS (2 * NS_PER_SEC) /* a client's wait before it, and its life */
#define RPC_FULL_TRIES 5 /* of a first contact with a server that has no room */

/* A message on its way out: from one of two pools, back when it is sent. */
struct rpc_message {
    struct net_op op; /* first: the op's address is the message's */
    struct rpc *rpc;
    struct rpc_link *link; /* requests: told when the connection is lost */
    uint64_t connection;   /* the link's, when it was sent */
    uint64_t session;      /* replies: the session told of it */
    uint64_t peer;
    uint8_t *bytes;
    size_t len;
    bool is_large;
    bool forget_peer; /* remove the peer when it is sent */
    bool is_answer;   /* leaves only when answers may */
    struct rpc_message **owner; /* a bundle: its link's or session's pointer */
    uint64_t losses;            /* a bundle: net_losses() when it was begun */
    struct rpc_message *prev, *next;
};

struct rpc_message_pool {
    struct pool buffers;
    struct net_mr *mr;
    struct rpc_message *all;
    struct rpc_message *free;
    size_t nused;
};

enum link_state {
    LINK_IDLE,    /* nothing to say */
    LINK_QUEUED,  /* waits for a descriptor: connections.c */
    LINK_HELLO,   /* HELLO sent, answer awaited until retry_ns */
    LINK_JOIN,    /* session open, JOIN sent: the same */
    LINK_READY,   /* both sides have the same cluster */
    LINK_BACKOFF, /* lost; HELLO again at retry_ns */
    LINK_GONE, /* its calls fail: slice_links.c */
};

/* Where a request's state is kept, by its caller and its server. PROTO_PROMPT
 * has the slot behind the window, for one request at a time. */
#define RPC_SLOTS (RPC_WINDOW + 1)
static inline unsigned rpc_slot_of(unsigned opcode, uint64_t number)
{
    return (proto_op_flags(opcode) & PROTO_PROMPT) ? RPC_WINDOW
                                                   : number % RPC_WINDOW;
}

/* One target, as a caller sees it. PROTO_PROMPT calls come first. The others
 * are in order of their numbers: first those sent (number < floor +
 * RPC_WINDOW), then those that wait. */
struct rpc_link {
    struct rpc *rpc;
    const struct cluster_target *target; /* the copy that we turn to */
    const struct cluster_target *first;  /* of them, where it may be another */
    struct rpc_link *fixed; /* to each copy alone, by number; or NULL */
    uint64_t address;       /* as in struct proto_header */
    uint64_t client;        /* who we are on this link */
    uint64_t term;          /* of who served the target last */
    uint64_t starts;        /* rpc_starts() */
    unsigned nmoves;        /* to another copy since we last joined one */
    enum link_state state;
    struct rpc_link **list; /* rpc->busy, rpc->idle or NULL */
    struct rpc_link *prev, *next;
    uint64_t peer;       /* or NET_PEER_NONE */
    uint64_t connection; /* counts peers: their numbers are used again */
    uint64_t breaks;     /* the peer's, when HELLO was said last */
    uint64_t first_breaks; /* and when it was looked up */
    uint64_t placed;     /* net_placed(), at the last look */
    uint64_t placed_ns;  /* when that had last changed */
    uint64_t server_ns;  /* the least that its clock showed; 0: it tells none */
    uint64_t heard_ns;   /* when ours showed this */
    uint64_t advanced_ns; /* when its oldest call was last answered */
    unsigned nslow_looks; /* in a row, at which bytes came for an old call */
    uint8_t name[NET_NAME_MAX]; /* of our endpoint, for this peer */
    size_t name_len;
    uint64_t session;
    uint64_t joined_session; /* the last one whose server has proved itself */
    uint8_t nonce[AUTH_NONCE_SIZE];
    bool has_challenged; /* this peer, with that nonce */
    uint64_t next_number;
    uint64_t hello_number; /* of the last HELLO or JOIN */
    uint64_t hello_first;  /* answers to HELLOs before are too old */
    char card[NIC_TEXT_MAX]; /* the address that was called; "": the first */
    uint8_t
        card_tries[COPIES_MAX]; /* calls of each copy since its last answer */
    uint8_t first_way[COPIES_MAX]; /* that the first of those calls took */
    bool has_untried_card;
    unsigned nsilent;   /* connections that fell silent since the last answer */
    uint64_t silent_ns; /* when the first of them did */
    bool was_referred;  /* since then, a copy has said that another serves */
    bool may_plead;     /* and a further connection has fallen silent */
    unsigned hello_tries;  /* without an answer, over this connection */
    unsigned nfull;        /* answers that the server has no room, in a row */
    uint64_t begun_ns;     /* to connect, after it was idle */
    int unreached;         /* why there is no connection; 0: there was one */
    uint64_t failing_ns;   /* since when it is tried in vain; 0: it is not */
    uint64_t tried_ns;     /* and when last */
    uint64_t retry_ns;
    uint64_t retry_step_ns;
    struct rpc_call *calls;           /* all */
    struct rpc_call *slot[RPC_SLOTS]; /* sent ones */
    struct rpc_message *bundle;       /* requests that wait for more, or NULL */
    struct rpc_call *unnumbered; /* order.c: the first such call, or NULL */
    unsigned nwrites, nsyncs; /* that have a number */
    uint16_t slot_changes[RPC_WINDOW]; /* numbered calls that pass no others */
    bool has_unsent;
    bool has_joined; /* once */
    bool is_resting; /* was ready when its idle connection was closed */
    bool is_refusal_told; /* in the log, since we last joined */
};

enum slot_state { SLOT_EMPTY, SLOT_ACTIVE, SLOT_KEPT };

/* What a server remembers of one request number of a client. */
struct rpc_slot {
    uint64_t number;
    uint8_t *kept; /* RPC_KEPT_MAX bytes, from slot_reserve() */
    uint16_t kept_len;
    bool is_free : 1; /* the request was, as PROTO_FREE says */
    bool is_answered : 1; /* with another status than "busy" */
    uint8_t state;        /* enum slot_state */
    uint32_t first_ms;    /* when the request first came */
};

struct rpc_session {
    uint64_t client; /* key */
    uint64_t id;     /* key of the second table */
    uint64_t address; /* as which the client knows us */
    uint64_t peer;
    uint64_t floor;
    uint64_t seen_ns;      /* when it came into its list */
    uint64_t hello_number; /* of the last HELLO */
    uint64_t forgotten_ns; /* the rpc's, when this began without replies */
    struct rpc_session **list; /* NULL: something is under way */
    struct rpc_session *prev, *next;
    struct rpc_message *bundle; /* answers that wait for more, or NULL */
    /* The session of a HELLO from another endpoint, which takes this one's place
     * when it has joined, and the way back. A successor is not in by_client. */
    struct rpc_session *successor, *predecessor;
    unsigned active;
    bool is_joined;       /* it has our list of targets, and is known */
    bool is_known;        /* over this connection; then caller tells as whom */
    bool was_known;       /* over an earlier one: it stays the same */
    bool is_trusted;      /* may act for others */
    bool is_checking;     /* its credential */
    uint64_t join_number; /* to be answered */
    uint8_t *join_more;   /* a copy of that JOIN's records, meanwhile */
    uint32_t join_more_len;
    uint32_t claimed;     /* its user, once it was known */
    struct rpc_identity *caller; /* NULL: it is trusted, or not yet known */
    uint64_t features; /* these five are what the caller has told in JOIN */
    uint64_t holder;
    uint32_t release;
    bool is_server;
    char host[PROTO_HOST_MAX + 1]; /* "": it has told none */
    uint64_t host_hash;            /* 0 until load.c needs it */
    bool is_lost;     /* a reply could not be sent, or it was refused */
    bool is_reset;    /* by rpc_reset_peer(), and has not said HELLO since */
    bool has_ended;   /* by GOODBYE, or its connection has: not in by_peer */
    bool has_changed; /* it has sent a request that takes effect once */
    uint8_t name[PROTO_NAME_MAX];
    size_t name_len;
    struct rpc_slot slot[RPC_SLOTS];
    UT_hash_handle by_client;
    UT_hash_handle by_id;
    UT_hash_handle by_peer; /* several may have one */
};

/* A newer cluster map, which servers are asked for. */
struct rpc_map {
    struct rpc_call scouts[RPC_SCOUTS]; /* with done(): under way */
    bool is_search;  /* `call` goes to one who may have nothing, or be gone */
    bool has_missed; /* the last one was not answered */
    struct rpc_call call;
    struct proto_req_map req;
    bool is_asking;
    bool is_wanted;  /* a server has told of it */
    bool is_doubted; /* a target is not where our map says */
    uint16_t from;   /* wanted: the target whose server has told */
    uint8_t place;   /* and its copy, as in a call */
    bool has_followed; /* ours is no longer that of the start */
    bool goes_back;    /* the text that comes is older than our file */
    bool is_seeking;   /* config.seek() has a look under way */
    uint64_t ntold;
    uint64_t silent_ns; /* since when the search has had no answer; 0: it has */
    unsigned turn;   /* doubted: whom to ask next */
    uint64_t next_ns;
    char *text; /* its pages so far */
    size_t len;
};

struct rpc {
    struct rpc_config config;
    struct rpc_map map;
    struct rpc_message_pool small;
    struct rpc_message_pool large;
    struct rpc_message *unsent; /* refused by the net with -EAGAIN */
    struct rpc_message *in_net; /* taken by the net, until their end */
    unsigned nsent; /* of those, ended well in this poll */
    struct rpc_message *held;   /* answers that may not leave yet */
    unsigned nheld;
    struct rpc_message *bundles; /* of all links and sessions */
    bool is_bursting;            /* rpc_set_burst() */
    bool ignores_promises;
    struct rpc_link *links; /* one a target, in the cluster's order; then one in LINK_GONE */
    unsigned nlinks;
    unsigned nwrites; /* the sum of the links' */
    struct rpc_link **slice_links; /* by id - SLICES_FIRST_ID; or NULL each */
    unsigned nslice_links;
    struct rpc_link *busy; /* those with calls, and some whose last has ended */
    struct rpc_link *idle; /* others with a peer; least recently used first */
    unsigned nconnected;   /* links with a peer */
    bool has_queue;        /* some found no descriptor at the last poll */
    uint64_t next_timer_ns;
    uint64_t postponed_ns; /* when a deadline was last moved for a slow link */
    uint64_t attended_ns;  /* of rpc_calls_attend(); 0: never */
    uint64_t sent, resent;
    struct rpc_bad_path {
        uint64_t node; /* hash of the address */
        uint64_t until_ns;
    } bad_paths[RPC_BAD_PATHS];
    uint64_t plea_ns; /* a client's plea counts until then */
    struct rpc_session *sessions_by_client;
    struct rpc_session *sessions_by_id;
    struct rpc_session *sessions_by_peer;
    struct rpc_session *sessions_idle, *sessions_lost, *sessions_ended;
    unsigned nsessions;
    uint8_t *spares; /* buffers for kept replies */
    unsigned nspares;
    struct rpc_replies *replies; /* of sessions that have ended; by client */
    size_t replies_bytes;
    uint64_t forgotten_ns; /* when the last were saved that are gone; 0: none */
    uint64_t next_session;
    struct rpc_request *requests_all; /* requests_max of them */
    struct rpc_request *requests_free;
    struct rpc_request *requests_active; /* oldest first */
    struct slow_ring *slow;              /* a server's; one allocation */
    struct rpc_message **reserved; /* request i's small message */
    struct rpc_load *load;         /* a server's; one allocation */
    unsigned active;
    uint64_t holder; /* of a mount's leases on entries; else 0 */
    uint64_t first_number;  /* of each link's calls; 0: the usual */
    bool tells_restart;     /* until a JOIN has been answered */
    bool knows_own_changes; /* it sends PROTO_OWN_CHANGES */
    const struct rpc_tracker *tracker; /* or NULL */
    void *tracker_ctx;
    _Atomic bool withdraws; /* rpc_withdraw_changes() */
    bool is_mount;
    bool is_draining;
    bool is_redirecting;
    bool is_doubted;              /* a caller claims to know of a later term */
    bool is_trusted;              /* by some server */
    bool demands_proof;           /* of servers, since we know their key */
    char server_key[AUTH_KEY_SIZE]; /* that key */
    struct auth_signer signer;      /* a server's */
    const struct cluster_target *own; /* where it listens, whatever later maps say */
    struct auth_checker *checker; /* of credentials, or NULL */
    uint64_t mute_until_ns;       /* credentials are not asked for: */
    int mute_rc;                  /* there was none */
    char mute_text[AUTH_TEXT_MAX];
};

/* slice_links.c */
/** @return NULL unless the address is a slice target's that was called. */
struct rpc_link *slice_link_find(const struct rpc *rpc, uint64_t address);
/** @return a new link, or else the one in LINK_GONE. */
struct rpc_link *slice_link_open(struct rpc *rpc, uint16_t id);
/** Fail the first call of a link in LINK_GONE. @return 1. */
int slice_link_refuse(struct rpc_link *link);
void slice_links_follow(struct rpc *rpc);
void slice_links_fini(struct rpc *rpc);

/* message.c */
int message_pools_init(struct rpc *rpc);
void message_pools_fini(struct rpc *rpc);
/** A message with room for RPC_SMALL_SIZE or PROTO_MESSAGE_MAX bytes, or NULL.
 */
struct rpc_message *message_get(struct rpc *rpc, bool is_large);
void message_put(struct rpc_message *message);
/** Send and forget; a full queue is tried again by message_flush(). */
void message_send(struct rpc_message *message, uint64_t peer);
/** The two halves of message_send(). @return false: it is held. */
bool message_address(struct rpc_message *message, uint64_t peer);
void message_transmit(struct rpc_message *message);
/** End a message as one that the net could not send. */
void message_fail(struct rpc_message *message, int rc);
int message_flush(struct rpc *rpc);
/** Send GOODBYE or RECALL, if it can go at once. */
void message_notice(struct rpc *rpc, struct proto_header *header,
                     uint64_t peer);
/** Drop what waits to be sent for a link, or with link NULL for a session: its
 *  peer is about to be removed. */
void message_withdraw(struct rpc *rpc, const struct rpc_link *link,
                      uint64_t session);
/** Send the answers that were held, if they may leave now. */
int message_release(struct rpc *rpc);
/** Drop the answers that are held, and have their callers join anew. */
void message_redirect(struct rpc *rpc);
/** Write header and set the length; the body is in place. */
void message_seal(struct rpc_message *message, struct proto_header *header,
                  size_t body_len);
static inline uint8_t *message_body(struct rpc_message *message)
{
    return message->bytes + PROTO_HEADER_SIZE;
}
static inline size_t message_room(const struct rpc_message *message)
{
    return (message->is_large ? PROTO_MESSAGE_MAX : RPC_SMALL_SIZE) -
           PROTO_HEADER_SIZE;
}

/* bundle.c; `owner` is the field `bundle` of a link or session. */
/** As message_send(), behind what the owner has gathered.
 *  @param has_more  others may follow in this burst, and the peer takes bundles. */
void bundle_send(struct rpc_message **owner, struct rpc_message *message,
                 uint64_t peer, bool has_more);
void bundle_flush(struct rpc_message **owner);
void bundle_drop(struct rpc_message **owner);

/* rpc.c; the requests of a bundle share the buffer in which they came. */
void inbound_get(void *buffer);
void inbound_put(struct rpc *rpc, void *buffer);

/* link_table.c */
int links_init(struct rpc *rpc);
void links_fini(struct rpc *rpc);
void link_init(struct rpc *rpc, struct rpc_link *link,
               const struct cluster_target *target, uint64_t place);
/** @param address  a target, and above its 16 bits a copy's place.
 *  @return its link, or NULL. */
struct rpc_link *link_find(const struct rpc *rpc, uint64_t address);

/* link.c */
void link_receive(struct rpc *rpc, const struct proto_header *header, int rc,
                  const uint8_t *body);
/** The net lost the connection to this link's peer. */
void link_lost(struct rpc_link *link);
/** Have all calls sent anew, at once. */
void link_send_again(struct rpc_link *link);
/** Timers and waiting calls of every link. @return things done. */
int links_poll(struct rpc *rpc);
/** Have every call so far end with this code and text. */
void link_fail(struct rpc_link *link, int rc, const char *text);
/** The same for calls that take effect once, and may have so long ago. */
void link_fail_forgotten(struct rpc_link *link, uint64_t age_ns);
void rpc_timer_at(struct rpc *rpc, uint64_t when_ns);

/** The time in so long, at which the links are looked at again. */
static inline uint64_t rpc_later(struct rpc *rpc, uint64_t delay_ns)
{
    uint64_t when = clock_now(rpc->config.clock) + delay_ns;

    rpc_timer_at(rpc, when);
    return when;
}

/** The server's address on the network that we use. */
static inline const char *link_node(const struct rpc_link *link)
{
    const struct cluster_server *server = link->target->server;

    if (link->card[0] != '\0')
        return link->card;
    return server->rdma != NULL && net_caps(link->rpc->config.net)->is_rdma
               ? server->rdma
               : server->node;
}

/** True if the link's connection has ended, so that the net would make a new one
 *  to a process that has proved nothing. */
static inline bool link_is_cut(const struct rpc_link *link)
{
    return link->rpc->demands_proof && link->peer != NET_PEER_NONE &&
           net_breaks(link->rpc->config.net, link->peer) != link->first_breaks;
}

/** No call with a lower number is under way. */
static inline uint64_t link_floor(const struct rpc_link *link)
{
    const struct rpc_call *call = link->calls;
    uint64_t floor = link->next_number;

    for (; call != NULL; call = call->next) {
        if (call->number < floor)
            floor = call->number;
        if (!call->is_prompt)
            break;
    }
    return floor;
}

/* order.c */
/** Put a call into its link's list, with a number or RPC_UNNUMBERED. */
void order_add(struct rpc_link *link, struct rpc_call *call);
void order_remove(struct rpc_link *link, struct rpc_call *call);
void order_number_all(struct rpc_link *link);
/** Return the lowest number that cannot leave now. */
uint64_t order_reach(const struct rpc_link *link);
/** True if a call within reach may leave although it is beyond the window. Ask for
 *  each call in order. @param slots_inout  those of earlier calls; 0 at first. */
bool order_may_pass(const struct rpc_call *call, uint64_t *slots_inout);

/* expiry.c; `server_ns` is the clock in an answer's header. */
void expiry_note_join(struct rpc_link *link, uint64_t server_ns);
void expiry_note_answer(const struct rpc_call *call, uint64_t server_ns);
/** Return the expiry for the header of a try, or 0. */
uint32_t expiry_stamp(struct rpc_call *call, uint64_t now);
/** True if a new try would more than double the time that a call has left. */
bool expiry_is_near(const struct rpc_call *call, uint64_t now);
bool expiry_must_withdraw(const struct rpc_call *call, uint64_t now);
/** Return a header's expiry as a request's expires_ns. */
uint64_t expiry_decode(uint32_t expiry_ms, uint64_t now);
/** Give an active request the expiry of its repeat. */
void expiry_renew(struct rpc *rpc, const struct rpc_session *session,
                  const struct proto_header *repeat);
/** Let a session's changes expire. A client that lives repeats them. */
void expiry_end_session(struct rpc *rpc, const struct rpc_session *session);

/* connections.c */
/** Put a link at the end of a list, or with NULL into none. */
void link_enlist(struct rpc_link *link, struct rpc_link **list);
/** Take links without calls out of rpc->busy. */
void links_retire(struct rpc *rpc);
/** May the link connect now? Idle connections may be closed for it. */
bool link_find_room(struct rpc_link *link);
/** Close the least recently used connection. @return false: none is idle. */
bool links_close_oldest(struct rpc *rpc);
/** A server has ended this session to make room. */
void link_dismissed(struct rpc_link *link, uint64_t session);

/* link_open.c */
/** Connect a link of LINK_QUEUED. @return false: it waits on. */
bool link_dequeue(struct rpc_link *link);
/** Begin to open the link, or try again; the answer is awaited until retry_ns.
 */
void link_connect(struct rpc_link *link);
/** Say HELLO over the connection that there is. @return false: no message. */
bool link_hello(struct rpc_link *link);
void link_drop_peer(struct rpc_link *link);
/** A message has left by this connection of the link. */
void link_sent(struct rpc_link *link, uint64_t connection);
/** There is no connection, for this reason. */
void link_unreached(struct rpc_link *link, int rc);
/** "nothing listens on nvme01:40001": for link->unreached. */
void link_say_unreached(const struct rpc_link *link, char *text, size_t size);
/** Fail the link's calls if there has been no connection for too long. @return
 *  whether they did. */
bool link_give_up(struct rpc_link *link, uint64_t now);
/** Go on with a copy of another map, which may lie elsewhere. */
void link_turn(struct rpc_link *link, const struct cluster_target *copy);
/** This copy does not serve: turn to the next one. */
void link_move(struct rpc_link *link);
void link_hello_answered(struct rpc_link *link,
                         const struct proto_header *header, int rc,
                         const uint8_t *body);
void link_join_answered(struct rpc_link *link,
                        const struct proto_header *header, int rc,
                        const uint8_t *body);

/* paths.c */
/** Choose the server's card for a new connection. */
void path_choose(struct rpc_link *link);
/** Record that the link's connection is given up without an answer. */
void path_note_silence(struct rpc_link *link);
/** True if the link's silent connection should now be given up for another card. */
bool path_must_change(struct rpc_link *link);
/** Point `req_out` at a call's request with the memory key of the link's card.
 *  @param room  for a changed request. @return as net_key_for(). */
int path_request(const struct rpc_call *call, union proto_req *room,
                 const union proto_req **req_out);
/** True if the link's JOIN should ask a secondary to take over. */
bool path_needs_plea(const struct rpc_link *link);
void path_serve_echo(struct rpc *rpc, struct rpc_request *request);

/* map.c */
/** A server has this version of the map. */
void map_told(struct rpc_link *link, uint64_t version);
/** A target is not found where our map says: others may know better. */
void map_doubt(struct rpc *rpc);
/** May another map come soon, or are there places that were never asked? */
bool map_has_hope(const struct rpc *rpc);
/** Ask for a newer map, if there may be one. @return things done. */
int map_poll(struct rpc *rpc);
void map_fini(struct rpc *rpc);
/** Answer a request for ours. */
void map_serve(struct rpc *rpc, struct rpc_request *request);

/* challenge.c */
void challenge_make(const struct rpc_link *link, struct auth_challenge *out);
/** Check that an authenticated caller has called this copy.
 *  @return 0; with a text -EACCES, or -ERR_BUSY while a name is looked up. */
int challenge_check(const struct cluster_target *own, const char *cards,
                    const struct auth_challenge *got,
                    char text[PROTO_TEXT_MAX]);

/* join.c */
int join_init(struct rpc *rpc);
void join_fini(struct rpc *rpc);
/** Take the servers' key from the map, if it has one. */
void join_follow(struct rpc *rpc);
/** Fill `more` of JOIN's request with a proof of who we are.
 *  @param room  PROTO_JOIN_MORE_MAX bytes. @return 0, -EACCES, with a text. */
int join_prove(struct rpc_link *link, uint8_t *room,
               struct proto_bytes *more_out, char text[AUTH_TEXT_MAX]);
/** Look at `more` of the answer. @return 0, -EACCES: not our server;
 *  -ERR_ELSEWHERE: it was deposed. */
int join_accepted(struct rpc_link *link, const struct proto_bytes *more);
/** True if a refusal of JOIN shows that the server knows no challenge. */
bool join_is_unknown(const struct rpc_link *link, const uint8_t *said, size_t len);
/** How long ago did the server last forget replies that may be ours? 0: never.
 */
uint64_t join_forgotten_age(const struct proto_bytes *more);
/** A client wants to join. The session may be freed: find it again by its id. */
void join_serve(struct rpc *rpc, const struct proto_header *to,
                struct rpc_session *session, const uint8_t *body);
/** Answer those whose credentials were checked. @return how many. */
int join_poll(struct rpc *rpc);

/* stages.c; stages_begin() comes before the slot takes the request's number. */
int stages_init(struct rpc *rpc);
void stages_begin(struct rpc_request *request, struct rpc_slot *slot);
void stages_end(struct rpc_request *request, int rc, uint64_t now);
/** Fill in a zeroed row's operation, inode and name. */
void stages_describe_object(unsigned opcode, const union proto_req *req,
                            struct capstan_activity *row);

/* load.c; load_count() gets no `rep` for a request that has failed. */
int load_init(struct rpc *rpc);
void load_count(const struct rpc_request *request, const union proto_rep *rep,
                uint64_t now);
void load_serve(struct rpc *rpc, struct rpc_request *request);

/* releases.c */
/** Answer a request for our release and those of our clients. */
void releases_serve(struct rpc *rpc, struct rpc_request *request);

/* replies.c */
/** Keep the replies that an ending session's client may still ask for.
 *  @return false: there is no room. */
bool replies_save(struct rpc *rpc, const struct rpc_session *session);
/** Give a new session what its client's last one left. @return 0 or -ENOMEM. */
int replies_restore(struct rpc *rpc, struct rpc_session *session);
void replies_fini(struct rpc *rpc);

/* serve.c */
int serve_init(struct rpc *rpc);
/** A reply without a body but `text`; if no message is free, the client asks
 *  again. */
void serve_refuse(struct rpc *rpc, const struct proto_header *to, uint64_t peer,
                  int rc, const char *text, bool forget_peer);
/** Answer HELLO or JOIN; if no message is free, HELLO comes again. */
void serve_welcome(struct rpc *rpc, const struct proto_header *to,
                   const struct rpc_session *session,
                   const union proto_rep *rep);
void serve_fini(struct rpc *rpc);
/** A request arrived. @param body  lies in the buffer. */
void serve_receive(struct rpc *rpc, const struct proto_header *header, int rc,
                   const uint8_t *body, void *buffer);

/* session.c */
struct rpc_session *session_find(struct rpc *rpc, uint64_t id);
/** Find or make the client's session and note its endpoint.
 *  @return 0, -EINVAL (bad name), -ERR_BUSY (too many: `text`), -ENOMEM. */
int session_open(struct rpc *rpc, const struct proto_req_hello *hello,
                 char text[PROTO_TEXT_MAX], struct rpc_session **session_out);
/** Move a successor's id and connection to its predecessor, and free it.
 *  @return the predecessor. */
struct rpc_session *session_succeed(struct rpc *rpc, struct rpc_session *next);
/** It was heard of, or has changed: its idle time begins anew. */
void session_touch(struct rpc *rpc, struct rpc_session *session);
/** The client needs no reply below `floor`. */
void session_raise_floor(struct rpc *rpc, struct rpc_session *session,
                         uint64_t floor);
/** Give a slot a buffer for its reply. @return false: no memory. */
bool slot_reserve(struct rpc *rpc, struct rpc_slot *slot);
void session_goodbye(struct rpc *rpc, struct rpc_session *session,
                     const struct proto_header *header);
/** A reply could not be sent; an unknown id is ignored. */
void session_lost(struct rpc *rpc, uint64_t id);
/** End the sessions that are due. @return how many. */
int sessions_poll(struct rpc *rpc);
void sessions_fini(struct rpc *rpc);

static inline void rpc_count(struct rpc *rpc, enum counter_index which)
{
    if (rpc->config.counters != NULL)
        rpc->config.counters->value[which]++;
}

#endif
