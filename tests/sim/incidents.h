/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Random incidents in which an administrator has a part (operator.h). Each but
 * the backup begins in a cluster whose copies are all in sync.
 *
 * Threads  one.
 * Failure  player_fail().
 */
#ifndef CAPSTAN_TESTS_SIM_INCIDENTS_H
#define CAPSTAN_TESTS_SIM_INCIDENTS_H

#include "sim/operator.h"
#include "sim/player.h"

#define SETTLE_NS (2500 * NS_PER_MS) /* names and sums are written by then */

struct incidents {
    struct snapshot backup;
    unsigned server;                                        /* whose it is */
    unsigned long nrestores, nobjects, nhosts, npromotions; /* all seeds */
};

/** Are all copies in sync: by their records, the registry and the primaries? */
bool incidents_are_over(const struct sim_cluster *sim);
void incidents_await_end(struct player *p);

/** Copy the directory of a running server, whatever it is doing. */
void incidents_back_up(struct incidents *self, struct player *p);

/** Put that backup back, or one that is some operations old.
 *  @return may other faults strike at once? etcd can tell that it is stale. */
bool incidents_restore(struct incidents *self, struct player *p);

/** A copy loses objects, and others perhaps power; programs go on; then comes a
 *  scrub. */
void incidents_lose_object(struct incidents *self, struct player *p);

/** A host is lost with its devices, and so is power or what etcd holds. Targets
 *  are promoted where `capstan status` advises it. */
void incidents_lose_host(struct incidents *self, struct player *p);

/** Drop the backup: the seed ends. */
void incidents_forget(struct incidents *self);

void incidents_report(const struct incidents *self);

#endif
