/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls over one endpoint: out to targets, and in from clients. Server to
 * server calls use the same endpoint both ways.
 *
 * Calling, the happy path: rpc_call_start() links the call to its target; the
 * link is opened by HELLO when needed; the request is encoded from the caller's
 * struct into a registered buffer and sent; the reply is matched by its number,
 * decoded, and handed to the call's done().
 *
 * Serving, the happy path: a message arrives, is checked, finds its session,
 * and serve() is called with a struct rpc_request; rpc_reply() encodes the
 * answer and sends it. A request that takes effect once (PROTO_ONCE) leaves
 * its reply in the session until the client says, by its floor, that it has it.
 *
 * Possible failure modes are: a lost message (the call is sent again, with the
 * same number, until its deadline; the server answers again without doing it
 * again); a lost connection (HELLO anew, then every waiting call is sent
 * again); a restarted server (it does not know the session: the same); a busy
 * server (the call is sent again later); a server that never comes (done() gets
 * -ETIMEDOUT at the deadline, and a change cannot take effect afterwards).
 *
 * Units    nanoseconds, bytes.
 * Threads  one owner thread an rpc; callbacks run in rpc_poll() only.
 * Failure  a call cannot fail to start; done() runs exactly once unless it is
 *          cancelled.
 */
#ifndef CAPSTAN_RPC_H
#define CAPSTAN_RPC_H

#include "auth/auth.h"
#include "auth/pass.h"
#include "base/clock.h"
#include "net/net.h"
#include "proto/proto.h"
#include "map/cluster.h"
#include "rpc/needs.h"

#include <capstan/requests.h>

#include <stddef.h>
#include <stdint.h>

struct rpc;
struct rpc_call;
struct rpc_link;
struct rpc_request;
struct rpc_session;

/* A client holds at most this many calls open to one target; the rest wait, but
 * for those of PROTO_PROMPT. */
#define RPC_WINDOW 64

/**
 * The end of a call. rep (byte fields included) is valid during the callback
 * and only when rc is 0. call->text holds the server's words on failure.
 */
typedef void rpc_done_fn(struct rpc_call *call, int rc,
                         const union proto_rep *rep);

/** One call. Belongs to the caller, as req does, until done() has run. */
struct rpc_call {
    uint16_t target;
    uint8_t place; /* 0: who serves it; else that copy alone, its number + 1:
                      of our own target, or after rpc_reach_copies() */
    uint16_t opcode;
    uint32_t user;              /* on whose behalf; servers may refuse that */
    uint32_t job;               /* Slurm's, or 0 */
    bool is_write_back;         /* PROTO_FLAG_WRITE_BACK */
    bool is_append;             /* PROTO_FLAG_APPEND */
    bool is_synced; /* PROTO_FLAG_SYNC; cleared if a server does not know that */
    const union proto_req *req; /* or a pointer to the one member, cast */
    uint64_t deadline_ns; /* a client's moves on while its server makes progress */
    /* The end of the lease under which a change is made, or 0; any thread moves
     * it. The change expires then, and is withdrawn. NULL: there is none. */
    const _Atomic uint64_t *lease_end_ns;
    rpc_done_fn *done;
    void *ctx;
    /* What the server will read by RMA: it may go with the request. */
    struct rpc_offer {
        uint64_t key, addr;
        size_t len; /* 0: nothing */
    } offer;
    /* After so many tries were lost, it is not resent: it ends with -ECONNRESET
     * once its server is seen not to work on it. 0: no limit. */
    uint8_t losses_max;
    bool has_more; /* others follow: it may wait for them, as in a burst */
    char text[PROTO_TEXT_MAX]; /* on failure: what the server said, or "" */
    uint64_t epoch;            /* the answer's; 0: there was none */
    bool is_resent; /* it may run twice, so RMA may follow its answer */
    /* below: rpc's own */
    struct rpc_link *link;
    struct rpc_call *prev, *next;
    uint64_t number;
    uint64_t patience_ns; /* from its start to its first deadline */
    uint64_t first_ns; /* when it was first sent */
    uint64_t resend_ns;
    uint64_t expires_ns; /* the expiry of its last try, by our clock; or 0 */
    uint32_t tries;
    uint32_t nbusy; /* answers that said so */
    bool is_sent;
    bool is_probed; /* a PING has taken the place of a resend */
    bool is_prompt; /* as PROTO_PROMPT says */
    bool is_once;   /* as PROTO_ONCE says */
    bool is_withdrawn; /* see rpc_withdraw_changes() */
    uint8_t ntracked; /* these two are the tracker's */
    uint16_t tracked[4];
};

