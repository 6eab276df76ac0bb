/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A snapshot of the states of a target's copies, also if it has only one.
 *
 * Threads  one.
 * Failure  a copy that does not answer is no error; its state shows it.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_COPY_STATUS_H
#define CAPSTAN_ADMIN_PLACEMENT_COPY_STATUS_H

#include <capstan/copies.h>
#include <capstan/map.h>

struct copy_status {
    uint16_t target;
    size_t count;
    struct capstan_copy copies[CAPSTAN_COPIES_MAX];
    struct capstan_copy_place places[CAPSTAN_COPIES_MAX]; /* of the same */
    const struct capstan_copy *leader; /* NULL: there is no primary */
    unsigned nsynced;
    unsigned lacking; /* thousandths that the worst copy lacks */
};

/** Ask a target's copies for their states.
 *  @return 0, or -1 (printed): there is no such target. */
int copy_status_ask(struct capstan_session *session, uint16_t target,
                    struct copy_status *status_out);

/* The copies of a target that a scrub or a check has skipped. */
struct skipped_copies {
    uint16_t target;
    const char *servers[CAPSTAN_COPIES_MAX]; /* by number; NULL: not skipped */
};

#define SKIPPED_COPY_TEXT                                                      \
    "the copy on server %s was not checked, since it is away or not in sync: " \
    "repeat this when `capstan status` shows it in sync"

/** Add the copies that are not in sync now. Those that answer get some seconds
 *  to catch up. @return as capstan_cluster_copies(). */
int copy_status_add_skipped(struct capstan_session *session,
                            struct skipped_copies *list, size_t n);

/** The copy with this number, or on this server; NULL: there is none. */
const struct capstan_copy *copy_status_find(const struct copy_status *status,
                                            unsigned copy);
const struct capstan_copy *copy_status_on(const struct copy_status *status,
                                          const char *server);

/** The copy that is to replace this one, or NULL. */
const struct capstan_copy *
copy_status_replacement(const struct copy_status *status, unsigned copy);

/** True if the copy is the primary, or the primary reports it as in sync. It
 *  need not be reachable from here. */
static inline bool copy_is_synced(const struct capstan_copy *copy)
{
    return copy->leads || copy->state == CAPSTAN_COPY_SYNCED;
}

#endif
