/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The session from inside: what every file of the client shares.
 *
 * The public calls are all of one kind: check the session (cli_enter), work
 * out what to ask of whom, start calls, and turn the session (cli_turn) until
 * they have ended. Nothing moves outside cli_turn() and cli_progress().
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's one owner.
 * Failure  cli_fail() keeps the text of the last failure; codes as public.
 */
#ifndef CAPSTAN_CLIENT_CLI_H
#define CAPSTAN_CLIENT_CLI_H

/* The library is built with hidden symbols; what the installed headers declare
 * is what leaves it (together with libcapstan.map). */
#pragma GCC visibility push(default)
#include <capstan/background.h>
#include <capstan/check.h>
#include <capstan/cluster.h>
#include <capstan/ec.h>
#include <capstan/error.h>
#include <capstan/file.h>
#include <capstan/gather.h>
#include <capstan/inode.h>
#include <capstan/load.h>
#include <capstan/namespace.h>
#include <capstan/requests.h>
#include <capstan/session.h>
#include <capstan/tier.h>
#include <capstan/trash.h>
#include <capstan/unsynced.h>
#include <capstan/upkeep.h>
#pragma GCC visibility pop

#include "base/clock.h"
#include "base/err.h"
#include "client/io/crops.h"
#include "net/net.h"
#include "map/cluster.h"
#include "rpc/rpc.h"

#include <sys/types.h>

#define CLI_TIMEOUT_MS_DEFAULT 30000u
#define CLI_RECEIVES 32u   /* receive buffers posted */
#define CLI_DIRS_MAX 1024u /* directories cached */
#define CLI_DIRS_TTL_NS NS_PER_SEC
#define CLI_REQUEST_BYTES 32768u /* moving them takes as long as a small request */
#define CLI_AHEAD_MAX 8192u /* bytes of a file that can come when it is opened */
#define CLI_AWAY_NS NS_PER_SEC /* a program that is away longer computes */
#define CLI_FIRST_LEASE_MS 140u /* on an entry; renewals are longer */
#define CLI_IDLE_NS (20 * NS_PER_US) /* a turn that found nothing holds so long */
#define CLI_PAUSE_NS (2 * NS_PER_MS) /* before a frozen name is asked again */

struct cli_dirs;
struct passes;
struct transfers;

/* What a session is made of; the simulated cluster fills it by hand. */
struct cli_config {
    const struct net_driver *net_driver;
    void *fabric; /* for net_sim, else NULL */
    const struct clock *clock;
    struct cluster *cluster; /* borrowed unless owns_cluster */
    struct cli_seek *seek;   /* the map is a file's; else NULL. On success the
                                session destroys it */
    bool owns_cluster;       /* on success the session destroys it */
    uint64_t client;         /* 0: chosen at random */
    const struct auth_secret *secret; /* of the cluster; copied; NULL: unknown */
    const struct auth_driver *auth;   /* credentials; NULL: auth_munge */
    uint32_t user; /* whose they are; 0: the process's own */
    uint32_t timeout_ms;     /* 0: the default */
    bool no_sums;            /* no sums of data between us and servers */
};

/* What moves on when a session is turned: requests, locks, and so on. */
struct cli_part {
    int (*pump)(struct capstan_session *session); /* NULL ends the table */
    uint64_t (*next_timer)(const struct capstan_session *session); /* or NULL */
    /* The program was away so long; NULL: no deadlines. */
    void (*extend)(struct capstan_session *session, uint64_t ns);
};

/* The space of a file, by a hash of its stat: client/files/allocated.c. */
#define CLI_MEASURED 256
struct cli_measured {
    uint64_t key, bytes;
};

struct cli_call;

/* The leases on open files: by KEEP_OPEN, and by HOLD. */
enum cli_lease_kind { CLI_LEASE_REPORTED, CLI_LEASE_HELD, CLI_LEASE_KINDS };

