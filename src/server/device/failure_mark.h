/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Remembers across a restart of the server that a target's disk has failed a sync.
 * The kernel reports that only once, so the next process would report success. The
 * mark makes that start count as one after a loss of power.
 *
 * The mark is the file `failure` in the target's directory. If the disk refuses it,
 * it is <directory>.failure. It counts until the machine restarts.
 *
 * Threads  any; the calls block.
 * Failure  a mark that cannot be written is logged.
 */
#ifndef CAPSTAN_SERVER_DEVICE_FAILURE_MARK_H
#define CAPSTAN_SERVER_DEVICE_FAILURE_MARK_H

#include <stdint.h>

/** @param failure  a number that differs for each mark. */
void failure_mark_leave(const char *directory, uint64_t machine,
                        uint64_t failure);

/** Return a number for the marks since the machine's start, or 0 without any. */
uint64_t failure_mark_read(const char *directory, uint64_t machine);

#endif
