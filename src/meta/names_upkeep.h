/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a target keeps for quotas and upkeep: the list of users over quota, and
 * numbered records. The store does not look into either.
 *
 * Units, threads and failure as names.h.
 */
#ifndef CAPSTAN_META_NAMES_UPKEEP_H
#define CAPSTAN_META_NAMES_UPKEEP_H

#include "meta/names.h"

#define NAMES_SEED_SIZE 64

/* A record that a target wants from its start. Zeros: there is none. */
struct names_wanted {
    uint64_t number;
    uint64_t values[NAMES_SEED_SIZE / 8];
};

struct names_upkeep {
    void *users; /* over quota */
    size_t room;
    size_t len;
    bool has_begun; /* record 0 is there */
    bool has_leases; /* mounts may hold some, which the last server gave them */
    struct names_wanted *wanted;
    unsigned nwanted;
};

/* A record that a store has from its first moment. */
struct names_seed {
    uint64_t number;
    uint8_t value[NAMES_SEED_SIZE];
    bool replaces; /* a store in use takes it too */
};

/** Give the record to a new store, before names_members_check(); of another, set
 *  `value` to the one that it has, or to zeros. In a transaction of its own. */
int names_seed(struct names *names, struct names_seed *seed);

/** Store a record of a span of time, durably, in a transaction of its own. If it
 *  is there already, its first value stays. */
int names_upkeep_extend(struct names *names, const struct names_wanted *record);

/* The last restore that a store has lived through. */
struct names_restore {
    uint64_t number;      /* of the record that keeps it */
    uint64_t incarnation; /* 0: none */
    uint64_t generation;  /* of the cluster's targets */
    uint64_t skip;        /* inode numbers that an abandoned time may have used */
};

/** Skip inode numbers, once for each incarnation and generation, durably. Sets
 *  `incarnation` to the stored one if that is later. */
int names_follow_restore(struct names *names, struct names_restore *restore);

/** Set all but `room`, and the wanted values, in a transaction of its own. */
int names_upkeep_load(struct names *names, struct names_upkeep *upkeep);

/** Replace the list of users over quota, or a record; len 0 removes it. */
int names_over_quota_put(struct names *names, const void *users, size_t len);
int names_upkeep_put(struct names *names, uint64_t number, const void *value,
                     size_t len);

/** Set or clear the mark that has_leases tells of. */
int names_leases_put(struct names *names, bool has_leases);

/** Visit the records from a number on; names_key_number_at(key, 1) tells it. */
int names_upkeep_each(struct names *names, uint64_t first, kv_each_fn *each,
                      void *ctx);

#endif
