/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated registry: requests and answers take their time, and some are
 * lost, late or cut off. What is in it outlives those who use it.
 *
 * Units    nanoseconds of the virtual clock.
 * Threads  one.
 * Failure  abort() without memory: it is for tests.
 */
#ifndef CAPSTAN_REGISTRY_SIM_H
#define CAPSTAN_REGISTRY_SIM_H

#include "registry/registry.h"

#include <stdbool.h>

#define REGISTRY_MEMBERS_MAX 64

struct registry_world;

struct registry_odds {
    uint64_t seed;
    uint64_t delay_max_ns; /* of a request, and of an answer */
    unsigned late_percent; /* of each: so late that nobody may wait any more */
};

struct registry_world *registry_world_create(const struct clock *clock,
                                             const struct registry_odds *odds);
void registry_world_destroy(struct registry_world **world_p);

/** Nobody is answered until then: it is down, or starts again. */
void registry_world_stop(struct registry_world *world, uint64_t until_ns);

/** It starts again without its data: versions begin anew, and requests under
 * way are lost. */
void registry_world_empty(struct registry_world *world);

/** A member cannot reach it. */
void registry_world_cut(struct registry_world *world, unsigned member,
                        bool is_cut);

/** Its requests arrive, but no answer does. */
void registry_world_deafen(struct registry_world *world, unsigned member,
                           bool is_deaf);

/** Is no change on its way that nobody may wait for any more? */
bool registry_world_is_quiet(const struct registry_world *world);

/** Put something there at once. @return its version. */
uint64_t registry_world_put(struct registry_world *world, const char *key,
                            const char *value);

/** The version of a key now; 0: there is none. */
uint64_t registry_world_version(const struct registry_world *world,
                                const char *key);

/** What a key has now, without asking; NULL: there is none. */
const char *registry_world_look(const struct registry_world *world,
                                const char *key);

#endif
