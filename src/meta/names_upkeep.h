/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stores a target's state for quotas and upkeep: the list of users over quota,
 * and numbered records. The store does not interpret either.
 *
 * Units, threads and failure as names.h.
 */
#ifndef CAPSTAN_META_NAMES_UPKEEP_H
#define CAPSTAN_META_NAMES_UPKEEP_H

#include "base/clock.h"
#include "meta/names.h"

#define NAMES_SEED_SIZE 64

/* A record that a target loads at its start; all zeros if it is missing. */
struct names_wanted {
    uint64_t number;
    uint64_t values[NAMES_SEED_SIZE / 8];
};

struct names_upkeep {
    void *users; /* over quota */
    size_t room;
    size_t len;
    bool has_begun;  /* record 0 is there */
    bool has_leases; /* mounts may hold some, which the last server gave them */
    bool is_ungranted; /* as names_ungranted_renew() has found */
    struct names_wanted *wanted;
    unsigned nwanted;
    uint64_t first;   /* `each` visits the records from this number on */
    kv_each_fn *each; /* or NULL */
    void *ctx;
};

/* A record that a store gets when it is created. */
struct names_seed {
    uint64_t number;
    uint8_t value[NAMES_SEED_SIZE];
    bool replaces; /* a store in use takes it too */
};

/**
 * Write the record into a new store, before names_members_check(). For a store
 * in use, set `value` to the stored record, or to zeros. Uses a transaction of
 * its own.
 */
int names_seed(struct names *names, struct names_seed *seed);

/**
 * Store a record durably, in a transaction of its own. An existing record keeps
 * its first value, if that is lower.
 */
int names_upkeep_extend(struct names *names, const struct names_wanted *record);

/** Read one record, in the open transaction. */
int names_upkeep_get(struct names *names, struct names_wanted *wanted);

/** Return the inode number that was next when this `tag` was first given. The
 *  record `number` remembers the last tag. */
int names_keep_next_ino(struct names *names, uint64_t number, uint64_t tag,
                        uint64_t *ino_out);

/* The last restore that was applied to a store. */
struct names_restore {
    uint64_t number;      /* of the record that keeps it */
    uint64_t incarnation; /* 0: none */
    uint64_t generation;  /* of the cluster's targets */
    uint64_t skip; /* inode numbers that an abandoned time may have used */
};

/** Advance the inode counter by `skip` after a restore: durably, and once for
 *  each incarnation and generation. Sets `incarnation` to the stored one if
 *  that is later. */
int names_follow_restore(struct names *names, struct names_restore *restore);

/**
 * Load the stored state into `upkeep`: all fields but `room`, and the values of
 * the wanted records, in a transaction of its own.
 */
int names_upkeep_load(struct names *names, struct names_upkeep *upkeep);

/** Replace the list of users over quota, or a record; len 0 removes it. */
int names_over_quota_put(struct names *names, const void *users, size_t len);
int names_upkeep_put(struct names *names, uint64_t number, const void *value,
                     size_t len);

/** Set or clear the stored mark that is loaded as has_leases. */
int names_leases_put(struct names *names, bool has_leases);

/**
 * Visit the records from number `first` on. names_key_number_at(key, 1) gives a
 * record's number.
 */
int names_upkeep_each(struct names *names, uint64_t first, kv_each_fn *each,
                      void *ctx);

/*
 * A store is marked as *ungranted* while no mount can hold a grant of its target. The
 * mark counts only at the very next open, because a stored mark may have outlasted
 * servers that gave grants.
 */

/** Set or remove the mark, in the open transaction. */
int names_ungranted_put(struct names *names, bool is_ungranted);

/** Renew a mark that counts, or mark a new store, in a transaction of its own. */
int names_ungranted_renew(struct names *names, bool is_new,
                          bool *is_ungranted_out);

/*
 * A target's *uptime* is the time for which it has been served, by monotonic
 * clocks, over all starts and copies. A restart loses the part that was not
 * stored yet, so an age that is measured by it is never too high.
 */

/** Let the stored uptime go on by this clock. Uses a transaction of its own. */
int names_uptime_start(struct names *names, const struct clock *clock);

/** Return the uptime in nanoseconds; 0 if it was not started. */
uint64_t names_uptime(const struct names *names);

/** Store the uptime, in the open transaction. */
int names_uptime_store(struct names *names);

#endif
