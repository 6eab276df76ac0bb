/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The end of every operation of the names executor: done() is called at once,
 * or, with a log, when the copies have what the operation saw.
 *
 * Threads  the reactor.
 * Failure  none.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_GATE_H
#define CAPSTAN_SERVER_COPIES_NAMES_GATE_H

#include "server/names/batch.h"

struct names_gate {
    struct names_log *log; /* NULL: results wait for nobody */
    struct names_queue held;
    struct names_queue syncing; /* those that want a sync: others may pass */
    unsigned nheld;
    unsigned nsince; /* operations ended since the last step of a fill */
};

/** @param wake_fd  an eventfd that wakes the reactor, or -1. */
void names_gate_init(struct names_gate *gate, struct names_log *log,
                     int wake_fd);

/** An operation was submitted that wants a sync. */
void names_gate_expect(struct names_gate *gate);

/** Take the operations of batches that have ended, in order, and empty the
 *  queue. @return how many. */
int names_gate_take(struct names_gate *gate, struct names_exec *exec,
                    struct names_queue *queue);

/** Complete what copies have acknowledged; go on with filling one.
 *  @return how many were completed. */
int names_gate_poll(struct names_gate *gate, struct names_exec *exec);

#endif
