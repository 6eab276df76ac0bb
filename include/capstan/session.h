/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A session: one client's connection to a cluster. Everything starts here.
 *
 *     struct capstan_options options = CAPSTAN_OPTIONS_INIT;
 *     struct capstan_session *session;
 *     struct capstan_file *file;
 *     size_t done;
 *
 *     if (capstan_session_open(&options, &session) != 0)
 *         ...
 *     if (capstan_file_open(session, "/dataset/shard-0007",
 *                           CAPSTAN_OPEN_READ, NULL, &file) != 0)
 *         puts(capstan_session_error(session));
 *     capstan_file_read(file, 0, buffer, sizeof(buffer), &done);
 *     capstan_file_close(&file);
 *     capstan_session_close(&session);
 *
 * Units    bytes, milliseconds.
 * Threads  a session and all that came from it belong to one thread at a time;
 *          the caller serialises. No thread is started: requests move on inside
 *          calls that wait and inside capstan_session_progress(). For a thread
 *          that moves them on, see capstan/background.h.
 * Failure  calls return 0 or a negative code (capstan/error.h) and leave
 *          outputs unmodified; capstan_session_error() says more. No call waits
 *          longer than the session's timeout for any one answer; a transfer of
 *          any size goes on as long as answers come.
 *
 * Each call borrows the open handle that it acts on. Outputs must not be NULL,
 * unless a call allows it. Any call that needs a server can also return these
 * errors of the session:
 *
 * - -ETIMEDOUT: a server is silent or unreachable. A change may have taken effect, but none does later.
 * - -EHOSTUNREACH: a change of names needs two servers that have no link.
 * - -EACCES: the servers refuse this user.
 * - -EUSERS: a target has no room for another session.
 * - -ESTALE: the cluster was restored since the program started.
 * - -EPERM: a child of fork(2) uses its parent's session.
 * - -ENOMEM, or a code of the library's own, which capstan_errno() converts.
 */
#ifndef CAPSTAN_SESSION_H
#define CAPSTAN_SESSION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/error.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_session;

struct capstan_options {
    /* Cluster file; NULL: CAPSTAN_CLUSTER, else ~/.capstan/cluster.yaml,
     * else /etc/capstan/cluster.yaml. */
    const char *cluster_file;
    /* Longest time for one request, retries included; 0: CAPSTAN_TIMEOUT_MS,
     * else 30000. */
    uint32_t timeout_ms;
};

#define CAPSTAN_OPTIONS_INIT {NULL, 0}

/**
 * Open a session. Reads the cluster file and opens a fabric endpoint; servers
 * are connected when first used.
 *
 * @param options      NULL: all defaults.
 * @param session_out  set on success only; ended with capstan_session_close().
 * @return 0, -ENOENT (no cluster file, or no secret), -EACCES (one of them may
 *         not be read), -EINVAL (it is malformed), -ENODATA (this host lacks
 *         the provider), -ENOMEM, or another error of opening the network.
 *         capstan_open_error() has the text.
 */
int capstan_session_open(const struct capstan_options *options,
                         struct capstan_session **session_out);

/** Why the last capstan_session_open() of this thread failed: file, line, cause.
 *  Static storage of the thread. */
const char *capstan_open_error(void);

/**
 * Close a session, and free its files, requests and locks. It syncs nothing, so
 * close written files first.
 *
 * @param session_p  becomes NULL, and may be so.
 */
void capstan_session_close(struct capstan_session **session_p);

/** The text of the last call that failed: object and cause. Never NULL. */
const char *capstan_session_error(const struct capstan_session *session);

/** Move requests on without blocking. @return events handled, 0 if idle. */
int capstan_session_progress(struct capstan_session *session);

/**
 * Move requests on; if there was nothing to do, wait for something, at most
 * timeout_us. Spins a little, then sleeps: for loops that test requests.
 *
 * @param timeout_us  the longest wait.
 * @return events handled, 0 if the time came first.
 */
int capstan_session_wait(struct capstan_session *session, uint32_t timeout_us);

/**
 * Announce several reads or writes. Those that are started from now on wait, and
 * then reach each server as one message, which costs a fraction of one each.
 *
 * The plug ends, and they leave, at capstan_session_unplug(), at
 * capstan_session_progress(), at any call that waits for a server, and when one of
 * them is tested. Call one of these before you compute.
 */
