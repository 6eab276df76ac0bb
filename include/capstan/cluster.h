/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster as operators see it: targets, whether they answer, counters.
 *
 * Units    bytes, nanoseconds unless a counter's unit says otherwise.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_CLUSTER_H
#define CAPSTAN_CLUSTER_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/error.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_target {
    uint16_t id;
    const char *server; /* name, node, ...: valid as long as the session */
    const char *node;
    const char *service;
    const char *directory;
};

/** How many targets the cluster has. */
size_t capstan_target_count(const struct capstan_session *session);

/** Target number `index` (0 .. count - 1), ascending by id. */
void capstan_target_info(const struct capstan_session *session, size_t index,
                         struct capstan_target *target_out);

/** The same for the copy that serves the target, as of the session's last answer
 *  from it. Without one it is the target's own entry, as above. */
void capstan_target_primary(const struct capstan_session *session, size_t index,
                            struct capstan_target *target_out);

/* Which cluster a session belongs to: for processes that must use the same one. */
struct capstan_cluster {
    uint64_t digest; /* of its id and list of targets */
    char text[96];   /* "cluster 7d3c1a55 with targets 1-4"; long lists are cut */
};
void capstan_session_cluster(const struct capstan_session *session,
                             struct capstan_cluster *cluster_out);

/** The same from a cluster file (NULL: the default one), without a network.
 *  @param file_out  that file's absolute path, for a later session; free() it.
 *  @return 0, or the code with which capstan_session_open() would refuse it. */
int capstan_cluster_identify(const char *cluster_file,
                             struct capstan_cluster *cluster_out,
                             char **file_out);

/** How callers prove who they are, as the cluster file says: "none", "secret" or
 *  "munge". */
const char *capstan_session_auth(const struct capstan_session *session);

/** The fabric's provider, as in the cluster file. */
const char *capstan_session_provider(const struct capstan_session *session);

/** The provider of the servers' RDMA addresses; NULL: they have none. */
const char *capstan_session_rdma_provider(const struct capstan_session *session);

/**
 * Does this session reach the servers over RDMA?
 *
 * @param why_out  why not, though the cluster offers it; else "". Lives as long
 *                 as the session.
 */
bool capstan_session_uses_rdma(const struct capstan_session *session,
                               const char **why_out);

/** The RDMA address of the server of target number `index`, or NULL. */
const char *capstan_target_rdma(const struct capstan_session *session,
                                size_t index);

/** Member number `index` (from 0) of the etcd with which servers agree on copies,
 *  HOST:PORT, or NULL: there are no more. */
const char *capstan_session_etcd(const struct capstan_session *session,
                                 size_t index);

/** The device that the server mounts for target number `index`, or NULL. */
const char *capstan_target_device(const struct capstan_session *session,
                                  size_t index);

/* A named counter of a target. Names, units and prose live in one table. */
struct capstan_counter {
    const char *name; /* e.g. "bytes_sent" */
    const char *unit; /* e.g. "bytes" */
    const char *help; /* a sentence */
    uint64_t value;
};

/**
 * Ask a target for its counters. Total and free space are among them.
 *
 * @param counters  room for `room` of them; CAPSTAN_COUNTERS_MAX suffices.
 * @param count_out how many were set.
 * @return 0, -ETIMEDOUT (does not answer), -EINVAL (no such target).
 */
#define CAPSTAN_COUNTERS_MAX 128
int capstan_target_counters(struct capstan_session *session, uint16_t id,
                            struct capstan_counter *counters, size_t room,
                            size_t *count_out);

/* What one of several targets has answered. */
struct capstan_answer {
    uint16_t target; /* set by the caller: its id */
    int rc;          /* 0, or as capstan_target_counters() */
    char error[CAPSTAN_ERROR_TEXT_MAX]; /* why not, or "" */
    size_t count;    /* of counters */
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
};

/**
 * Ask several targets at once: the silent ones together take one timeout.
 *
 * @return 0 (see each answer), -EINVAL (no such target) or -ENOMEM.
 */
int capstan_cluster_counters(struct capstan_session *session,
                             struct capstan_answer *answers, size_t count);

/* Where a scrub of a target has come to, and what it has seen so far. Zero it to
 * start at the beginning. */
struct capstan_scrub {
    int is_done;
    uint32_t shard; /* the place: the library's */
    uint64_t ino;
    uint64_t offset;
    uint64_t objects; /* read to their end */
    uint64_t bytes;
    uint64_t bad; /* blocks of 4 KiB */
};

/* A block that does not fit its checksum, or that cannot be read, and that no
 * copy of the target could mend. */
struct capstan_scrub_bad {
    uint64_t ino;
    uint64_t offset; /* in the object that the target has of the file */
};

/**
 * Scrub a target for a while: its server reads on from *scrub and compares
 * every block with its checksum, and with the target's other copies, if it has
 * any: what is damaged in one is mended from another. Repeat until is_done.
 *
 * @param budget    bytes to read, about; at most 64 MiB.
 * @param bad       room for `room` blocks; 256 suffice.
 * @param nbad_out  how many were set.
 * @return 0, -ETIMEDOUT (does not answer, or another scrub is at it), -EINVAL
 *         (no such target); *scrub is unchanged then.
 */
int capstan_target_scrub(struct capstan_session *session, uint16_t id,
                         uint64_t budget, struct capstan_scrub *scrub,
                         struct capstan_scrub_bad *bad, size_t room,
                         size_t *nbad_out);

/* How far the check of a target's copies is. */
struct capstan_verify {
    int is_done;
    unsigned copies;   /* in sync throughout: a bit for each number */
    unsigned permille; /* of the work */
    uint64_t steps;    /* changes while the check gets on */
    uint64_t damaged;  /* when it is done: files that no copy could mend */
    uint64_t ino;      /* one of them, or 0 */
};

/**
 * Have a target scrubbed in the background before one of its copies is given
 * up, so that the others get all that only this one has whole. Repeat until
 * is_done.
 *
 * @param leaves  the number of that copy.
 * @param age_ns  a check that has ended at most so long ago will do.
 * @return 0, -ETIMEDOUT or -EINVAL (no such target, or it has one copy).
 */
int capstan_target_verify(struct capstan_session *session, uint16_t id,
                          unsigned leaves, uint64_t age_ns,
                          struct capstan_verify *verify_out);

/** How many blocks the session's last capstan_target_scrub() has mended. */
uint64_t capstan_scrub_mended(const struct capstan_session *session);

#ifdef __cplusplus
}
#endif

#endif
