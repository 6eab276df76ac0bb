/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps a server just below the rate that it can reach, so that the queues before
 * its link run empty. Senders that do not wait for the pacer then get all that
 * they can take, and those that wait get the rest.
 *
 * Units    bytes, nanoseconds.
 * Threads  any; but one at a time calls pacer_update().
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_DATA_PACER_H
#define CAPSTAN_SERVER_DATA_PACER_H

#include <stdatomic.h>
#include <stdint.h>

/* Zero it before the first call. */
struct pacer {
    _Atomic uint64_t ended_bytes; /* users add each transfer that ends */
    _Atomic uint64_t mib_ns;   /* time of one MiB; 0 while nothing is paced */
    _Atomic uint64_t clock_ns; /* when all charged bytes have had their time */
    uint64_t probe_ns;         /* start of the running probe; 0 if none runs */
    uint64_t probed_mib_ns;    /* the last probe's result */
    uint64_t expires_ns;       /* when that result is too old */
};

/** Switch pacing on or off. Call it every few milliseconds while it is wanted. */
void pacer_update(struct pacer *pacer, bool is_wanted, uint64_t now);

/** Account for a transfer that begins. @return when its sender's next may. */
uint64_t pacer_charge(struct pacer *pacer, uint64_t bytes, uint64_t now);

#endif
