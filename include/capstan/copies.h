/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists the copies of a target with their states, and changes which one serves.
 *
 * Only users that may act for others (root, the servers' user, admins in the
 * cluster file) may ask.
 *
 * Units    nanoseconds, bytes.
 * Threads  as the session.
 * Failure  as the session.
 */
#ifndef CAPSTAN_COPIES_H
#define CAPSTAN_COPIES_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/error.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_COPIES_MAX 4

/* The `error` of a copy that answers, but has no space for its missing data. */
#define CAPSTAN_COPY_FULL "its device is full"

enum capstan_copy_state {
    CAPSTAN_COPY_AWAY,   /* it does not answer */
    CAPSTAN_COPY_SERVES, /* it is the primary */
    CAPSTAN_COPY_SYNCED, /* it is in sync */
    CAPSTAN_COPY_FILLED, /* it is being filled with what it lacks */
    CAPSTAN_COPY_BEHIND, /* it may lack something, and is not yet filled */
    CAPSTAN_COPY_EMPTY,  /* the same; it never held anything */
    /* No copy serves the target, and this one cannot: */
    CAPSTAN_COPY_WAITS_ETCD,   /* etcd does not answer. Or it serves, but may
                                  answer nobody for that reason */
    CAPSTAN_COPY_WAITS_NEWER,  /* the copy `awaited` has newer data */
    CAPSTAN_COPY_WAITS_SILENT, /* it may have, and does not answer */
    CAPSTAN_COPY_WAITS_STALE,  /* it lacks data that it had, as after a restore
                                  from a backup, and no other one is in sync */
};

struct capstan_copy {
    unsigned copy;      /* its number; 0: the target's own entry */
    const char *server; /* these three are valid as long as the session */
    const char *node;
    const char *directory;
    enum capstan_copy_state state;
    unsigned awaited; /* the number of another copy: see the states */
    int rc; /* 0, or why it did not answer; then nothing below is known */
    char error[CAPSTAN_ERROR_TEXT_MAX]; /* the same in words, or what is wrong
                                           with etcd, or "" */
    int leads;                          /* it serves the target */
    int is_synced; /* it has everything: by the word of the copy that serves,
                      or, if none does, by its own */
    int is_empty;  /* it never held anything */
    uint64_t id;   /* of what it holds */
    uint64_t term; /* the latest that it knows; the higher one is newer */
    uint64_t heard_ns; /* how long ago it last heard a copy that served, or, as
                          that one, another copy; 0: not known */
    uint64_t space_free;
};

/** Count a target's copies, its own entry included; 0: no such target. */
size_t capstan_copy_count(const struct capstan_session *session,
                          uint16_t target);

/* The copies of a target. */
struct capstan_copies {
    uint16_t target;
    size_t count; /* 1: it has no other; that one is not asked, and only where
                     it is is set */
    struct capstan_copy copies[CAPSTAN_COPIES_MAX];
};

/**
 * Query all copies of several targets at once. If a copy serves the target,
 * silent copies are waited for no longer than half a second.
 *
 * @param list  `target` of each is set.
 * @return 0 (see each copy's rc), -EINVAL (no such target), -ENOMEM.
 */
int capstan_cluster_copies(struct capstan_session *session,
                           struct capstan_copies *list, size_t n);

/**
 * As capstan_cluster_copies(), for one target.
 *
 * @param copies     room for CAPSTAN_COPIES_MAX.
 * @param count_out  how many were set.
 * @return 0 (see each copy's rc), -EINVAL (no such target, or it has one copy).
 */
int capstan_target_copies(struct capstan_session *session, uint16_t target,
                          struct capstan_copy *copies, size_t *count_out);

/**
 * Find the best copy to promote. Among the copies that answer and do not serve,
 * it prefers one that etcd lists as in sync, and else the one that is complete
 * up to the latest change.
 *
 * @param why  set with 0: the reason in words, and which copies were silent.
 * @return 0, -ENOENT (none answers and holds anything), or as
 *         capstan_target_copies().
 */
int capstan_copy_furthest(struct capstan_session *session, uint16_t target,
                          struct capstan_copy *copy_out,
                          char why[CAPSTAN_ERROR_TEXT_MAX]);

/**
 * Make a copy the target's primary. If another copy serves the target, that one
 * hands over, and nothing is lost. Otherwise the copy is promoted.
 *
 * @param is_forced  promote it though it may lack what the lost copy had. The
 *                   only copy of a target can be forced too, even an empty one.
 * @return 0, -EINVAL (no such copy; it is not in sync; it was never filled),
 *         -ETIMEDOUT.
 */
int capstan_copy_lead(struct capstan_session *session, uint16_t target,
                      unsigned copy, int is_forced);

#ifdef __cplusplus
}
#endif

#endif