/* A caller that speaks for itself alone. */
struct rpc_identity {
    struct cred cred;
    uint32_t claimed; /* its user; another than cred's if that was squashed */
    uint8_t bytes[PROTO_CRED_MAX]; /* cred as requests carry it */
    uint32_t len;
};

/** Passes to show with a request. @param at  room for NEEDS_MAX of them.
 *  @return how many. */
typedef unsigned rpc_show_fn(void *ctx, uint16_t opcode,
                             const union proto_req *req, uint8_t *at);

/** Passes that came with an answer. */
typedef void rpc_keep_fn(void *ctx, const uint8_t *passes, unsigned count);

/** Passes to send with an answer. @param passes_out  they live until
 * rpc_reply() returns. @return how many. */
typedef unsigned rpc_issue_fn(void *ctx, const struct rpc_request *request,
                              const union proto_rep *rep,
                              const uint8_t **passes_out);

/** May answers leave now? They are held until they may, but for those of
 *  PROTO_FREE. */
typedef bool rpc_may_fn(void *ctx);

/** Go on with a newer map, which a server has told and the links follow
 * already. It is the callee's from now on; the one before is pointed to yet. */
typedef void rpc_follow_fn(void *ctx, struct cluster *next);

/** A client has said goodbye, and needs no answer below `floor` any more. */
typedef void rpc_departed_fn(void *ctx, uint64_t client, uint64_t floor);

/** No server answers: look for the map elsewhere, without waiting.
 *  @param next_out  one that was found, which the caller owns; or NULL.
 *  @return is a look under way? Then it is called again soon. */
typedef bool rpc_seek_fn(void *ctx, const struct cluster *ours,
                         struct cluster **next_out);

/** Take a request: answer it now or later with rpc_reply(), exactly once. */
typedef void rpc_serve_fn(void *ctx, struct rpc_request *request);

/** See a request's answer before it is encoded, and perhaps replace it. */
typedef void rpc_replying_fn(void *ctx, struct rpc_request *request, int *rc_inout,
                             const union proto_rep **rep_inout);

/** Sees the calls of a client that caches answers. */
struct rpc_tracker {
    void (*started)(void *ctx, struct rpc_call *call);
    /* Only if ntracked was set. Without an answer, the call may yet take effect. */
    void (*ended)(void *ctx, struct rpc_call *call, bool is_answered);
    void (*recalled)(void *ctx, uint16_t target);
};

/* How far a request has come: rpc/stages.h. */
struct rpc_progress {
    uint64_t since_ns; /* the times below count until then */
    uint64_t took_ns;
    uint64_t stage_ns[CAPSTAN_STAGE_SERVERS];
    uint64_t bytes;
    uint64_t blocker; /* the client whose lease or lock it has waited for; or 0 */
    uint8_t stage;
    uint8_t copy; /* 1 + the copy that it has waited for; or 0 */
};

