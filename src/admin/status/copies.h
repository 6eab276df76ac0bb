/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Describes copies for status output: the state of each, why a target has no
 * primary, and a cluster's redundancy in one line.
 *
 * Units    bytes, seconds.
 * Threads  one.
 * Failure  said at each call; texts that are too long are cut.
 */
#ifndef CAPSTAN_ADMIN_STATUS_COPIES_H
#define CAPSTAN_ADMIN_STATUS_COPIES_H

#include <stddef.h>
#include <stdint.h>

#include <capstan/cluster.h>
#include <capstan/copies.h>

#define COPIES_TEXT_MAX 512
#define COPIES_ETCD_FULL                                                       \
    "etcd is full: no copy can take over, and no move begin"
#define COPIES_ETCD_ROOM                                                       \
    "etcdctl compact REVISION, etcdctl defrag --cluster, etcdctl alarm "       \
    "disarm: "                                                                 \
    "see \"A full etcd\" in doc/operations.md"
#define COPIES_MISPLACED " has a wrong disk: "
#define COPIES_PUT_BACK                                                        \
    "stop the servers whose disks are swapped, put each disk back, and start " \
    "them; delete nothing"

/** True if misplaced_find() has found a wrong disk at this copy's directory. */
bool copies_is_misplaced(const struct capstan_copy *copy);

/** True if the copy runs, but tells only administrators how it is. */
bool copies_is_denied(const struct capstan_copy *copy);

/** The first misplaced copy of a target, or NULL. Allows NULL. */
const struct capstan_copy *copies_misplaced(const struct capstan_copies *all);

/** True if the answer is a refusal by the target's witnesses: its directory is
 *  a wrong or outdated one. */
bool copies_is_refused(const struct capstan_answer *answer);

/** True if the witnesses refuse a target as restored from an earlier time. */
bool copies_is_earlier(const struct capstan_answer *answer);

/** Describe a copy's state: "in sync", "waits for the copy on server s2". */
void copies_say(const struct capstan_copy *copies, size_t count, size_t index,
                char text[COPIES_TEXT_MAX]);

/** Explain why a target has no primary.
 *  @param root  of a cluster that `capstan up` made, or NULL.
 *  @param remedy  what to do about it.
 *  @return false: it has one, or will in a moment, or the cause is unknown. */
bool copies_say_lost(const struct capstan_copies *all, const char *root,
                     char text[COPIES_TEXT_MAX], char remedy[COPIES_TEXT_MAX]);

/** If the target's primary cannot reach etcd, explain that no copy can take
 *  over, with the remedy.
 *  @return false: it can. */
bool copies_say_unguarded(const struct capstan_copies *all, const char *root,
                          char text[COPIES_TEXT_MAX],
                          char remedy[COPIES_TEXT_MAX]);

/**
 * Ask all targets for their counters. A target without a primary is not waited
 * for: its answer gives the reason. If the servers have another map, they are
 * asked again with that one.
 *
 * @param answers   `target` of each is set.
 * @param list_out  their copies, in the same order; the caller frees it. Set to
 *                  NULL on failure.
 * @return 0, or as capstan_cluster_counters().
 */
int copies_ask(struct capstan_session *session, struct capstan_answer *answers,
               size_t count, struct capstan_copies **list_out);

/* The progress of the copies that are being filled. */
struct copies_fill {
    bool is_there; /* false: no copy is being filled */
    unsigned percent;
    uint64_t seconds; /* left; 0: not known */
};

/** Sum up the progress of fills from the targets' answers. */
void copies_fill_sum(const struct capstan_answer *answers, size_t count,
                     struct copies_fill *out);

/** Format the progress: "43 % copied, 3 min left", or "". */
void copies_fill_say(const struct copies_fill *fill,
                     char text[COPIES_TEXT_MAX]);

enum redundancy_state {
    REDUNDANCY_NONE, /* no target has copies */
    REDUNDANCY_FULL,
    REDUNDANCY_DEGRADED, /* a target has fewer copies in sync than it should, or
                            lacks etcd */
    REDUNDANCY_LOST,     /* a target has no primary */
};

struct redundancy {
    enum redundancy_state state;
    size_t targets; /* that are degraded, or lost */
    struct copies_fill fill;
    char text[2 * COPIES_TEXT_MAX]; /* "full", "degraded: 2 targets, 43 %
                                       copied, 3 min left", "lost: ..." */
};

void redundancy_assess(const struct capstan_answer *answers,
                       const struct capstan_copies *list, size_t count,
                       const char *root, struct redundancy *out);

/** The name of a state: "full", "degraded", "lost" or "none". */
const char *redundancy_word(enum redundancy_state state);

#endif
