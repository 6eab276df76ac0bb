/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Describes a cluster's faults and warnings, each with its remedy.
 *
 * Each kind of trouble is reported once, with the targets that have it. Silent
 * targets are reported by server, since each may have a cause of its own. Every
 * target that may need `promote` is reported by itself.
 *
 * Threads  one.
 * Failure  said at each call; what is too long is cut.
 */
#ifndef CAPSTAN_ADMIN_STATUS_HEALTH_H
#define CAPSTAN_ADMIN_STATUS_HEALTH_H

#include <stddef.h>

#include <capstan/cluster.h>
#include <capstan/copies.h>

#define HEALTH_TEXT_MAX 1024

/* The worst first: a target's state is the first that fits. */
enum health {
    HEALTH_DOWN,
    HEALTH_REFUSED, /* it answers, but refuses this user */
    HEALTH_DISK,    /* a probe of it has failed */
    HEALTH_FULL,
    HEALTH_LOST,    /* objects are gone, or shorter than they were */
    HEALTH_DAMAGED, /* blocks do not fit their checksums */
    HEALTH_SUMS,    /* checksums themselves were damaged */
    HEALTH_COPIES,  /* not all copies are in sync */
    HEALTH_MENDED,  /* blocks were mended from another copy */
    HEALTH_NETWORK, /* data came damaged, and were sent again */
    HEALTH_SLOW,
    HEALTH_NEARLY_FULL,
    HEALTH_FILE, /* the cluster file of its server is ignored */
    HEALTH_UP,
};

struct trouble {
    bool is_fault; /* else a warning: all works */
    char text[HEALTH_TEXT_MAX];
    char remedy[HEALTH_TEXT_MAX];
};

struct troubles {
    struct trouble *list; /* free() it */
    size_t room;
    size_t count;
    size_t faults;
};

/* A target, where it is, and what it has answered. */
struct health_target {
    struct capstan_target where;
    const struct capstan_answer *answer;
    const struct capstan_copies *copies; /* or NULL */
    const char *lost_path; /* of its counter lost_inode; or NULL */
};

/** Allocate an empty list for so many targets. @return 0 or -ENOMEM. */
int troubles_init(struct troubles *troubles, size_t ntargets);

/** Append a trouble, whose texts the caller writes. */
struct trouble *troubles_add(struct troubles *troubles, bool is_fault);

/** Append a trouble with this remedy and a formatted text. */
[[gnu::format(printf, 4, 5)]] void troubles_report(struct troubles *troubles,
                                                   bool is_fault,
                                                   const char *remedy,
                                                   const char *format, ...);

enum health health_of(const struct capstan_answer *answer);

/** The name of a state: "up", "down", "nearly full", ... */
const char *health_word(enum health health);

/** List the troubles that the targets' answers show.
 *  @param root  of a cluster that `capstan up` made, or NULL. */
void health_check(const struct health_target *targets, size_t count,
                  const char *root, struct troubles *troubles_out);

/** Warn if the move to copy `number` is stalled, or copied but not finished. */
void health_check_move(const struct capstan_copies *all, unsigned number,
                       struct troubles *troubles);

/** Add a warning if copies lie on several hosts, but the loss of one host can
 *  end etcd. @param first  HOST:PORT of a member, of which there are `members`. */
void health_check_etcd(const struct health_target *targets, size_t count,
                       const char *first, size_t members,
                       struct troubles *troubles);

#endif