/** A request being served. Belongs to rpc until it is answered. */
struct rpc_request {
    uint16_t opcode;
    uint64_t client; /* the client's own number, the same after a restart */
    uint64_t number; /* of this request, from that client */
    uint64_t floor;  /* the client needs no answer below */
    union proto_req body; /* byte fields live until rpc_reply() */
    uint32_t user;        /* on whose behalf, as the caller says */
    uint32_t job;         /* Slurm's, as the caller says; or 0 */
    bool is_write_back;   /* PROTO_FLAG_WRITE_BACK */
    bool wants_sync;      /* PROTO_FLAG_SYNC */
    bool is_append;       /* PROTO_FLAG_APPEND */
    uint64_t expires_ns;  /* see rpc_has_expired(); 0: never */
    uint64_t features;    /* the caller's: proto/features.h */
    uint64_t holder;      /* of its leases on entries: the client or its mount */
    /* Who the caller is; NULL: one who may act for others. Lives as long. */
    const struct rpc_identity *caller;
    const uint8_t *passes; /* that it shows, PASS_SIZE bytes each */
    unsigned npasses;
    rpc_replying_fn *replying; /* the server's own; it gets serve_ctx */
    bool is_granted;           /* the same: the request came in GRANT_READ */
    bool has_broken_transfer;  /* PROTO_FLAG_BROKEN */
    struct proto_rep_grant_read grant;
    struct proto_bytes acl; /* the same: the default ACL that it brought */
    uint64_t judged_ino;    /* the same: an inode with an ACL, or 0; and */
    uint16_t judged_rights; /* the caller's rights to it, for its pass */
    uint64_t took_ns; /* the same: time of a read or write; 0 for others */
    struct rpc_progress progress;
    struct rpc_session *session; /* rpc's own from here */
    uint64_t session_id;         /* which it had when the request came */
    uint16_t sent_opcode;        /* the server may change `opcode` */
    struct rpc *rpc;
    void *buffer;
    struct rpc_request *prev, *next;
};

struct rpc_config {
    struct net *net; /* borrowed; its recv must be rpc_receive */
    const struct clock *clock;
    const struct cluster *cluster; /* borrowed */
    uint64_t client;               /* who we are when we call: random, not 0 */
    const struct auth_secret *secret; /* borrowed; NULL: we do not know it */
    const struct auth_driver *auth;   /* credentials; NULL: auth_munge */
    rpc_show_fn *show;                /* these two may be NULL */
    rpc_keep_fn *keep;
    void *passes_ctx;
    rpc_seek_fn *seek; /* the map is a file's, which may be of a future that a
                          restore has abandoned; else NULL */
    void *seek_ctx;
    rpc_follow_fn *follow; /* NULL: no server is asked for a newer map */
    void *follow_ctx;
    rpc_serve_fn *serve; /* NULL: a pure client */
    void *serve_ctx;
    rpc_issue_fn *issue;     /* gets serve_ctx; or NULL */
    rpc_may_fn *may_answer;  /* the same */
    rpc_departed_fn *departed; /* the same */
    void (*wake)(void *ctx); /* rpc_poll() has work; any thread; serve_ctx */
    bool is_repeatable;      /* session numbers follow from `boot` */
    uint16_t target;         /* served here; 0: none */
    uint8_t copy;            /* which copy of it we are */
    bool is_backup;          /* calls for who serves it are sent elsewhere */
    uint64_t term;           /* since when we serve it; see server/copies */
    uint64_t boot;           /* differs at each start of the server */
    uint64_t epoch;          /* and when what was not synced may be lost */
    uint64_t incarnation;    /* the last restore of its names; 0: none */
    uint64_t starts; /* grows with each start or failover of the target */
    unsigned requests_max;   /* served at once; beyond: "busy, later" */
    unsigned sessions_max;
    size_t replies_bytes; /* for replies that outlive their session */
    unsigned descriptors; /* as in struct net_config */
    const unsigned *level;     /* of the target, if this copy serves; or NULL */
    struct counters *counters; /* server's; or NULL */
};

/** @return 0 or -ENOMEM. Set net_config.recv = rpc_receive and recv_ctx =
 *  &slot, a struct rpc * that is filled here, before messages arrive. */
int rpc_create(const struct rpc_config *config, struct rpc **rpc_out);

/** End. Calls under way get no callback; requests get no answer. */
void rpc_destroy(struct rpc **rpc_p);

/** Say goodbye to the servers, without waiting. rpc_destroy() and net_close()
 *  must follow before the next poll. */
void rpc_leave(struct rpc *rpc);

/** For net_config.ended of a server; ctx as below. */
void rpc_peer_ended(void *ctx, uint64_t peer);

