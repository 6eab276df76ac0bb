/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Leases on what was read: for a moment after a client has read ahead
 * nobody changes the object, so that the client may answer reads from its own
 * memory without showing anybody old bytes.
 *
 * A lease is never ended early and nobody is told of it: who wants to change the
 * object waits until the last one is over, PROTO_LEASE_NS at the longest, and
 * gets none in his way for a second after that.
 *
 * Units    nanoseconds of the target's clock.
 * Threads  the target's.
 * Failure  none. Objects share places in a table: one may wait for another's.
 */
#ifndef CAPSTAN_LEASES_H
#define CAPSTAN_LEASES_H

#include <stdint.h>

#define LEASES_PLACES 1024u

struct leases {
    struct lease {
        uint64_t until_ns;   /* the object stays as it is, but for: */
        uint64_t client;     /* who has all of them, or 0: there are several */
        uint64_t refused_ns; /* none is given until then */
    } of[LEASES_PLACES];
};

struct srv_target;

/** A client wants to read ahead. @return false: the object is being changed, or
 *  was just now. */
bool lease_give(struct srv_target *target, uint64_t ino, uint64_t client);

/** A client wants to change the object. @return true: not yet. */
bool lease_is_out(struct srv_target *target, uint64_t ino, uint64_t client);

#endif
