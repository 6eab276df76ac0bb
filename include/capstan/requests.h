/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What servers and mounts are doing: requests that are under way or have been slow,
 * and locks that are held. Also the level of the servers' logs.
 *
 * Units    bytes, nanoseconds.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_REQUESTS_H
#define CAPSTAN_REQUESTS_H

#include <capstan/load.h>

#ifdef __cplusplus
extern "C" {
#endif

/* X(NAME, name, what a request waits for). These numbers travel. */
#define CAPSTAN_STAGES(X)                                                      \
    X(QUEUE, "queue", "its turn, or a buffer")                                 \
    X(LEASE, "lease", "another client's lease")                                \
    X(LOCK, "lock", "a lock")                                                  \
    X(BUSY, "busy", "its own repetition, after the answer \"busy\"")           \
    X(NAMES, "names", "the store of names")                                    \
    X(DISK, "disk", "the disk")                                                \
    X(COPIES, "copies", "another copy of the target")                          \
    X(NETWORK, "network", "the link to the client")                            \
    X(SERVERS, "servers", "the servers; only on a mount")

enum capstan_stage {
#define CAPSTAN_STAGE_ENUMERATOR(NAME, name, prose) CAPSTAN_STAGE_##NAME,
    CAPSTAN_STAGES(CAPSTAN_STAGE_ENUMERATOR)
#undef CAPSTAN_STAGE_ENUMERATOR
        CAPSTAN_STAGE_COUNT
};

enum capstan_request_state {
    CAPSTAN_REQUEST_ACTIVE,
    CAPSTAN_REQUEST_SLOW, /* it has ended */
    CAPSTAN_REQUEST_HELD, /* a lock; took_ns is its age */
    CAPSTAN_REQUEST_STATES
};

#define CAPSTAN_SLOW_NS 100000000u
#define CAPSTAN_REQUESTS_MAX 128 /* of each state, from one target */

struct capstan_activity {
    uint64_t ino; /* the file, or the directory of `name`; 0: none */
    uint64_t
        bytes; /* moved so far; of a lock, its length or 0 for the whole file */
    uint64_t took_ns;
    uint64_t ended_ns;     /* so long ago */
    uint64_t stage_ns[12]; /* by enum capstan_stage */
    struct capstan_caller caller;
    uint32_t pid;    /* only on a mount */
    uint16_t target; /* 0 on a mount */
    uint8_t state;   /* enum capstan_request_state */
    uint8_t stage;   /* the present or last one */
    char operation[24];
    char name[64]; /* its start; or "" */
    char host[CAPSTAN_HOST_MAX];
    char blocker
        [CAPSTAN_HOST_MAX]; /* the host, server or process waited for; or "" */
};

/** @param request  borrowed for the call. */
typedef void capstan_activity_fn(void *ctx,
                                 const struct capstan_activity *request);

/**
 * Visit the requests and locks of all targets: the oldest active ones, the latest
 * slow ones, and some of the locks. An ordinary user gets only that user's own.
 *
 * @return 0, or why a target is left out: -ETIMEDOUT, -ENOMEM.
 */
int capstan_requests_list(struct capstan_session *session,
                          capstan_activity_fn *each, void *ctx);

/**
 * Set the level of all servers' logs, until their next start.
 *
 * @param session  NULL: set the level of this library's own log instead.
 * @param level    "error", "warn", "info" or "debug".
 * @return 0, -EINVAL (level), -EPERM (an ordinary user), or why a server is left
 *         out: -ETIMEDOUT, -ENOMEM.
 */
int capstan_log_level_set(struct capstan_session *session, const char *level);

#ifdef __cplusplus
}
#endif

#endif