/** For net_config.recv; ctx is a struct rpc **. */
void rpc_receive(void *ctx, struct net *net, void *buffer, size_t len);

/** Move calls, timers and the net on. @return things done. */
int rpc_poll(struct rpc *rpc);

/** When rpc_poll() must run again at the latest, for timers. */
uint64_t rpc_next_timer(const struct rpc *rpc);

/** Start a call whose public fields are set. */
void rpc_call_start(struct rpc *rpc, struct rpc_call *call);

/** Let calls go to each copy of a target alone. @return 0 or -ENOMEM. */
int rpc_reach_copies(struct rpc *rpc, uint16_t target);

/** Go on with another map, for which cluster_may_follow() holds. Calls under
 *  way to places that are gone go to the new ones. @param next  borrowed. */
void rpc_follow(struct rpc *rpc, const struct cluster *next);

/** Ask servers for their map, as when a target is not found. */
void rpc_ask_map(struct rpc *rpc);

/** How often a server has told that its map is ours, or has sent all of another. */
uint64_t rpc_maps_told(const struct rpc *rpc);

/** Is a map being fetched that a server has told of? */
bool rpc_awaits_map(const struct rpc *rpc);

/** The copy that calls to a target go to; NULL: none is connected, or was
 *  until its idle connection was closed. */
const struct cluster_target *rpc_reached(const struct rpc *rpc,
                                         uint16_t target);

/** Return rpc_config.starts of a target, as its last JOIN has told. */
uint64_t rpc_starts(const struct rpc *rpc, uint16_t target);

/** Has a server ever accepted our JOIN? @param place  as in struct rpc_call. */
bool rpc_has_joined(const struct rpc *rpc, uint16_t target, unsigned place);

/** How long a request to a target may be for what it carries to cost less than
 *  by RMA (net_eager_max()); 0 also when there is no connection yet. */
size_t rpc_eager_max(const struct rpc *rpc, uint16_t target);

/** Forget a call: no callback. Its number stays below the floor. */
void rpc_call_cancel(struct rpc *rpc, struct rpc_call *call);

/** While this is set, no change is sent or repeated, and tries that are on their
 *  way are dropped with their connection. Such a call ends with -EIO once
 *  its server is seen not to work on it. Write-backs go on. Any thread.
 *  @return the time after which no such change can take effect. */
uint64_t rpc_withdraw_changes(struct rpc *rpc, bool withdraws);

/** Move the deadline of every call: the caller was elsewhere for so long. */
void rpc_calls_extend(struct rpc *rpc, uint64_t ns);

/** Note that the caller has moved the deadlines for its absence until `now`. A
 *  poll that finds it much later was stopped meanwhile, and ends no call. */
void rpc_calls_attend(struct rpc *rpc, uint64_t now);

/** When a deadline was last moved because a server was making progress. */
uint64_t rpc_postponed_ns(const struct rpc *rpc);

/** Calls sent so far, and sent again. */
void rpc_call_counts(const struct rpc *rpc, uint64_t *sent_out,
                     uint64_t *resent_out);

/**
 * Answer a request and end it. rc is 0 with rep, or negative with text (NULL:
 * none). Cannot fail: an answer that cannot be sent is asked for again.
 */
void rpc_reply(struct rpc_request *request, int rc, const union proto_rep *rep,
               const char *text);

/** True if a change's client may have given it up. Ask after each wait in which a
 *  later change may have passed it, and then answer -ERR_BUSY.
 *  @param request  NULL is allowed. */
bool rpc_has_expired(const struct rpc_request *request);

/** Tell servers from the next JOIN on that this caller is a mount, whose
 *  sessions hold leases on entries together as `holder`. */
void rpc_be_mount(struct rpc *rpc, uint64_t holder);

/** Ask for versions that ignore that holder's changes, before the first call. */
void rpc_know_own_changes(struct rpc *rpc);

/** Have the first server that is joined count a mount's restart. */
void rpc_tell_restart(struct rpc *rpc);

/** Return the number that a target's next call gets, if it takes effect once. */
uint64_t rpc_next_number(const struct rpc *rpc, uint16_t target);

