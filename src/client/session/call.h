/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls that are waited for: one, or one to each column of a file.
 *
 * Units    nanoseconds.
 * Threads  the session's owner.
 * Failure  a call cannot fail to start; its end is in rc. After
 * cli_calls_wait() no call of the list is under way, whatever it returned.
 */
#ifndef CAPSTAN_CLIENT_CALL_H
#define CAPSTAN_CLIENT_CALL_H

#include "client/cli.h"

#include "base/inode.h"

/** See a successful reply while its byte fields live. @return 0 or the code
 *  that the call shall end with. */
typedef int cli_take_fn(void *ctx, const union proto_rep *rep);

/* One call. Zero it, then fill the first four. */
struct cli_call {
    uint16_t target;
    uint8_t place; /* as rpc_call's */
    uint16_t opcode;
    union proto_req req;
    struct proto_bytes acl; /* the default ACL that a new name inherits */
    cli_take_fn *take; /* or NULL */
    void *take_ctx;
    bool is_pinned; /* it does not follow a name to another target */
    /* results */
    bool is_done;
    int rc;
    union proto_rep rep; /* byte fields are dead; use take */
    uint64_t deadline_ns; /* as it was started with */
    struct rpc_call rpc;
    struct capstan_session *session;
    uint8_t hops;                /* client/session/routing.h */
    struct cli_journal *journal; /* records its end; or NULL */
    struct cli_step *step;       /* likewise */
    struct cli_granted {         /* of a session with grants: client/grants */
        struct proto_req_grant_read read;
        uint64_t began_ns;
        uint64_t nchanges;
        uint8_t flags; /* of the reply */
        bool is_new;   /* the cache has not known its name, and may keep it */
    } granted;
};

/** End a call with this result. @param rep  counts only if rc is 0. */
void cli_call_end(struct cli_call *call, int rc, const union proto_rep *rep);

/** Start a call; a cache may end it at once. It stays the caller's and must not move until it is done. */
void cli_call_start(struct capstan_session *session, struct cli_call *call,
                    uint64_t deadline_ns);

/** Forget a call that may be under way. */
void cli_call_stop(struct capstan_session *session, struct cli_call *call);

/** Wait for all of n calls. @return 0, or the code of the first, by index,
 *  that failed; *failed_out (may be NULL) points at it. */
int cli_calls_wait(struct capstan_session *session, struct cli_call *calls,
                   unsigned n, uint64_t deadline_ns,
                   struct cli_call **failed_out);

/** Start one call and wait for it. @return its code. */
int cli_call(struct capstan_session *session, struct cli_call *call,
             uint64_t deadline_ns);

/** The same for a change of names. It ends early with -EHOSTUNREACH if two
 *  servers that it needs do not reach each other; as after a deadline, it may
 *  have taken effect. */
int cli_change_call(struct capstan_session *session, struct cli_call *call,
                    uint64_t deadline_ns);

/** Wait a moment for a newer map, if a server has one (check/copies.c). */
void cli_await_map(struct capstan_session *session);

/**
 * Find the active and draining slice targets that answer within two seconds.
 * @param ids_out  set on success; ascending, with a 0 behind. The caller frees it.
 * @return 0 or -ENOMEM.
 */
int cli_find_slice_targets(struct capstan_session *session, uint16_t **ids_out);

/** Keep a failed call's text: "<what>: <target>: <cause>". @return call->rc */
int cli_call_fail(struct capstan_session *session, const struct cli_call *call,
                  const char *what);

/** Make one call within the session's timeout; if it fails, keep its text as
 *  cli_call_fail() does. @return its code. */
int cli_ask(struct capstan_session *session, struct cli_call *call,
            const char *what);

/** The same at an inode's home. @return -ESTALE if the cluster has none. */
int cli_ask_home(struct capstan_session *session, uint64_t ino,
                 struct cli_call *call, const char *what);

/** The request for a directory's counts and time at one target. Both begin alike. */
static inline uint16_t cli_dir_state_opcode(uint64_t dir)
{
    return ino_is_splitting(dir) ? PROTO_OP_dir_part : PROTO_OP_dir_state;
}

/** The target that keeps an inode. */
static inline uint16_t cli_home(const struct capstan_session *session,
                                uint64_t ino)
{
    return ino_home(ino, session->cluster->target_ids);
}

/** True if that target is in the cluster; else there is no such inode. */
static inline bool cli_has_home(const struct capstan_session *session,
                                uint64_t ino)
{
    return cluster_target(session->cluster, cli_home(session, ino)) != NULL;
}

#endif
