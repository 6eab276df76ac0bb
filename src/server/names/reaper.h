/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The reaper: destroys the objects of removed files, on every target of their
 * layouts, until each has acknowledged; then the orphan is forgotten.
 *
 * Units    nanoseconds.
 * Threads  the target's reactor.
 * Failure  an orphan that cannot be ended now is tried again later, for ever.
 */
#ifndef CAPSTAN_SERVER_REAPER_H
#define CAPSTAN_SERVER_REAPER_H

#include "server/names/orphans.h"

struct reaper;
struct srv_target;

/** @return 0 or -ENOMEM. */
int reaper_create(struct srv_target *target, struct reaper **reaper_out);
void reaper_destroy(struct reaper **reaper_p);

/** A file was removed: end it soon. Number 0: any files. */
void reaper_kick(struct reaper *reaper, uint64_t ino);

/** The same for a file without an object or an orphan record. A write that is under way
 *  may still make an object here. */
void reaper_kick_unrecorded(struct reaper *reaper, uint64_t ino);

/** Begin or renew a lease on a removed file, and end the file after its leases.
 *  A grace period ends early if the device is short of space. */
void reaper_defer(struct reaper *reaper, struct orphan_key key);

/** A file has lost a name: defer or kick it. @param holder  of the file; or 0. */
void reaper_remove(struct reaper *reaper, uint64_t ino, uint64_t holder,
                   bool has_grace);

/** A mount has this file open. If it is in its grace period, or was kept by an
 *  earlier call, it stays for a lease, also on a device that is short of space. */
void reaper_keep(struct reaper *reaper, uint64_t ino, uint64_t holder);

/** A client has closed the file: end the leases that are this client's alone. */
void reaper_drop(struct reaper *reaper, uint64_t ino, uint64_t holder);

/** Start a sweep soon. */
void reaper_wake(struct reaper *reaper);

/** True while removed files are about to be freed, or await news of their close. */
bool reaper_is_freeing(const struct reaper *reaper);

/** @return things done. */
int reaper_poll(struct reaper *reaper, uint64_t now);
uint64_t reaper_next_timer(const struct reaper *reaper);

#endif