struct capstan_session {
    const struct cli_part *parts;
    pid_t maker; /* the process that may use it */
    volatile uint8_t *mark; /* 0 in its children; NULL: ask who we are */
    const struct clock *clock;
    struct cluster *cluster;
    bool owns_cluster;
    struct cli_seek *seek; /* or NULL */
    struct net *net;
    char why_no_rdma[NET_WHY_MAX]; /* "": it has RDMA, or the cluster has none */
    struct rpc *rpc; /* at a fixed place: the net's receive callback reads it */
    struct auth_secret secret;
    struct passes *passes; /* NULL: servers let us act for others */
    bool no_sums;
    uint64_t timeout_ns;
    uint64_t left_ns; /* when the program was last in here; 0: never */
    struct cli_postponed {
        uint64_t from_ns, to_ns;
    } postponed;      /* the last deadline that was moved: session/call.c */
    bool is_plugged;  /* capstan_session_plug() */
    uint64_t plugs;   /* so far */
    uint64_t turns;   /* of cli_progress() */
    uint64_t idle_until_ns; /* the last turn found nothing, which holds so long */
    struct cred cred;
    bool says_checked; /* cred.is_checked, if servers believe it */
    uint8_t cred_bytes[PROTO_CRED_MAX]; /* as requests carry it */
    uint32_t cred_len;
    void (*set_groups)(void *ctx); /* NULL: cred has its groups */
    void *set_groups_ctx;
    struct capstan_caller caller; /* for whom servers count its requests */
    char prefix[PATH_LEN_MAX + 1]; /* of the root, to programs; "": none */
    size_t prefix_len;
    uint64_t directory;             /* where relative paths begin */
    char way_out[PATH_LEN_MAX + 1]; /* of the last path; "": it stayed inside */
    char link[SYMLINK_MAX + 1]; /* text of the link looked up last */
    size_t link_len;
    struct cli_dirs *dirs;
    struct routing_hints *hints, *own_hints; /* session/routing.h; or NULL */
    struct leased_files *leased; /* client/paths/leased_files.h; or NULL */
    uint64_t changes;            /* calls so far that may change a file */
    uint64_t missed_at; /* `started` when a living directory lacked a name */
    struct capstan_unsynced_names *unsynced_names; /* borrowed; or NULL */
    unsigned mount_lease_ms;    /* that lookups by a directory's number ask for */
    uint64_t mount_leased_ns;   /* the end of the last one's lease, or 0 */
    uint64_t mount_victim;      /* capstan_session_expect_victim() */
    struct capstan_grants *grants; /* borrowed unless `owns_grants`; or NULL */
    /* While grants are used: end a call from their cache, if that is possible. */
    bool (*answer)(struct capstan_session *session, struct cli_call *call);
    void (*will_ask)(void);        /* or NULL */
    bool owns_grants;              /* capstan_session_fetch_ahead() */
    bool keeps_grants;             /* it takes their recalls */
    bool has_cached_answer;        /* a call has ended since the last turn */
    struct capstan_file *files;       /* open ones */
    struct capstan_request *requests; /* under way, all files */
    struct capstan_gather *gathers;   /* until their end is handed over */
    struct transfers *transfers;      /* client/background/transfers.h; or NULL */
    struct io_bounce *bounces;        /* free ones: pack.h */
    unsigned nbounces;                /* made */
    bool pins_memory;                 /* as the net's caps say */
    struct capstan_lock *locks;       /* held or asked for */
    struct cli_keep {                 /* client/files/orphans.h */
        bool is_on;
        struct cli_round {
            uint64_t due_ns; /* when the next round is due; 0: none is */
            struct capstan_lease_call *call; /* the last round, until it ends */
        } rounds[CLI_LEASE_KINDS];
        struct capstan_lease_call *drops; /* of holds, until they end */
    } keep;
    struct capstan_fetch *fetches;    /* of a mover */
    struct cli_call *asks;            /* its FETCH_WAIT, one a target; or NULL */
    struct cli_take *takes;           /* its PIECE_TAKE, likewise */
    bool is_nowait;                   /* reads do not wait for absent files */
    bool is_resident_only;            /* the same, and they request nothing */
    bool is_writing_back;             /* in capstan_file_write_back() */
    bool syncs_first_writes;          /* client/io/first_write.h */
    struct cli_synced_write {
        const struct capstan_file *file; /* in capstan_file_write_first(); or NULL */
        uint64_t bytes;                  /* that are durable */
    } synced_write;
    bool (*is_stopped)(void);         /* ends such a wait; may be NULL */
    struct cli_journal *journal;      /* or NULL: session/journal.h */
    bool is_journal_paused;           /* capstan_journal_pause() */
    bool is_resumed;                  /* an earlier process had that journal */
    uint64_t next_lock;               /* and of claims */
    uint64_t started;                 /* calls so far */
    uint64_t bytes_read;
    uint64_t bytes_written;
    uint64_t sums_repeats; /* transfers made again, for their sums */
    uint64_t scrub_mended; /* blocks, by the last step of a scrub */
    char error[CAPSTAN_ERROR_TEXT_MAX];
    bool no_readahead;
    bool has_acls; /* a server has answered for an ACL, so all would */
    struct block_cache {   /* client/io/blocks.h */
        struct block *used, *spares;
        unsigned nused, nspares;
        unsigned nresident; /* those of nused that are BLOCK_RESIDENT */
        uint64_t unused[3]; /* bytes fetched in vain so far, by enum block_kind */
    } blocks;
    struct crops crops;
    struct node_cache *node_cache; /* client/io/local_read.h; or NULL */
    struct silent_target *silent; /* client/io/silent.h */
    size_t source_bytes;          /* client/io/coded_gather.h */
    struct cli_measured measured[CLI_MEASURED];
};

