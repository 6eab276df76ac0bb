/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated registry: requests and answers are delayed, and some are lost,
 * late or cut off. Its contents outlive its clients.
 *
 * Units    nanoseconds of the virtual clock.
 * Threads  one.
 * Failure  abort() without memory: it is for tests.
 */
#ifndef CAPSTAN_DOUBLES_REGISTRY_H
#define CAPSTAN_DOUBLES_REGISTRY_H

#include "registry/registry.h"

#define REGISTRY_MEMBERS_MAX 64

struct registry_world;

struct registry_odds {
    uint64_t seed;
    uint64_t delay_max_ns; /* of a request, and of an answer */
    unsigned late_percent; /* share of them that may outlast the timeout */
};

struct registry_world *registry_world_create(const struct clock *clock,
                                             const struct registry_odds *odds);
void registry_world_destroy(struct registry_world **world_p);

/** Simulate an outage or a restart: answer no request before until_ns. */
void registry_world_stop(struct registry_world *world, uint64_t until_ns);

/**
 * Simulate a restart without data: versions begin anew, and requests under way
 * are lost.
 */
void registry_world_empty(struct registry_world *world);

/** Disconnect a member from the registry, or reconnect it. */
void registry_world_cut(struct registry_world *world, unsigned member,
                        bool is_cut);

/** Drop all answers to a member, or stop that. Its requests still arrive. */
void registry_world_deafen(struct registry_world *world, unsigned member,
                           bool is_deaf);

/** True if no PUT can still take effect, not even one that has timed out. */
bool registry_world_is_quiet(const struct registry_world *world);

/** Set a key at once. @return its new version. */
uint64_t registry_world_put(struct registry_world *world, const char *key,
                            const char *value);

/** Return the current version of a key, or 0 if it does not exist. */
uint64_t registry_world_version(const struct registry_world *world,
                                const char *key);

/** Return the current value of a key at once, or NULL if it does not exist. */
const char *registry_world_look(const struct registry_world *world,
                                const char *key);

#endif