/** Number the calls to all targets from `first` on. None is under way. */
void rpc_number_from(struct rpc *rpc, uint64_t first);

/** Show all calls from now on to a tracker, which is borrowed. */
void rpc_track(struct rpc *rpc, const struct rpc_tracker *tracker, void *ctx);

/** Send RECALL to a client, if it has a session. It may be lost. */
void rpc_send_recall(struct rpc *rpc, uint64_t client);

/** Does some server take us for one that may act for others? */
bool rpc_is_trusted(const struct rpc *rpc);

/** Has a caller claimed, since this was asked last, that another copy serves
 * our target in a later term? Ask the copies: callers may lie. */
bool rpc_take_doubt(struct rpc *rpc);

/** Would an answer leave now, or be held? */
bool rpc_may_answer(const struct rpc *rpc);

/** Answers have been held for long, and another copy may serve: send callers to
 *  the others, but for requests of PROTO_FREE. Or do so no more. */
void rpc_redirect(struct rpc *rpc, bool is_redirecting);

/** Have the callers of all requests under way join anew, as after rpc_redirect(). */
void rpc_dismiss_callers(struct rpc *rpc);

/** True if a client has just told this secondary that its primary is silent. */
bool rpc_has_plea(const struct rpc *rpc);

/** Return PROTO_PADDING zeros, for a message that tests a path. */
struct proto_bytes rpc_padding(void);

/** As net_resent(), for a link. @param place  as in struct rpc_call. */
uint64_t rpc_packets_resent(const struct rpc *rpc, uint16_t target, unsigned place);

/** Have calls tried in vain for some seconds to connect, and do they still?
 *  @param place  as in struct rpc_call. */
bool rpc_is_unreached(const struct rpc *rpc, uint16_t target, unsigned place);

/** The next such target after this id, and from the first again; 0: none. */
uint16_t rpc_next_unreached(const struct rpc *rpc, uint16_t after);

#define RPC_TENANT_UPKEEP 0

/** Return a hash of a request's user and job; without a job, of its user and
 *  host. Servers are shared among these. */
uint64_t rpc_request_tenant(const struct rpc_request *request);

/** Return a hash of the name of the caller's host. */
uint64_t rpc_request_host(const struct rpc_request *request);

/** The peer of a request's session, for RMA. */
uint64_t rpc_request_peer(const struct rpc_request *request);

/** Take no new requests ("busy"), for a server that drains; or take them again.
 */
void rpc_drain(struct rpc *rpc, bool is_draining);

/** While this is set, a client's calls and the answers to clients leave in
 *  bundles: at the latest when it is cleared, or at rpc_flush(). */
void rpc_set_burst(struct rpc *rpc, bool is_bursting);

/** End calls with -ENOSPC if they are put off with PROTO_ROOM_TEXT. By default they
 *  wait, and their deadlines stand still. */
void rpc_ignore_promises(struct rpc *rpc);

/** Send the bundles that wait for more. rpc_poll() does not. */
void rpc_flush(struct rpc *rpc);

/* What a server has only so many of. */
enum rpc_resource {
    RPC_REQUESTS,
    RPC_MESSAGES,       /* on their way out; each is an operation of the net */
    RPC_LARGE_MESSAGES, /* some of those */
    RPC_RESOURCES
};

typedef void rpc_held_fn(void *ctx, uint64_t peer, enum rpc_resource resource);

/** Call fn once for each request and message that a client holds. */
void rpc_each_held(struct rpc *rpc, rpc_held_fn *fn, void *ctx);

/** Find a client's peer. @return false if it has no session, or is a server. */
bool rpc_client_peer(struct rpc *rpc, uint64_t client, uint64_t *peer_out);

/** Return how many there are of a resource. */
unsigned rpc_capacity(const struct rpc *rpc, enum rpc_resource resource);

/** Break a client's connection, and drop its answers until it has joined again.
 *  It then repeats its requests. */
void rpc_reset_peer(struct rpc *rpc, uint64_t peer);

/** Requests being served. */
unsigned rpc_active(const struct rpc *rpc);

#endif
