/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Change counters of the objects that clients cache.
 *
 * An object gets a version when a client asks for one, and loses it when a
 * change has ended, before the writer is answered. No version is given twice. So
 * a client that gets the same one again knows that the bytes which it has read
 * in between are still the object's.
 *
 * A mount follows its own changes. It asks for a version that lasts while only its
 * own sessions, which share a *holder*, change the object.
 *
 * They are kept in memory, for a million objects. A version that is forgotten,
 * as after a restart or a takeover, only makes clients read again.
 *
 * Units    none.
 * Threads  the target's reactor.
 * Failure  without memory every answer is a new version.
 */
#ifndef CAPSTAN_SERVER_VERSIONS_H
#define CAPSTAN_SERVER_VERSIONS_H

#include <stdint.h>

/* The table of versions. Zero it to initialize it. */
struct versions {
    struct version *table; /* made at the first question */
    uint64_t count;        /* of versions given */
    uint64_t base;         /* tells them from those of other runs and copies */
};

void versions_fini(struct versions *versions);

/**
 * Return an object's version, and issue a new one if it has none.
 * @param seed  differs between all runs of all copies of the target; only the
 *              first call uses it.
 * @param holder  its changes do not count; 0: all do.
 */
uint64_t versions_get(struct versions *versions, uint64_t ino, uint64_t seed,
                      uint64_t holder);

/** Invalidate an object's version after a change, successful or not.
 *  @param holder  of the change; 0 if it is not known. */
void versions_drop(struct versions *versions, uint64_t ino, uint64_t holder);

#endif
