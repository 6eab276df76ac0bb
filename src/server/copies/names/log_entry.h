/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The interface between the two sides of a names log: the store that the
 * executor commits to (log_kv.c, on the names thread or the reactor), and the
 * copies (log.c, on the reactor).
 *
 * The lock: `mutex` guards `fresh`, held for a few pointer moves.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_LOG_ENTRY_H
#define CAPSTAN_SERVER_COPIES_NAMES_LOG_ENTRY_H

#include "server/copies/names/log.h"
#include "server/copies/names/part.h"

#include <pthread.h>
#include <stdatomic.h>

/* A committed batch. */
struct names_entry {
    struct names_entry *next;
    uint64_t number;
    bool is_synced;  /* it is to be durable, here and at the copies */
    unsigned nusers; /* copies that have yet to get it */
    struct part_bytes records;

    /* A step of a fill: for one copy, which gets it before the records. It saw
     * some of them, and they may take effect once more. */
    struct part_bytes fill;
    uint64_t fill_join; /* its names_copy.join */
    bool ends_fill;
};

struct names_entries {
    struct names_entry *head;
    struct names_entry **end;
};

/* The queue of committed batches, from the executor's store to the reactor. */
struct names_feed {
    uint64_t run;
    pthread_mutex_t mutex;
    atomic_bool has_fresh;  /* a hint, so that an idle turn takes no lock */
    atomic_bool has_failed; /* the device of the store */
    struct names_entries fresh;
    int wake_fd; /* an eventfd that tells of those to be made durable, or -1 */
    struct kv *kv;               /* NULL: not opened yet */
    struct names_position start; /* where the store was then */
};

static inline void names_entries_init(struct names_entries *entries)
{
    entries->head = NULL;
    entries->end = &entries->head;
}

static inline void names_entries_push(struct names_entries *entries,
                                      struct names_entry *entry)
{
    entry->next = NULL;
    *entries->end = entry;
    entries->end = &entry->next;
}

void names_entry_destroy(struct names_entry *entry);

/**
 * Open a store whose committed batches go to a feed.
 *
 * @return as kv_open().
 */
int names_kv_open(struct names_feed *feed, const struct kv_driver *driver,
                  const struct kv_config *config, struct kv **kv_out);

/** The number of the last committed batch; 0: none in this run. */
uint64_t names_kv_number(struct kv *kv);

/**
 * Request that the open transaction become durable at the copies. They sync
 * while the store below does.
 */
void names_kv_want_sync(struct kv *kv);

/** Return the open transaction's entry, for a fill; NULL without memory. */
struct names_entry *names_kv_entry(struct kv *kv);

#endif