void capstan_session_plug(struct capstan_session *session);

/** Send what has waited since capstan_session_plug(), without blocking. */
void capstan_session_unplug(struct capstan_session *session);

/**
 * Change the longest time for requests started from now on.
 *
 * @param timeout_ms  0: CAPSTAN_TIMEOUT_MS, else 30000.
 */
void capstan_session_set_timeout(struct capstan_session *session,
                                 uint32_t timeout_ms);

/*
 * Whose rights the calls that follow are judged by, and who owns what they
 * make. A session begins with the process's effective user and groups. Cheap:
 * a mount sets it before each call.
 */
struct capstan_cred {
    uint32_t uid;
    uint32_t gid;
    const uint32_t *groups; /* supplementary; copied */
    size_t ngroups;         /* more than CAPSTAN_GROUPS_MAX: the first ones,
                               with a warning in the log */
    bool is_checked; /* the caller (a kernel) has checked the rights: identity
                        only says who will own new files */
};
#define CAPSTAN_GROUPS_MAX 1024

/**
 * Set the identity for the calls that follow.
 *
 * @param cred  copied; NULL: the process's own again.
 */
void capstan_session_set_cred(struct capstan_session *session,
                              const struct capstan_cred *cred);

/*
 * Modes of what is made. As open(2) and mkdir(2) do, calls that make a file,
 * directory or FIFO clear the bits of the calling thread's umask in the mode
 * that they are given, or in the default. A caller that got its mode from a
 * kernel, which has done so, or copies a mode, adds CAPSTAN_MODE_EXACT: the
 * bits are taken as they are then, also if there are none. That also saves
 * reading the umask (a file in /proc, some 10 us).
 *
 * In a directory with a default ACL no umask counts, and that ACL limits the
 * bits instead, also exact ones. So a caller that knows a umask does not apply
 * it, but adds CAPSTAN_MODE_UMASK(mask).
 */
#define CAPSTAN_MODE_EXACT 0x80000000u
#define CAPSTAN_MODE_UMASK_SHIFT 20
#define CAPSTAN_MODE_UMASK(mask)                                               \
    (CAPSTAN_MODE_EXACT | (0777u & (mask)) << CAPSTAN_MODE_UMASK_SHIFT)

/**
 * Where the cluster's root seems to be to programs, such as "/capstan": a
 * symbolic link that begins with it goes on below the root. One that is
 * absolute otherwise leads out of the cluster, as does ".." in the root:
 * -EXDEV. Without a prefix all absolute links begin at the root, whose parent
 * is itself.
 *
 * @param prefix  copied; NULL: none. @return 0, -ENAMETOOLONG.
 */
int capstan_session_set_prefix(struct capstan_session *session,
                               const char *prefix);

/**
 * Where the last path that was walked goes on outside the cluster: the absolute
 * path to use instead, after -EXDEV; "" if it did not leave. Valid until the
 * next call.
 */
const char *capstan_session_way_out(const struct capstan_session *session);

/**
 * Set the directory at which relative paths begin, as for a working directory
 * or openat(2). At first it is the root. Asks no server.
 *
 * @param ino  its number, as from capstan_resolve().
 */
void capstan_session_set_directory(struct capstan_session *session,
                                   uint64_t ino);

/**
 * Forget what was looked up. A session remembers who may search a directory for
 * a second; a program with several sessions can so make a change of rights that
 * it made through one of them count for the others at once.
 */
void capstan_session_forget(struct capstan_session *session);

/* What this session has done so far, for reports. */
struct capstan_session_stats {
    uint64_t requests;       /* calls sent to servers, retries not counted */
    uint64_t retries;        /* requests sent again */
    uint64_t bytes_read;     /* payload that came from servers */
    uint64_t bytes_written;  /* payload that went to servers */
};

/**
 * Report what the session has done so far.
 *
 * @param stats_out  gets the counts since its open.
 */
void capstan_session_stats(const struct capstan_session *session,
                           struct capstan_session_stats *stats_out);

#ifdef __cplusplus
}
#endif

#endif