/**
 * Make a session over given parts.
 *
 * @param text  CLUSTER_TEXT_MAX bytes: set on failure.
 * @return 0, -ENOMEM, or what net_open() says.
 */
int cli_session_create(const struct cli_config *config,
                       struct capstan_session **session_out, char *text);

/** True if servers treat the session as an ordinary user's, which must show
 *  passes. They come with attributes, so such a session asks for attributes even
 *  where its identity may do all. */
bool cli_shows_passes(const struct capstan_session *session);

/** Set cred.is_checked: an ordinary user's word counts for nothing, and whether
 *  we are one is known with the first answer. */
void cli_weigh_cred(struct capstan_session *session);

/** Go on with another map of the cluster, which is the session's from now on.
 */
void cli_follow(void *session, struct cluster *next);

/** May this process use the session? @return 0 or -EPERM (made before a
 *  fork); the text is set. */
int cli_enter(struct capstan_session *session);

/** Is this the process that made it, not a child? Costs no system call. A child
 *  that shares our memory (vfork) passes for us. */
bool cli_is_ours(const struct capstan_session *session);

/** Keep the text of a failure: "<what>: <cause of rc>". @return rc. */
[[gnu::format(printf, 3, 4)]] int cli_fail(struct capstan_session *session,
                                           int rc, const char *what, ...);

/** As cli_fail(), with the words a server added; "" if it added none. */
[[gnu::format(printf, 4, 5)]] int cli_fail_said(struct capstan_session *session,
                                                int rc, const char *said,
                                                const char *what, ...);

/** rpc_call_start(), and see to it that nobody sleeps before it is on its way:
 *  calls start between rpc_poll() and net_wait(). */
void cli_rpc_start(struct capstan_session *session, struct rpc_call *call);
void cli_rpc_start_for(struct capstan_session *session, struct rpc_call *call,
                       const struct capstan_caller *caller);

/** When something started now must have ended. */
uint64_t cli_deadline(const struct capstan_session *session);

/** Move calls and requests on without blocking. @return things done. */
int cli_progress(struct capstan_session *session);

/** The same, but requests that wait in the plug go on waiting. */
int cli_progress_plugged(struct capstan_session *session);

/**
 * Prepare a sleep outside the session, after a turn that moved nothing.
 * @param fd_out  becomes readable when there is work; -1: nothing will tell.
 * @return the longest sleep in microseconds; 0: turn the session again.
 */
unsigned cli_arm(struct capstan_session *session, int *fd_out);

/** Move on; if there was nothing to do, wait for something until until_ns. */
void cli_turn(struct capstan_session *session, uint64_t until_ns);

/** "target 3 (server s1)": for texts; static to the buffer given. */
#define CLI_TARGET_TEXT_MAX 96
const char *cli_target_text(const struct capstan_session *session, uint16_t id,
                            char text[CLI_TARGET_TEXT_MAX]);

#endif
