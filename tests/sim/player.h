/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Random operations of several clients on a simulated cluster, each compared
 * with the model: answers, bytes, sizes, listings.
 *
 * Threads  one.
 * Failure  exit(1), with seed, step and what differs.
 */
#ifndef CAPSTAN_TESTS_SIM_PLAYER_H
#define CAPSTAN_TESTS_SIM_PLAYER_H

#include "sim/model.h"
#include "sim/sim_cluster.h"

struct player {
    struct sim_cluster sim;
    struct model model;
    struct rng rng;
    uint64_t seed;
    unsigned long kills; /* all seeds */
    unsigned step;
    bool is_verbose;
    unsigned scale; /* files and accesses are so many times smaller; 1 */
    bool is_unsure; /* power may go everywhere: changes are synced, and made
                       again if that fails */
    const char *what;
    char path[64];
    uint8_t buffer[MODEL_SIZE_MAX];
    uint8_t expect[MODEL_SIZE_MAX];
    uint8_t other[MODEL_SIZE_MAX];
    uint8_t before[MODEL_SIZE_MAX]; /* the file, then zeros */
};

void player_init(struct player *p, const struct sim_config *config);
void player_fini(struct player *p);

enum player_change { PLAYER_WRITE, PLAYER_TRUNCATE, PLAYER_RENAME };

/** One operation, mostly on a name that exists. */
void player_step(struct player *p);
/** One of this kind. */
void player_change(struct player *p, enum player_change change);

/** Sync every file. */
void player_sync(struct player *p);
/** Compare every directory and every byte with the model. */
void player_verify(struct player *p);

void player_fail(struct player *p, const char *why, long long got,
                 long long wanted);

#endif
